import Foundation
import SeededRandom
import Testing

/// Nil if promtool is not installed.
private let promtool = (ProcessInfo.processInfo.environment["PATH"] ?? "")
    .split(separator: ":").map { "\($0)/promtool" }
    .first { FileManager.default.isExecutableFile(atPath: $0) }

/// Checks the files in `Config/monitoring`. `make site` also runs them in a real Prometheus.
@Suite("Alerts")
struct AlertTests {
    @Test(
        "promtool accepts all rules, and every alert fires in its case",
        .enabled(if: promtool != nil, "promtool is not installed"))
    func wellFormed() throws {
        try run(["check", "config", "--syntax-only", "prometheus.yaml"])
        if effort(short: false, long: true) {
            return try run(["test", "rules", "alerts.test.yaml"])
        }
        // promtool evaluates all rules at each step. Cases of whole minutes can take longer steps.
        let rules: String = SiteTests.monitoring.appendingPathComponent("alerts.yaml").path
        let mark: String = "\n  - name: "
        let cases = try text("alerts.test.yaml").components(separatedBy: mark).dropFirst()
        let groups: [String: [String]] = Dictionary(grouping: cases) {
            $0.contains(#/eval_time: \w+s/#) ? "5s" : "30s"
        }
        #expect(groups.count == 2)
        for (step, group) in groups {
            let file = FileManager.default.temporaryDirectory.appendingPathComponent(
                "\(UUID()).yaml")
            defer { try? FileManager.default.removeItem(at: file) }
            let head: String = "rule_files: ['\(rules)']\nevaluation_interval: \(step)\ntests:"
            try ([head] + group).joined(separator: mark).write(
                to: file, atomically: false, encoding: .utf8)
            try run(["test", "rules", file.path])
        }
    }

    private func run(_ arguments: [String]) throws {
        let process = Process()
        let output = Pipe()
        process.executableURL = URL(fileURLWithPath: try #require(promtool))
        process.arguments = arguments
        process.currentDirectoryURL = SiteTests.monitoring
        process.standardOutput = output
        process.standardError = output
        try process.run()
        let said = try output.fileHandleForReading.readToEnd() ?? Data()
        process.waitUntilExit()
        #expect(process.terminationStatus == 0, "\(String(decoding: said, as: UTF8.self))")
    }

    @Test("every alert fires in a test of its own, and Docs/Runbooks.md says what to do")
    func complete() throws {
        let names = try text("alerts.yaml").matches(of: /- alert: (\w+)/)
            .map { String($0.output.1) }
        let tests = try text("alerts.test.yaml").components(separatedBy: "eval_time")
        let document = try text("../../Docs/Runbooks.md")
        #expect(names.count > 5)
        for name in names {
            #expect(tests.contains { $0.contains(name) && $0.contains("exp_alerts") }, "\(name)")
            #expect(document.contains("`\(name)`"), "\(name)")
        }
        let anchors = document.matches(of: /\n#+ (.+)/)
            .map { $0.output.1.lowercased().replacing(" ", with: "-") }
        let links = try text("alerts.yaml").matches(of: /runbook: Runbooks\.md#(\S+)/)
            .map { String($0.output.1) }
        #expect(links.count == names.count)
        #expect(Set(links).subtracting(anchors) == [])
    }

    private func text(_ file: String) throws -> String {
        try String(
            contentsOf: SiteTests.monitoring.appendingPathComponent(file), encoding: .utf8)
    }
}
