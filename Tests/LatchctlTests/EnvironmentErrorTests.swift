import Foundation
import LocalMachine
import Testing

@testable import CommandGuard

@Suite("Errors of the environment have a message, and are neither usage errors nor successes")
struct EnvironmentErrorTests {
    /// Runs a program where `/proc` is empty.
    private static func runWithoutProc(
        _ program: URL, _ arguments: [String]
    ) throws -> (code: Int32, text: String) {
        let hidden = "mount -t tmpfs none /proc && exec \"$0\" \"$@\""
        return try Program.run(
            URL(fileURLWithPath: "/usr/bin/unshare"),
            ["--user", "--map-root-user", "--mount", "sh", "-c", hidden, program.path] + arguments)
    }

    private static let canHideProc =
        (try? runWithoutProc(URL(fileURLWithPath: "/bin/true"), []))?.code == 0

    @Test(
        "without /proc no program knows its own arguments",
        .enabled(if: canHideProc, "this system lets nobody mount anything"))
    func noProc() throws {
        let calls: [(URL, [String], Int32)] = [
            (BuiltPrograms.latchctl, ["run", "a", "--", "true"], RunExit.failure),
            (BuiltPrograms.latchctl, ["status"], RunExit.failure),
            (BuiltPrograms.latchd, ["--config", "a.yaml"], 71),
        ]
        for (program, arguments, code) in calls {
            let end = try Self.runWithoutProc(program, arguments)
            #expect(end.code == code, "\(end.text)")
            #expect(end.text.contains("/proc must be mounted"), "\(end.text)")
            #expect(!end.text.contains("USAGE") && !end.text.contains("Usage"), "\(end.text)")
        }
    }

    @Test(
        "a malformed address in LATCHCTL_ENDPOINTS is reported with the variable, not with the usage"
    )
    func endpoints() throws {
        for (verb, code) in [(["status"], 1), (["run", "a", "--", "true"], RunExit.failure)] {
            let end = try Program.run(
                BuiltPrograms.latchctl, verb, environment: ["LATCHCTL_ENDPOINTS": "n1:7401,n2"])
            #expect(end.code == code, "\(end.text)")
            let told =
                "latchctl: LATCHCTL_ENDPOINTS: \"n2\" has no port. Write host:port, for example n2:7401."
            #expect(end.text.hasPrefix(told), "\(end.text)")
            #expect(!end.text.contains("Usage"), "\(end.text)")
        }
        // If the option has an address, the variable does not matter.
        let end = try Program.run(
            BuiltPrograms.latchctl, ["status", "--endpoints", "127.0.0.1:1"],
            environment: ["LATCHCTL_ENDPOINTS": "n2"])
        #expect(end.code == 2, "\(end.text)")
    }

    @Test("an output error is a failure; a closed output counts as /dev/null")
    func output() throws {
        let shell = URL(fileURLWithPath: "/bin/sh")
        let status = [BuiltPrograms.latchctl.path, "status", "--endpoints", "127.0.0.1:1"]
        let full = try Program.run(shell, ["-c", "\"$0\" \"$@\" > /dev/full"] + status)
        #expect(full.code == 1)
        #expect(full.text.hasPrefix("latchctl: cannot write the output: No space"), "\(full.text)")
        let closed = try Program.run(shell, ["-c", "\"$0\" \"$@\" >&-"] + status)
        #expect(closed.code == 2, "\(closed.text)")
    }
}
