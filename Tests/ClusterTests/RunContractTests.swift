import ClusterHarness
import ClusterSharing
import Foundation
import LatchClient
import LocalMachine
import NIOCore
import Testing

@testable import CommandGuard

/// latchctl on the shared cluster, with a folder as its working directory.
private struct Machine {
    let cluster: TestCluster
    let client: LatchCluster
    let folder: URL

    /// Makes a full pipe that nobody reads, as descriptor 4.
    static let fullPipe = """
        mkfifo pipe$$; exec 3<>pipe$$ 4>pipe$$
        dd if=/dev/zero of=pipe$$ bs=4096 oflag=nonblock conv=notrunc 2> /dev/null
        """

    /// Starts a shell script, in which `$0` is latchctl.
    func start(_ script: String) throws -> NodeProcess {
        try NodeProcess(
            ["/bin/sh", "-c", script, BuiltPrograms.latchctl.path], in: folder,
            environment: ["LATCHCTL_ENDPOINTS": cluster.endpoints.joined(separator: ",")])
    }

    @discardableResult
    func expect(_ code: Int32, _ script: String) async throws -> String {
        let process = try start(script)
        try await #expect(process.exit() == code, "\(script): \(process.output)")
        return process.output
    }

    func text(_ file: String) -> String {
        (try? String(contentsOf: folder.appendingPathComponent(file), encoding: .utf8)) ?? ""
    }

    func terms(_ name: String) async throws -> [LatchTerm] {
        do {
            return try await client.history(name).terms
        } catch let error as LatchError where error.code == .notFound {
            return []
        }
    }

    func waitForParticipants(_ count: Int, of name: String) async throws {
        try await until("\(count) participants of \(name)") {
            (try? await client.latch(name))?.participants.count == count
        }
    }

    /// Compiles a library, and returns the variable that preloads it.
    func preload(_ source: String) async throws -> String {
        let includes = ["errno", "string", "unistd", "fcntl", "sys/prctl", "sys/syscall"]
        try (includes.map { "#include <\($0).h>\n" }.joined() + source)
            .write(to: folder.appendingPathComponent("a.c"), atomically: true, encoding: .utf8)
        try await expect(0, "cc -shared -fPIC -o a.so a.c")
        return "LD_PRELOAD=$PWD/a.so"
    }
}

private func withMachine(_ body: (Machine) async throws -> Void) async throws {
    try await SharedCluster.withClient { cluster, client in
        let folder = cluster.folder.appendingPathComponent("machine-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        try await body(Machine(cluster: cluster, client: client, folder: folder))
    }
}

private let nightly = #"exec "$0" run --if-free --min-interval 23h -E 0 --quiet"#
private let job = "-- sh -c 'echo ran >> runs'"

@Suite("latchctl run and hold keep the clients' contract", .waiting)
struct RunContractTests {
    @Test("a machine that cannot start the command begins no term, and the next one runs it")
    func unfit() async throws {
        try await withMachine { machine in
            let missing = try await machine.expect(127, "\(nightly) unfit -- ./missing")
            #expect(missing == "latchctl: cannot run ./missing: No such file or directory\n")
            try await machine.expect(126, #"exec "$0" run unfit -- /etc/passwd"#)
            try await machine.expect(
                127, "mkdir gone; cd gone; rmdir ../gone; \(nightly) unfit -- ./job")
            let noTimer = try await machine.preload(
                """
                int timerfd_create(int clock, int flags) {
                    char name[16];
                    prctl(PR_GET_NAME, name);
                    if (strcmp(name, "latchctl-guard")) return syscall(SYS_timerfd_create, clock, flags);
                    errno = ENOSYS;
                    return -1;
                }
                """)
            let failed = try await machine.expect(
                125, "export \(noTimer); \(nightly) unfit \(job)")
            #expect(failed.contains("timerfd_create"), "\(failed)")
            try await #expect(machine.terms("unfit").isEmpty)
            try await #expect(machine.expect(0, "\(nightly) unfit \(job)") == "")
            #expect(machine.text("runs") == "ran\n")
        }
    }

    @Test("a waiter runs a command that the holder makes, and a full pipe delays no release")
    func appearing() async throws {
        try await withMachine { machine in
            let holder = try await machine.client.hold("appearing")
            try await machine.expect(123, #"exec "$0" run --if-free appearing -- ./made"#)
            let never = try machine.start(
                Machine.fullPipe + "\n" + #"exec "$0" run appearing -- ./never 2>&4"#)
            defer { never.kill() }
            try await machine.waitForParticipants(2, of: "appearing")
            let waiter = try machine.start(#"exec "$0" run appearing -- ./made"#)
            defer { waiter.kill() }
            try await machine.waitForParticipants(3, of: "appearing")
            try await machine.expect(0, "echo exit 7 > made; chmod +x made")
            try await holder.leave()
            try await #expect(waiter.exit() == 7, "\(waiter.output)")
            try await #expect(never.exit() == 127)
        }
    }

    @Test("a preemptor, a service and a group stay out of the queue while their command is missing")
    func undisturbed() async throws {
        try await withMachine { machine in
            let holder = try await machine.client.hold("calm", ttl: .seconds(600))
            try await machine.expect(127, #"exec "$0" run --priority 1 --preempt calm -- ./made"#)
            try await machine.expect(124, #"exec "$0" run --retry --wait 3s calm -- ./made"#)
            let waiters = try ["--retry", "--also calm2"].map {
                try machine.start(#"exec "$0" run \#($0) calm -- ./made"#)
            }
            defer { for waiter in waiters { waiter.kill() } }
            for waiter in waiters { try await waiter.wait(for: "outside the queue") }
            try await #expect(machine.client.latch("calm").participants.count == 1)
            #expect(holder.grant?.isDraining == false)
            try await machine.expect(0, "echo exit 7 > made; chmod +x made")
            try await machine.waitForParticipants(3, of: "calm")
            try await holder.leave()
            for waiter in waiters { try await #expect(waiter.exit() == 7, "\(waiter.output)") }
        }
    }

    @Test("without a connection latchctl warns of no term", arguments: ["", "--wait 200ms"])
    func unconnected(wait: String) async throws {
        try await withMachine { machine in
            let nobody = "--endpoints 127.0.0.1:\(FreePorts.takeOne()) --timeout 300ms"
            let text = try await machine.expect(122, "\(nightly) \(nobody) \(wait) none \(job)")
            #expect(!text.contains("may have begun"), "\(text)")
        }
    }

    @Test(
        "children that a program did not start are collected, as process 1 has to",
        arguments: [
            (#""$0" run orphans1 -- sleep 600"#, "HOLDING"), (#""$0" hold orphans2"#, "HOLDING"),
            (#"env TMPDIR="$PWD" "${0%ctl}d" --dev --free-ports --json"#, "endpoint"),
        ])
    func orphans(line: String, sign: String) async throws {
        try await withMachine { machine in
            let process = try machine.start("sleep 600 & printf $! > child; exec \(line)")
            defer { process.kill() }
            try await process.wait(for: sign)
            let child = try #require(Int32(machine.text("child")))
            kill(child, SIGKILL)
            try await until("the end of the zombie") { kill(child, 0) != 0 }
            #expect(process.isRunning)
        }
    }

    @Test(
        "after a lost answer the job runs once; under a name that others may share it fails",
        arguments: [false, true])
    func lostAnswer(isNamed: Bool) async throws {
        try await withMachine { machine in
            let name = "lost-answer-\(isNamed)"
            let link = AnswerCutter(after: name)
            let listener = try await link.listen(before: machine.cluster.clientPorts[1] ?? 0)
            defer { listener.close(promise: nil) }
            let port = try #require(listener.localAddress?.port)
            let first = try machine.start(
                "\(nightly) --wait 1m --ttl 2s --timeout 2s --endpoints 127.0.0.1:\(port) "
                    + (isNamed ? "--participant shared " : "") + "\(name) \(job)")
            defer { first.kill() }
            _ = try await eventually("the end of the unused term") {
                try await machine.terms(name).first?.ended
            }
            await link.heal()
            try await #expect(first.exit() == (isNamed ? 122 : 0), "\(first.output)")
            #expect(first.output.contains("may skip it for 23h") == isNamed, "\(first.output)")
            try await #expect(machine.expect(0, "\(nightly) \(name) \(job)") == "")
            #expect(machine.text("runs") == (isNamed ? "" : "ran\n"))
        }
    }

    @Test(
        "a waiter that is paused during its grant runs the job, also after --wait or its lease",
        arguments: ["--ttl 1m --wait", "--min-interval 1ms --ttl"])
    func pausedWaiter(options: String) async throws {
        try await withShortTime(2_000) { try await pausedWaiter("\(options) \($0)ms", for: $0) }
    }

    private func pausedWaiter(_ options: String, for time: UInt64) async throws {
        try await withMachine { machine in
            let name = "paused-\(options.count)-\(time)"
            let holder = try await machine.client.hold(name)
            let waiter = try machine.start(#"exec "$0" run -E 0 \#(options) \#(name) \#(job)"#)
            defer { waiter.kill() }
            // With -E 0, the exit code does not tell that the wait ran out.
            try await until("it waits") { !waiter.isRunning || waiter.output.contains("waiting,") }
            waiter.send(SIGSTOP)
            try await holder.leave()
            let terms = try await machine.client.history(name).terms
            try inTime(terms.count > 1, "the waiter was gone at the release: \(waiter.output)")
            _ = try await eventually("the waiter's term is old") {
                let history = try await machine.client.history(name)
                guard let term = history.terms.dropFirst().first else { return nil as Bool? }
                let isOld = term.ended != nil || history.length(of: term) > .milliseconds(time)
                return isOld ? true : nil
            }
            waiter.send(SIGCONT)
            try await #expect(waiter.exit() == 0, "\(waiter.output)")
            #expect(machine.text("runs") == "ran\n", "\(waiter.output)")
        }
    }

    @Test("a takeover starts nothing if another machine has run the job just before its grant")
    func overtaken() async throws {
        try await withMachine { machine in
            try await machine.expect(0, "\(nightly) overtaken \(job)")
            var rules = RunRules(budget: RunBudget(ttl: .seconds(60)))
            rules.minimumInterval = .seconds(3_600)
            let plan = RunSession.Plan(
                name: "overtaken", participant: "late", rules: rules,
                will: Will(endpoints: "", tls: ""))
            let own = OwnRequests(participant: "late", isNameUnique: true, since: .now)
            let (inputs, feed) = AsyncStream<RunCore.Input>.makeStream()
            let held = Held()
            let entrant = Entrant(
                plan: plan, rules: rules, replaced: own, cluster: machine.client, held: held
            ) { feed.yield($0) }
            let taking = Task { await entrant.takePart() }
            defer { taking.cancel() }
            let first = await inputs.first { _ in true }
            #expect(first == .refused(RunCourse.unusedTerm, isWorthRetrying: false))
            try await held.take()?.leave()
        }
    }

    @Test(
        "a deadline file that hangs delays no renewal, no signal and no release",
        arguments: [2, 60])
    func slowFile(ttl: Int) async throws {
        let name = "slow-\(ttl)"
        try await withMachine { machine in
            let hanging = try await machine.preload(
                """
                int rename(const char *from, const char *to) {
                    while (strstr(to, "deadline.json")) pause();
                    return syscall(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0);
                }
                """)
            let process = try machine.start(
                #"XDG_RUNTIME_DIR=$PWD \#(hanging) exec "$0" run --ttl \#(ttl)s \#(name) -- sleep 600"#
            )
            defer { process.kill() }
            try await outlastTTL(of: name, on: machine)
            process.send(SIGTERM)
            try await #expect(process.exit() == 143, "\(process.output)")
            // A release has only the rest of its lease, and a busy machine can use a short one up.
            guard ttl > 2 else { return }
            let statuses = try await machine.terms(name).map(\.exitStatus)
            #expect(statuses == [143], "\(process.output)")
        }
    }

    @Test(
        "hold renews, leaves and ends after a loss while its output is full",
        arguments: [false, true])
    func fullOutput(isEvicted: Bool) async throws {
        try await withMachine { machine in
            let (name, ttl) = ("full-\(isEvicted)", isEvicted ? "10m" : "2s")
            let process = try machine.start(
                Machine.fullPipe + "\n"
                    + #"exec "$0" hold \#(name) --ttl \#(ttl) --participant a --publish x >&4 2>&4"#
            )
            defer { process.kill() }
            if isEvicted {
                try await machine.waitForParticipants(1, of: name)
                try await machine.client.evict("a", from: name)
            } else {
                try await outlastTTL(of: name, on: machine)
                process.send(SIGTERM)
            }
            try await #expect(process.exit() == (isEvicted ? 3 : 0))
            let cause = try await machine.terms(name).first?.ended?.cause
            #expect(cause == (isEvicted ? .evicted : .closed))
        }
    }

    /// Returns when the first term has lasted longer than a TTL of 2 s.
    private func outlastTTL(of name: String, on machine: Machine) async throws {
        _ = try await eventually("a term that outlasts its TTL") {
            let history = try await machine.client.history(name)
            let open = history.terms.first { $0.ended == nil }
            return open.flatMap { history.length(of: $0) > .milliseconds(2_500) ? true : nil }
        }
    }
}
