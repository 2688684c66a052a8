import Foundation
import NIOCore
import Testing

@testable import latchd

@Suite("The shipped unit and manual page agree with the program")
struct ShippedUnitTests {
    /// Returns the values of a key in a unit file, from all its lines.
    private func values(_ key: String, in file: String) throws -> [String] {
        try Repository.text(file).split(separator: "\n")
            .filter { $0.hasPrefix("\(key)=") }
            .flatMap { $0.dropFirst(key.count + 1).split(separator: " ").map(String.init) }
    }

    @Test("systemd restarts a node only if a restart can help")
    func restarts() throws {
        let hopeless = ExitStatus.allCases.filter { status in
            switch status {
            case .usage, .damagedData, .notAMember, .invariantViolated, .diskFailure: true
            case .success, .noData, .addressUnavailable, .systemError, .cannotCreateData, .tryAgain,
                .badConfiguration:
                false
            }
        }
        let unit = "Config/systemd/latchd.service"
        let prevented = try values("RestartPreventExitStatus", in: unit)
        #expect(prevented.compactMap { Int32($0) } == hopeless.map(\.rawValue))
        #expect(prevented.contains("SIGILL") && prevented.contains("SIGTRAP"))
        let row = "| \(prevented.joined(separator: ", ")) | leaves it"
        #expect(try Repository.text("Docs/Reference/ExitStatus.md").contains(row))
        #expect(try values("Restart", in: unit) == ["always"])
        #expect(try values("Type", in: unit) == ["notify"])
        #expect(
            try values("ExecReload", in: unit) == [
                "/usr/bin/latchd", "--config", "/etc/latchd/latchd.yaml", "--check",
                "/bin/kill", "-HUP", "$MAINPID",
            ])
    }

    @Test("systemd allows more time than a node needs to stop, and to report READY")
    func waits() throws {
        let unit = "Config/systemd/latchd.service"
        #expect(try values("TimeoutStopSec", in: unit).compactMap { Int($0) } == [10])
        #expect(try values("TimeoutStartSec", in: unit) == ["2min"])
        #expect(ServiceManager.patience < .minutes(1))
    }

    @Test("the manual page has every exit status")
    func manual() throws {
        let page = try Repository.text("Packaging/man/latchd.8")
        let codes = page.split(separator: "\n").filter { $0.hasPrefix(".B ") }
            .compactMap { Int32($0.dropFirst(3)) }
        #expect(codes == ExitStatus.allCases.map(\.rawValue))
    }
}
