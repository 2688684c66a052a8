import Foundation
import LocalMachine
import SeededRandom
import Testing

@testable import CommandGuard

/// Each case makes `./job` or `bin/job` with a shell. `env` then shows what `execvp` does with it.
@Suite("The check of a command before the latch is asked for", .serialized, .timeLimit(.minutes(5)))
struct ProgramTests {
    private static let functions = #"""
        script() { printf "$2" > "$1"; chmod +x "$1"; }
        patched() { cp /bin/true job; printf "$2" | dd of=job bs=1 seek="$1" conv=notrunc; }
        mkdir bin other
        """#

    private func shell(_ script: String, _ words: String...) throws -> Int32 {
        let arguments = ["sh", "-c", "exec > /dev/null 2>&1; " + script] + words
        let (pid, error) = Spawn(path: "/bin/sh", arguments: arguments.map(cString)).start()
        try #require(error == 0)
        var status: Int32 = 0
        while waitpid(pid, &status, 0) < 0, errno == EINTR {}
        return status & 127 == 0 ? (status >> 8) & 255 : 128 + status & 127
    }

    /// Returns the result of a rehearsal, and the exit code of a real start.
    private func both(_ making: String, _ name: String) async throws -> (RunEnd?, Int32) {
        let folder = FileManager.default.temporaryDirectory.path + "/program-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try #require(
            try shell("set -e; mkdir \"$0\"; cd \"$0\"; \(Self.functions); \(making)", folder) == 0)
        let path = "\(folder)/other:\(folder)/bin:/usr/bin:/bin"
        let command = name.hasPrefix("./") ? folder + name.dropFirst() : name
        let link = try GuardLink(
            GuardSetup(timing: RunBudget(ttl: .seconds(10)).timing, rehearses: true),
            command: [cString(command)], environment: ["PATH": path],
            program: BuiltPrograms.latchctl.path)
        let obstacle = await GuardLink.obstacle(in: link.reading)
        link.end()
        #expect(access(folder + "/job.ran", F_OK) != 0, "the rehearsal has run the command")
        return (obstacle, try shell("cd \"$2\"; PATH=$0 exec env \"$1\"", path, command, folder))
    }

    @Test(
        "a command that cannot be executed is found, with the exit code of a real start",
        arguments: [
            (":", "job", "No such file"), (":", "./job", "No such file"), (":", "", "No such file"),
            ("touch bin/job", "job", "Permission denied"), ("mkdir job", "./job", "Permission"),
            ("mkfifo job; chmod +x job", "./job", "Permission"),
            ("touch a", "./a/job", "directory"),
            ("ln -s job job", "./job", "symbolic links"), ("ln -s no job", "./job", "No such"),
            (#"script bin/job '#!/no/shell\n'"#, "job", #"interpreter "/no/shell""#),
            (#"script job '#!/bin/sh\r\n'"#, "./job", #"interpreter "/bin/sh\"#),
            (#"script job '#! /etc/passwd -x'"#, "./job", "Permission"),
            (#"script job '#!/usr/bin/env no-shell\n'"#, "./job", #"interpreter "no-shell""#),
            (#"script job '#!/usr/bin/env sh\r\n'"#, "./job", #"interpreter "sh\"#),
            (#"script job '#!/usr/bin/env -S no-shell -x\n'"#, "./job", #""no-shell""#),
            (#"script a '#!/no/shell\n'; script job '#!'$PWD/a"#, "./job", "/no/shell"),
            ("LC_ALL=C sed s,/ld-,/no-, /bin/true > job; chmod +x job", "./job", "its loader"),
        ])
    func unfit(making: String, name: String, words: String) async throws {
        let (end, code) = try await both(making, name)
        guard case .notExecuted(let obstacle) = end else {
            Issue.record("\(String(describing: end))")
            return
        }
        #expect(obstacle.code == code)
        #expect(obstacle.message(for: name).contains(words), "\(obstacle)")
    }

    @Test(
        "a binary of a wrong format is found, although execvp would give it to the shell",
        arguments: [
            #"patched 18 '\377\177'"#, #"patched 16 '\1'"#,
            "head -c 100 /bin/true > job; chmod +x job", #"script job '\317\372\355\376\7\0('"#,
        ])
    func format(making: String) async throws {
        let (end, code) = try await both(making, "./job")
        #expect(end == .notExecuted(.init(errno: ENOEXEC)) && end?.code == 126 && code != 0)
    }

    @Test(
        "a command that execvp runs passes, and does not run",
        arguments: [
            (":", "true"), (#"script job '#!/bin/sh -e\n: > "$0.ran"\n'"#, "./job"),
            (#"script job ': > "$0.ran"; exit\n\0\1'"#, "./job"), ("script job ''", "./job"),
            (#"script job '#!\n:\n'"#, "./job"), (#"script job '#! /usr/bin/env  sh \n'"#, "./job"),
            (#"script job '#!/usr/bin/env -S A=b sh -e\n'"#, "./job"),
            ("touch other/job; cp /bin/true bin/job", "job"),
            ("mkdir other/job; ln -s /bin/true bin/job", "job"),
            (#"script other/job '#!/no/shell\n'; cp /bin/true bin/job"#, "job"),
            (#"script a '\0'; script job '#!'$PWD/a"#, "./job"),
        ])
    func fit(making: String, name: String) async throws {
        let (end, code) = try await both(making, name)
        #expect(end == nil && code == 0)
    }

    @Test("a guard that ends during the check is an obstacle")
    func death() async {
        let (reports, output) = AsyncStream<GuardReport>.makeStream()
        output.finish()
        let end: RunEnd? = await GuardLink.obstacle(in: (reports, output))
        #expect(end == .failed(RunCore.earlyDeath))
    }

    @Test("a check that hangs is given up", .enabled(if: effort(short: false, long: true)))
    func hang() async {
        let (reports, output) = AsyncStream<GuardReport>.makeStream()
        let end: RunEnd? = await GuardLink.obstacle(in: (reports, output))
        #expect(end == .failed("the files of the command could not be read within 30 s"))
    }
}
