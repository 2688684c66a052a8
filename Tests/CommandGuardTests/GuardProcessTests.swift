import Foundation
import LocalMachine
import SeededRandom
import Testing

@testable import CommandGuard

/// Real guards with real commands, without a cluster.
@Suite("A guard as a process", .timeLimit(.minutes(5)))
struct GuardProcessTests {
    /// The latchctl that was built together with these tests.
    private static let program = BuiltPrograms.latchctl.path

    /// A folder with a file that every process of a command keeps locked until it is dead.
    private struct Place {
        let folder: URL

        init() throws {
            folder = FileManager.default.temporaryDirectory
                .appendingPathComponent("guard-\(UUID().uuidString)")
            try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        }

        func remove() { try? FileManager.default.removeItem(at: folder) }

        func path(_ name: String) -> String { folder.appendingPathComponent(name).path }

        func text(_ name: String) -> String {
            (try? String(contentsOfFile: path(name), encoding: .utf8)) ?? ""
        }

        /// Whether a command has begun.
        var isUsed: Bool { access(path("lock"), F_OK) == 0 }

        /// Returns whether no process has locked the file.
        func isDeserted() -> Bool {
            let lock = open(path("lock"), O_RDWR)
            defer { close(lock) }
            return lock >= 0 && flock(lock, LOCK_EX | LOCK_NB) == 0
        }
    }

    private func withPlace(_ body: (Place) async throws -> Void) async throws {
        let place = try Place()
        defer { place.remove() }
        try await body(place)
    }

    /// Starts a guard of a shell script, whose `$1` is the place. The script locks the file at its
    /// start.
    private func start(
        _ script: String, at place: Place, timing: GuardTiming = Self.timing,
        lasting life: Duration = .seconds(3_600), program: String = Self.program
    ) throws -> GuardLink {
        let words = ["sh", "-c", "exec 9>>\"$1/lock\"; flock -s 9; " + script, "sh"]
        return try GuardLink(
            GuardSetup(timing: timing, deadline: .now + life),
            command: (words + [place.folder.path]).map(cString), program: program)
    }

    private static let timing = GuardTiming(
        killGrace: .milliseconds(200), margin: .milliseconds(500), jeopardyLead: .seconds(1))

    /// Returns all reports of a guard. No process may be left when it reports `gone`.
    private func reports(of link: GuardLink, at place: Place) async -> [GuardReport] {
        defer { link.end() }
        var reports: [GuardReport] = []
        for await report in link.reading.reports {
            reports.append(report)
            if report == .gone, place.isUsed { #expect(place.isDeserted()) }
        }
        return reports
    }

    private func poll(_ condition: () -> Bool) async throws {
        while !condition() { try await Task.sleep(for: .milliseconds(10)) }
    }

    /// Processes that are hard to catch. Each lives only for a moment, in its own session, ignores
    /// SIGTERM, and starts the next one before it ends.
    private static let hopper = """
        trap "" TERM HUP
        echo 'echo x >> "$1/hops"; setsid sh "$1/hop" "$1" &' > "$1/hop"
        : > "$1/hops"
        setsid sh "$1/hop" "$1" &
        until [ "$(wc -c < "$1/hops")" -gt 8 ]; do sleep 0.01; done
        exit 3
        """

    @Test(
        "the guard reports `gone` only when no process is left, even if they change their session")
    func hopping() async throws {
        for _ in 0..<effort(short: 3, long: 10) {
            try await withPlace { place in
                let link = try start(Self.hopper, at: place)
                let reports = await reports(of: link, at: place)
                #expect(reports.contains(.exited(.exited(3))), "\(reports)")
                #expect(reports.last == .gone, "\(reports)")
            }
        }
    }

    @Test("if the guard is killed, the kernel kills the command's group, also of another user")
    func killedGuard() async throws {
        // Only root can change its user. For the kernel, `--pdeathsig clear` has the same effect.
        let change = geteuid() == 0 ? "--reuid=65534" : "--pdeathsig clear"
        try await withPlace { place in
            let link = try start(
                "exec setpriv \(change) sh -c 'sleep 600 & echo up; wait' > \"$1/up\"", at: place)
            defer { link.end() }
            for await report in link.reading.reports { if case .started = report { break } }
            try await poll { place.text("up") == "up\n" }
            #expect(!place.isDeserted())
            kill(link.pid, SIGKILL)
            try await poll { place.isDeserted() }
        }
    }

    @Test("a stopped command and its children in other sessions end before the deadline")
    func stopped() async throws {
        var timing = Self.timing
        timing.margin = .seconds(600)
        timing.jeopardyLead = .seconds(601)
        // A busy machine may need more time before SIGTERM to start the command.
        for seconds in [1, 4, 16, 64] {
            var isReady = false
            try await withPlace { place in
                let life = timing.margin + .seconds(seconds)
                let deadline = BootTime.now + life
                let link = try start(
                    """
                    trap '' TERM; setsid sleep 600 & setsid sh -c 'setsid sleep 600 & exit' &
                    echo x > "$1/ready"; kill -STOP $$; while :; do sleep 0.05; done
                    """, at: place, timing: timing, lasting: life)
                let reports = await reports(of: link, at: place)
                isReady = place.text("ready") != ""
                guard isReady else { return }
                #expect(BootTime.now < deadline)
                let end: [GuardReport] = [.ending(.deadline), .exited(.signaled(SIGKILL)), .gone]
                #expect(Array(reports.dropFirst()) == [.jeopardy] + end)
            }
            if isReady { return }
        }
        Issue.record("the command never began")
    }

    @Test("each process gets SIGTERM once, inside and outside of the group")
    func termOnce() async throws {
        try await withPlace { place in
            let counter = """
                trap 'echo x >> "$1/terms"' TERM
                trap ': > "$1/stop"' USR1
                echo x >> "$1/ready"
                until [ -e "$1/stop" ]; do sleep 0.02; done
                """
            try counter.write(toFile: place.path("counter"), atomically: true, encoding: .utf8)
            let run = "sh \"$1/counter\" \"$1\""
            var timing = Self.timing
            timing.killGrace = .seconds(600)
            let link = try start(
                "\(run) & setsid \(run) & exec \(run)", at: place, timing: timing)
            try await poll { place.text("ready").count == 6 }
            link.send(.end)
            try await poll { place.text("terms").count >= 6 }
            // The guard takes this order only after it has sent every SIGTERM.
            link.send(.signal(SIGUSR1))
            _ = await reports(of: link, at: place)
            #expect(place.text("terms") == "x\nx\nx\n")
        }
    }

    @Test(
        "if the parent ignores SIGCHLD, the guard still reports the end, and the command ignores nothing"
    )
    func ignoredChildren() async throws {
        try await withPlace { place in
            let wrapper = place.path("wrapper")
            // Let another process write the script. If this process wrote it, a child that another
            // test starts meanwhile would also have the file open for writing, and Linux would not
            // execute it.
            let text = "#!/bin/sh\nexec env --ignore-signal=CHLD '\(Self.program)' \"$@\"\n"
            let writing = try Process.run(
                URL(fileURLWithPath: "/bin/sh"),
                arguments: ["-c", "printf %s \"$1\" > \"$0\" && chmod 755 \"$0\"", wrapper, text])
            writing.waitUntilExit()
            try #require(writing.terminationStatus == 0)
            let link = try start(
                "grep SigIgn /proc/$$/status > \"$1/ignored\"; exit 5", at: place, program: wrapper)
            let reports = await reports(of: link, at: place)
            #expect(reports.dropFirst() == [.exited(.exited(5)), .gone], "\(reports)")
            let mask = place.text("ignored").split(whereSeparator: \.isWhitespace).last
            let ignored = try #require(mask.flatMap { UInt64($0, radix: 16) })
            #expect(ignored & (1 << UInt64(SIGCHLD - 1)) == 0)
        }
    }

    @Test("once SIGKILL is due, the guard sends no SIGTERM and does not search for processes")
    func lookingEnds() throws {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/bin/sleep")
        process.arguments = ["600"]
        try process.run()
        let pid = process.processIdentifier
        defer { process.waitUntilExit() }
        defer { kill(pid, SIGKILL) }
        // Spare the processes of other tests that run at the same time.
        try Descendants.signal([SIGTERM], until: .now) { $0.pid != pid }
        #expect(try Descendants(of: getpid(), until: .now).entries.isEmpty)
        #expect(try Descendants(of: getpid()).entries.contains { $0.pid == pid })
    }

    @Test("without /proc the guard says so, ends the group, and does not report `gone` too early")
    func blind() async throws {
        try await withPlace { place in
            let link = try start(
                """
                setsid sh -c 'echo x > "$1/ready"; exec sleep 600' sh "$1" &
                exec sleep 600
                """, at: place)
            try await poll { place.text("ready") != "" }
            // The guard can open no more files. Its open ones stay open.
            try limitFiles(of: link.pid, to: 3)
            link.send(.end)
            var reports: [GuardReport] = []
            for await report in link.reading.reports {
                reports.append(report)
                guard report == .exited(.signaled(SIGTERM)) else { continue }
                #expect(reports.contains(.blind(errno: EMFILE)), "\(reports)")
                // By now SIGKILL is due, but it reaches no process.
                try await Task.sleep(for: Self.timing.killGrace * 2)
                #expect(!place.isDeserted())
                try limitFiles(of: link.pid, to: 1_024)
            }
            #expect(reports.last == .gone, "\(reports)")
            #expect(place.isDeserted())
            link.end()
        }
    }

    private func limitFiles(of pid: Int32, to count: Int) throws {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/prlimit")
        process.arguments = ["--pid", "\(pid)", "--nofile=\(count):"]
        try process.run()
        process.waitUntilExit()
        try #require(process.terminationStatus == 0)
    }

    @Test("a command does not begin after its deadline, and the guard reports this separately")
    func tooLate() async throws {
        try await withPlace { place in
            let link = try start("touch \"$1/ran\"", at: place, lasting: .milliseconds(300))
            let reports = await reports(of: link, at: place)
            #expect(reports == [.late, .gone])
            #expect(access(place.path("ran"), F_OK) != 0)
        }
    }

    @Test("if a guard cannot be started, the message says what failed, why, and what to do")
    func notStarted() {
        func message(program: String, _ argument: String) -> String {
            let error = #expect(throws: RunFailure.self) {
                try GuardLink(
                    GuardSetup(timing: Self.timing), command: ["true", argument].map(cString),
                    program: program)
            }
            return error?.message ?? ""
        }
        let missing = message(program: "/no/such/program", "")
        for words in ["guard", "/no/such/program", "No such file", "/proc must be mounted"] {
            #expect(missing.contains(words), "\(missing)")
        }
        let long = message(program: Self.program, String(repeating: "x", count: 200_000))
        for words in ["guard", "Argument list too long", "shorten them"] {
            #expect(long.contains(words), "\(long)")
        }
        #expect(RunFailure("cannot start", errno: ENOMEM).message.hasSuffix("(MemoryMax)."))
    }

    // MARK: The process that becomes the command

    /// Returns the exit code of the process, and its report.
    private func trampoline(
        startingBefore latestStart: BootTime, _ command: [String]
    ) throws -> (code: Int32, report: String) {
        let ends = try GuardLink.pipe()
        let trampoline = Trampoline(
            guardID: getpid(), latestStart: latestStart, report: ends.write,
            command: command.map(cString))
        let (pid, error) = Spawn(
            path: Self.program, arguments: trampoline.arguments, kept: [ends.write]
        ).start()
        close(ends.write)
        defer { close(ends.read) }
        try #require(error == 0)
        var status: Int32 = 0
        while waitpid(pid, &status, 0) < 0, errno == EINTR {}
        var bytes = [UInt8](repeating: 0, count: 64)
        let count = read(ends.read, &bytes, bytes.count)
        return ((status >> 8) & 255, String(decoding: bytes[..<max(0, count)], as: UTF8.self))
    }

    @Test("the deadline is checked just before the command begins")
    func trampolines() async throws {
        try await withPlace { place in
            let ran = place.path("ran")
            let late = try trampoline(startingBefore: .now, ["touch", ran])
            #expect(late.code == RunExit.lost && late.report == "late\n", "\(late)")
            #expect(access(ran, F_OK) != 0)
            let early = try trampoline(startingBefore: .now + .seconds(60), ["touch", ran])
            #expect(early.code == 0 && early.report == "", "\(early)")
            #expect(access(ran, F_OK) == 0)
        }
    }
}
