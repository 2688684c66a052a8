import ClusterHarness
import ClusterSharing
import Foundation
import LocalMachine
import SeededRandom
import Testing

@testable import CommandGuard

@Suite("latchctl run as a process", .waiting)
struct LatchctlRunTests {
    private func withRig(_ body: (RunRig) async throws -> Void) async throws {
        try await RunRig.with(SharedCluster.get(), body)
    }

    /// Runs a test that needs a short TTL, as ``withShortTime(_:_:)`` does.
    private func withRig(ttl: UInt64, _ body: (RunRig, String) async throws -> Void) async throws {
        try await withShortTime(ttl) { ttl in try await withRig { try await body($0, "\(ttl)ms") } }
    }

    @Test(
        "the command finds its grant in the environment, and in a file that every renewal updates"
    )
    func environment() async throws {
        try await withRig(ttl: 3_000) { rig, ttl in
            let command = """
                echo "env $LATCHD_LATCH $LATCHD_NAMESPACE $LATCHD_PARTICIPANT $LATCHD_FENCING_TOKEN"
                cat "$LATCHD_DEADLINE_FILE"
                first=$(cat "$LATCHD_DEADLINE_FILE")
                while [ "$first" = "$(cat "$LATCHD_DEADLINE_FILE")" ]; do sleep 0.05; done
                echo moved "$LATCHD_DEADLINE_FILE"; exit 7
                """
            let (code, text) = try await rig.run([
                "env job", "--participant", "me", "--ttl", ttl, "--", "sh", "-c", command,
            ])
            try inTime(code != RunExit.lost && code != RunExit.unreachable, text)
            #expect(code == 7, "\(text)")
            #expect(text.contains("env env job default me "), "\(text)")
            #expect(text.contains("\"fencing_token\" : \""), "\(text)")
            let path = try #require(
                text.split(separator: "moved ").last?.split(separator: "\n").first)
            #expect(!FileManager.default.fileExists(atPath: String(path)))
            #expect(!text.contains("SIGKILL"), "\(text)")
        }
    }

    @Test("the exit code is the command's own, 128 + n, 126, 127, 123 or 122")
    func exitCodes() async throws {
        try await withRig { rig in
            func code(_ arguments: [String]) async throws -> Int32 {
                try await rig.run(["--ttl", "10m"] + arguments).code
            }
            try await #expect(code(["codes", "--", "true"]) == 0)
            try await #expect(code(["codes", "--", "sh", "-c", "kill -TERM $$"]) == 143)
            try await #expect(code(["codes", "--", "/etc/passwd"]) == 126)
            try await #expect(code(["codes", "--", "no-such-command"]) == 127)
            let holder = try rig.start(["codes", "--ttl", "10m", "--", "sleep", "600"])
            try await holder.wait(for: "the command runs")
            for once in [["--if-free"], ["--once"], ["--wait", "0s"]] {
                try await #expect(code(["codes"] + once + ["--", "true"]) == 123)
            }
            // latchctl passes SIGTERM on to the command, and ends with the command's result.
            holder.send(SIGTERM)
            let end = try await holder.exit()
            #expect(end == 143)
            let nobody = try rig.start(
                ["codes", "--timeout", "500ms", "--", "true"], endpoints: ["127.0.0.1:1"])
            let refused = try await nobody.exit()
            #expect(refused == 122)
            try await #expect(code(["codes", "--once", "--", "true"]) == 0)
            try await #expect(code(["codes", "--wait", "0s", "--", "true"]) == 0)
        }
    }

    @Test(
        "if latchctl is stopped, jeopardy is reported, and the command ends before the next one"
    )
    func stopped() async throws {
        try await withRig(ttl: 2_000) { rig, ttl in
            let told = rig.folder.appendingPathComponent("jeopardy")
            let process = try rig.start(
                ["stop", "--ttl", ttl, "--on-jeopardy", "touch '\(told.path)'"] + rig.beating)
            defer { process.kill() }
            try await until("beats") { try !process.isRunning || rig.beats().count > 3 }
            try inTime(process.isRunning, process.output)
            let lock = rig.folder.appendingPathComponent("lock").path
            let heir = try rig.start(["stop", "--ttl", "10m", "--", "flock", "-n", lock, "true"])
            try await until("the heir waits") {
                !heir.isRunning || heir.output.contains("waiting,")
            }
            // After a stall of the machine the heir finds the latch free.
            try inTime(heir.exitCode != 0, process.output)
            try heir.requireRunning()
            process.send(SIGSTOP)
            try await #expect(heir.exit() == 0, "\(heir.output)")
            let wasTold = FileManager.default.fileExists(atPath: told.path)
            process.send(SIGCONT)
            let code = try await process.exit()
            #expect(code == RunExit.lost, "\(process.output)")
            #expect(process.output.contains("JEOPARDY"))
            // SIGKILL does not wait for a process that gets no processor.
            try inTime(wasTold, "the command for jeopardy has not run")
            try inTime(rig.beats().contains { $0.kind == "term" }, "no SIGTERM was handled")
        }
    }

    @Test(
        "if latchctl is killed, its guard ends all processes of the command, even if it was stopped",
        arguments: [false, true])
    func killed(isGuardStopped: Bool) async throws {
        try await withRig { rig in
            let process = try rig.start(
                ["kill-\(isGuardStopped)", "--ttl", "10m", "--kill-grace", "500ms"] + rig.beating)
            try await rig.waitForBeats()
            let guardID = try rig.guardProcess(of: process)
            #expect(try Descendants(of: guardID).entries.count >= 2)
            if isGuardStopped {
                // Stop latchctl first. Otherwise it would continue the guard.
                process.send(SIGSTOP)
                kill(guardID, SIGSTOP)
            }
            process.kill()
            try await until("the end of the guard") {
                kill(guardID, 0) != 0
            }
            #expect(rig.isDeserted())
        }
    }

    @Test("if the guard is killed, no process is left, even of those that change their session")
    func hopping() async throws {
        try await withRig { rig in
            let hop = rig.folder.appendingPathComponent("hop")
            try "echo x >> \"$1/hops\"; setsid sh \"$1/hop\" \"$1\" &"
                .write(to: hop, atomically: true, encoding: .utf8)
            let command = """
                exec 9>>"$1/lock"; flock -s 9; setsid sh "$1/hop" "$1" & exec sleep 600
                """
            for round in 0..<effort(short: 2, long: 5) {
                try? FileManager.default.removeItem(
                    at: rig.folder.appendingPathComponent("hops"))
                let process = try rig.start([
                    "hop-\(round)", "--ttl", "10m", "--", "sh", "-c", command, "sh",
                    rig.folder.path,
                ])
                try await until("hops") {
                    let hops = rig.folder.appendingPathComponent("hops")
                    return try Data(contentsOf: hops).count > 8
                }
                kill(try rig.guardProcess(of: process), SIGKILL)
                let code = try await process.exit()
                #expect(rig.isDeserted())
                #expect(code == RunExit.failure, "\(process.output)")
            }
        }
    }

    @Test("latchctl warns of children that it did not start, and leaves them alone")
    func foreignChildren() async throws {
        try await withRig { rig in
            let child =
                #"(while [ -e "$dir/wait" ]; do sleep 0.1; done; echo stayed >> "$dir/beats.log")"#
            let (code, text) = try await run(
                after: #"touch "$dir/wait"; { \#(child) & }"#,
                ["foreign", "--ttl", "10m", "--", "true"], in: rig)
            try FileManager.default.removeItem(at: rig.folder.appendingPathComponent("wait"))
            #expect(code == 0 && text.contains("did not start"), "\(text)")
            try await until("the other child's work") {
                try String(contentsOf: rig.log, encoding: .utf8) == "stayed\n"
            }
        }
    }

    /// Runs a shell that executes `preparation` and then becomes `latchctl run`. Returns the
    /// result. `$dir` is the folder of the rig, and `redirection` applies to latchctl.
    private func run(
        after preparation: String, redirection: String = "", _ arguments: [String],
        in rig: RunRig
    ) async throws -> (code: Int32, text: String) {
        let latchctl = BuiltPrograms.latchctl.path
        let process = try NodeProcess(
            binary: URL(fileURLWithPath: "/bin/sh"),
            arguments: [
                "-c", "dir=$1; shift; \(preparation); exec \"$@\" \(redirection)", "sh",
                rig.folder.path, latchctl, "run", "--endpoints",
                rig.cluster.endpoints.joined(separator: ","),
            ] + arguments, log: rig.folder.appendingPathComponent("prepared.log"))
        do {
            let code = try await process.exit()
            return (code, process.output)
        } catch {
            process.kill()
            throw ClusterFailure(cause: error, logs: process.output)
        }
    }

    /// A command that ends with 7 after three renewals of its latch.
    private static let renewed = [
        "--", "sh", "-c",
        """
        for number in 1 2 3; do
          last=$(cat "$LATCHD_DEADLINE_FILE")
          while [ "$last" = "$(cat "$LATCHD_DEADLINE_FILE")" ]; do sleep 0.05; done
        done; exit 7
        """,
    ]

    @Test(
        "if nobody reads latchctl's output, the command continues and the latch is renewed",
        arguments: [
            // The reader has closed the pipe.
            "mkfifo \"$dir/pipe\"; exec 3<>\"$dir/pipe\" 4>\"$dir/pipe\" 3<&-",
            // The reader does not read, and the pipe is full.
            """
            mkfifo "$dir/pipe"; exec 3<>"$dir/pipe" 4>"$dir/pipe"
            dd if=/dev/zero of="$dir/pipe" bs=4096 oflag=nonblock conv=notrunc
            """,
        ])
    func unread(preparation: String) async throws {
        try await withRig(ttl: 3_000) { rig, ttl in
            let (code, text) = try await run(
                after: preparation, redirection: "2>&4",
                ["unread-\(preparation.count)", "--ttl", ttl] + Self.renewed, in: rig)
            try inTime(code != RunExit.lost && code != RunExit.unreachable, "exit code \(code)")
            #expect(code == 7, "\(text)")
        }
    }

    @Test("the command and its guard inherit the user's descriptors, and none of latchctl's")
    func descriptors() async throws {
        try await withRig { rig in
            func listing(_ name: String, _ pid: String) -> String {
                "for file in /proc/\(pid)/fd/*; do echo \(name) $(readlink $file); done"
            }
            let command = "\(listing("command", "$$")); \(listing("guard", "$PPID"))"
            let (code, text) = try await run(
                after: "exec 9>>\"$dir/lock\"; \(listing("before", "$$"))",
                ["descriptors", "--ttl", "10m", "--", "sh", "-c", command], in: rig)
            #expect(code == 0, "\(text)")
            func targets(of name: String) -> [Substring] {
                text.split(separator: "\n").compactMap { line in
                    line.hasPrefix(name + " ") ? line.dropFirst(name.count + 1) : nil
                }
            }
            let before = targets(of: "before")
            for name in ["command", "guard"] {
                let found = targets(of: name)
                #expect(found.contains { $0.hasSuffix("/lock") }, "\(text)")
                #expect(!found.contains { $0.contains("eventpoll") }, "\(text)")
                let sockets = found.filter { $0.hasPrefix("socket:") }
                #expect(Set(sockets).isSubset(of: before), "\(text)")
            }
        }
    }

    @Test(
        "latchctl continues a stopped guard; if the guard is killed, latchctl kills the command and says so"
    )
    func guardAttacked() async throws {
        try await withRig { rig in
            let process = try rig.start(["guard", "--ttl", "10m"] + rig.beating)
            try await rig.waitForBeats()
            let guardID = try rig.guardProcess(of: process)
            kill(guardID, SIGSTOP)
            _ = try await eventually("the guard goes on") {
                let stat = try String(contentsOfFile: "/proc/\(guardID)/stat", encoding: .utf8)
                return stat.contains(") T ") ? nil : true
            }
            kill(guardID, SIGKILL)
            let code = try await process.exit()
            #expect(code == RunExit.failure, "\(process.output)")
            #expect(rig.isDeserted())
        }
    }

    @Test("latchctl ends the processes that a command leaves behind, and then leaves the latch")
    func leftBehind() async throws {
        try await withRig { rig in
            let (code, text) = try await rig.run([
                "left", "--ttl", "10m", "--", "sh", "-c", "setsid sleep 600 & exit 3",
            ])
            #expect(code == 3)
            #expect(text.contains("left processes behind"), "\(text)")
            let next = try await rig.run(["left", "--ttl", "10m", "--if-free", "--", "true"])
            #expect(next.code == 0, "\(next.text)")
        }
    }

    @Test("if the link of the holder is cut, the command ends, and --retry runs it again")
    func cutLink() async throws {
        try await withRig(ttl: 1_000) { rig, ttl in
            let links = try await rig.links(of: 1)
            // After the repair the command only checks that no earlier one is alive.
            let command = #"[ -e "$2/healed" ] && exec flock -n "$2/lock" true; exec sh "$1" "$2""#
            let process = try rig.start(
                ["cut", "--retry", "--ttl", ttl, "--", "sh", "-c", command]
                    + rig.beating.dropFirst(),
                endpoints: links)
            defer { process.kill() }
            _ = try await rig.nextBeat(of: [process])
            rig.cut(1, true)
            try await process.wait(for: "LOST")
            try Data().write(to: rig.folder.appendingPathComponent("healed"))
            rig.cut(1, false)
            let code = try await process.exit()
            #expect(code == 0, "\(process.output)")
            try #expect(!rig.beats().contains { $0.kind == "overlap" })
        }
    }
}
