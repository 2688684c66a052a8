import ClusterHarness
import ClusterSharing
import Foundation
import LocalMachine
import Testing

/// The crontab of the guide, as cron runs it. A folder of the test stands for `/usr/local/bin`.
private struct Crontab {
    let schedule: String
    let command: String
    /// All variables of the command.
    var variables: [String: String] = ["PATH": "/usr/bin:/bin", "SHELL": "/bin/sh"]

    init(programs: URL) throws {
        let guide = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("../../Docs/Guide.md").standardized
        let text = try String(contentsOf: guide, encoding: .utf8)
        let block = try #require(text.firstMatch(of: #/(?s)```crontab\n(.*?)```/#)).1
        let lines = block.replacing("/usr/local/bin", with: programs.path).split(separator: "\n")
        let job = try #require(lines.last?.wholeMatch(of: #/((?:\S+ ){5})(.+)/#))
        (schedule, command) = (String(job.1), String(job.2))
        for line in lines.dropLast() where !line.hasPrefix("#") {
            let assignment = try #require(line.wholeMatch(of: #/(\w+)=([^$\s]+)/#), "\(line)")
            variables[String(assignment.1)] = String(assignment.2)
        }
    }
}

@Suite("latchctl run under cron", .waiting)
struct CronTests {
    @Test(
        "the guide's line runs its job once, with skewed clocks, killed leaders and a restart")
    func readme() async throws {
        try await TestCluster.withCluster(timing: .quick, hasShim: true) { cluster in
            let (files, folder) = (FileManager.default, cluster.folder)
            let shim = try #require(cluster.shim, "this test needs cc and seccomp")
            func clock(minutes: Int) throws -> [String: String] {
                try shim.environment(
                    .init(wallClockOffsetMilliseconds: minutes * 60_000),
                    in: folder.appendingPathComponent("clock\(minutes)"))
            }
            var crontab = try Crontab(programs: folder)
            // cron ends a command at a percent sign.
            #expect(crontab.schedule == "*/5 * * * * " && !crontab.command.contains("%"))
            let endpoints = cluster.endpoints.joined(separator: ",")
            try #require(
                crontab.variables.updateValue(endpoints, forKey: "LATCHCTL_ENDPOINTS") != nil)
            try #require(crontab.variables.removeValue(forKey: "LATCHCTL_TLS") != nil)
            try files.createSymbolicLink(
                at: folder.appendingPathComponent("latchctl"),
                withDestinationURL: BuiltPrograms.latchctl)
            let job = folder.appendingPathComponent("report")
            // A program that this process writes may be busy, because its children inherit it.
            let script = "#!/bin/sh\ndate +%s >> \"$0.runs\"\n"
            let writer = try NodeProcess(
                ["sh", "-c", "printf %s \"$1\" > \"$0\"; chmod +x \"$0\"", job.path, script],
                in: folder)
            try await #require(writer.exit() == 0)

            func fire(_ skews: Int...) async throws {
                let machines = try skews.map { minutes in
                    let variables = crontab.variables.merging(try clock(minutes: minutes)) {
                        $1
                    }
                    return try NodeProcess(
                        ["env", "-i"] + variables.map { "\($0)=\($1)" } + [
                            "/bin/sh", "-c", crontab.command,
                        ], in: folder)
                }
                // cron mails any output.
                for machine in machines {
                    try await #expect(machine.exit() == 0)
                    #expect(machine.output == "")
                }
            }
            let first = try await cluster.leader()
            await cluster.kill(first)
            try await fire(-60, -30)
            try await cluster.start(first)
            try await cluster.catchUp(first)
            try await cluster.kill(cluster.leader())
            try await fire(10)

            await cluster.kill(cluster.ids)
            for id in cluster.ids {
                try await cluster.start(id, environment: clock(minutes: 1_440))
            }
            _ = try await cluster.leader()
            try await fire(1_440)

            let runs = try String(contentsOfFile: job.path + ".runs", encoding: .utf8)
                .split(separator: "\n").compactMap { Double($0) }
            try #require(runs.count == 1)
            #expect(Date.now.timeIntervalSince1970 - runs[0] >= 30 * 60, "no clock was skewed")
            let why = try await Tool(cluster).run([
                "why", "report",
            ])
            #expect(why.text.contains("succeeded, exit status 0"), "\(why.text)")
        }
    }

    @Test("a busy latch gives 124 at the end of --wait, even if a write takes over a second")
    func slowLeaving() async throws {
        try await TestCluster.withCluster(of: 1, hasShim: true) { cluster in
            try #require(cluster.shim != nil, "this test needs cc and seccomp")
            let tool = Tool(cluster)
            let holder = try tool.start(["hold", "job", "--ttl", "1h"])
            defer { holder.kill() }
            try await holder.wait(for: "HOLDING")
            let waiter = try tool.start(
                ["run", "job", "--wait", "2s", "--timeout", "12s", "--", "true"])
            try await waiter.wait(for: "waiting, behind")
            try await cluster.order(1) { $0.syncDelayMilliseconds = 1_050 }
            try await #expect(waiter.exit() == 124, "\(waiter.output)")
        }
    }
}
