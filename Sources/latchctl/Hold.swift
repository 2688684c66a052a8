import ArgumentParser
import CommandGuard
import LatchClient
import LatchConsole

/// `latchctl hold`.
struct Hold: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Joins a latch, reports when it holds the latch, and stays until Ctrl-C.",
        discussion: """
            The oldest live participant holds the latch. If this process dies, the next participant holds the latch \
            after the TTL. Ctrl-C, SIGTERM and a closed terminal make latchctl leave the latch at once. Every new \
            holder gets a larger token: send the token to the protected resource, which must refuse smaller ones.

            With --http, latchctl answers HTTP requests. / tells as JSON who holds the latch, and the token and \
            remaining time of its own grant. /leader gives 200 only while this process certainly holds, else 503. \
            After a signal it answers 503, and leaves when the reported time is over, or at a second signal.

            At a drain, latchctl prints DRAINING: stop the work, and then end latchctl. With --http it answers 503, \
            releases the latch within a TTL, and waits again unless it was evicted outside a pause. A preemptor takes \
            the latch only from a hold with --http, --priority or --preempt.

            Examples:
              latchctl hold nightly-report
              latchctl hold nightly-report --participant "$(hostname)" --ttl 5s
              latchctl hold nightly-report --publish "$(hostname):8080"
              latchctl hold database --http 127.0.0.1:4040
              latchctl hold shards --slots 3
              latchctl hold database --priority 10 --preempt --drain 1m
              latchctl hold accounts --also invoices --shared
              latchctl hold nightly-report | grep --line-buffered HOLDING
              latchctl hold nightly-report --json | jq --unbuffered -r .fencing_token

            Exit status: 0 left the latch after a signal, 3 lost the latch, 1 could not join or listen, 130 a second \
            Ctrl-C.
            """)

    @OptionGroup var latch: LatchOptions
    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var participant: ParticipantOptions

    @Option(
        help: ArgumentHelp(
            "The time that the lease lives after its last renewal, 10ms to 24h. Default: 10s.",
            valueName: "duration"),
        transform: TimeSpan.parse)
    var ttl: TimeSpan = TimeSpan(.seconds(10))

    @OptionGroup var holding: HoldingOptions
    @OptionGroup var modes: ModeOptions

    @Option(
        help: ArgumentHelp(
            "An address to answer HTTP requests on, without encryption or a password.",
            valueName: "host:port"),
        transform: { try Endpoint(parsing: $0, usualPort: 4040) })
    var http: Endpoint?

    @OptionGroup var telling: TellingOptions

    mutating func validate() throws {
        guard ttl.duration >= .milliseconds(10), ttl.duration <= .seconds(86_400) else {
            throw ValidationError("--ttl must be between 10ms and 24h, not \(ttl).")
        }
        try modes.check(name: latch.name, slots: holding.slots)
    }

    func run() async throws {
        let interrupts = Interrupts(tolerating: http == nil ? 1 : 2)
        let participant = participant.makeName()
        // A port that is in use must not cost another participant the latch, so listen first.
        let site = try await listen()
        defer { Console.finishMentions(within: 1) }
        try await cluster.withCluster { cluster in
            while interrupts.seen == 0,
                try await takePart(in: cluster, as: participant, site, interrupts)
            {}
        }
        if interrupts.seen > 1 { throw ExitCode(Exit.interrupted) }
    }

    /// Only `--http` ends the user's work.
    var mode: ParticipationMode {
        var mode: ParticipationMode = modes.mode
        mode.endsWork = http != nil
        return mode
    }

    /// Returns the place. Nil if a signal came first: a program that is leaving asks for nothing.
    private func join(
        _ cluster: LatchCluster, as participant: String, _ interrupts: Interrupts
    ) async throws -> LatchHold? {
        let joining: Task<LatchHold, any Error> = Task {
            try await cluster.hold(
                latch.name, namespace: latch.namespace, participant: participant,
                ttl: ttl.duration, isOnlyIfFree: false, slots: holding.slots, mode: mode)
        }
        let hold: LatchHold? = try await interrupts.run {
            try await withTaskCancellationHandler {
                try await joining.value
            } onCancel: {
                joining.cancel()
            }
        }
        if hold == nil, let late = try? await joining.value {
            late.giveUp()
            try await leave(late)
        }
        return hold
    }

    /// Waits until no answer of `site` promises the latch, or until a second signal.
    private func keepPromises(
        of site: HoldSite?, _ hold: LatchHold, _ interrupts: Interrupts
    ) async throws {
        guard let end = site?.withdraw(), end > .now else { return }
        if hold.grant != nil, !telling.quiet {
            Console.mention(
                "latchctl: /leader answers 503; leaving in \(readable(end - .now)), or at a second signal"
            )
        }
        try await interrupts.run(beyond: 1) { () async -> Void? in
            while .now < end, !Task.isCancelled {
                // After a hand-over it has nothing to keep.
                if case .queued = hold.state { break }
                try? await Task.sleep(until: min(end, .now + .milliseconds(50)))
            }
            return nil
        }
    }

    /// Joins the latch, and stays until a signal, a loss or a drain. Returns whether to join again.
    private func takePart(
        in cluster: LatchCluster, as participant: String, _ site: HoldSite?,
        _ interrupts: Interrupts
    ) async throws -> Bool {
        let place: LatchHold? = try await reportingSilence(of: nil) {
            try await join(cluster, as: participant, interrupts)
        }
        guard let hold = place else { return false }
        let showing = site?.show(hold, on: cluster)
        defer { showing?.cancel() }
        say(
            "joined \(printable(latch.name)) as \(printable(participant)), TTL \(ttl)",
            ["event": "joined", "participant": participant])
        let end = try await reportingSilence(of: hold) {
            try await interrupts.run { await report(hold) }
        }
        guard let (reason, grant) = end, reason != .resigned else {
            let isLost: Bool = reportLateLoss(of: hold)
            try await keepPromises(of: site, hold, interrupts)
            if isLost {
                try? await hold.leave()
                throw Exit.lost
            }
            // A closed terminal does not say that the work is done.
            if interrupts.isHungUp { hold.giveUp() }
            try await leave(hold)
            guard let drain = end?.grant?.drain else { return false }
            guard drain.kind == .eviction, await !cluster.isOutForPause(hold, also: modes.also)
            else {
                return true
            }
            say(
                "LOST: \(LossReason.evicted)", ["event": "lost", "reason": "\(LossReason.evicted)"])
            throw Exit.lost
        }
        if grant == nil, await cluster.hasMadeWay(hold, also: modes.also) {
            try? await hold.leave()
            return true
        }
        say("LOST: \(reason)", ["event": "lost", "reason": "\(reason)"])
        // The loss comes a little before the deadline. Readers may work until the deadline.
        let deadline = hold.deadline
        // A preemption whose drain was never reported looks like an eviction of a withdrawn grant.
        let isPreempted: Bool = reason == .preempted || reason == .evicted && hold.lacksRight
        if reason == .deadlinePassed {
            try? await Task.sleep(until: min(deadline, .now + .milliseconds(250)))
        } else if grant != nil, isPreempted || !modes.also.isEmpty {
            // The cluster keeps these latches closed until the release, to prevent an overlap.
            try await interrupts.run { try? await Task.sleep(until: deadline) }
            try await keepPromises(of: site, hold, interrupts)
        }
        // The lease of a lost hold ends after its TTL at the latest.
        try? await hold.leave()
        if site != nil, reason == .evicted, grant != nil,
            await cluster.isOutForPause(hold, also: modes.also)
        {
            return true
        }
        throw Exit.lost
    }

    /// Reports a loss that a signal has overtaken, as in a frozen process. Returns whether it did.
    private func reportLateLoss(of hold: LatchHold) -> Bool {
        guard case .lost(let reason) = hold.state, reason != .resigned, reason != .handedOver
        else { return false }
        say("LOST: \(reason)", ["event": "lost", "reason": "\(reason)"])
        return true
    }

    /// Reports a change without waiting for the reader.
    private func say(_ line: String, _ value: JSONObject) {
        telling.say(line, value, with: Console.report)
    }

    /// Runs `body`, and reports it if the cluster is silent meanwhile.
    ///
    /// - Parameter hold: The place that the cluster should renew. Nil: there is none yet.
    private func reportingSilence<Value>(
        of hold: LatchHold?, _ body: () async throws -> Value
    ) async throws -> Value {
        let watching = Task {
            var (silence, deadline) = (Silence(ttl: hold?.ttl ?? .zero), hold?.deadline)
            while (try? await Task.sleep(for: .seconds(1))) != nil {
                if hold?.deadline != deadline { silence.end() }
                deadline = hold?.deadline
                if silence.last(for: .seconds(1)) { Console.mention("latchctl: \(Silence.words)") }
            }
        }
        defer { watching.cancel() }
        return try await body()
    }

    private func listen() async throws -> HoldSite? {
        guard let http else { return nil }
        do {
            return try await HoldSite(listeningOn: http, names: [latch.name] + modes.also)
        } catch let failure as ListenFailure {
            Console.complain("latchctl: --http: cannot listen on \(http): \(failure.reason)")
            throw Exit.failure
        }
    }

    /// Reports every state until the participation ends or the task is cancelled. Returns the
    /// last loss and the last grant.
    private func report(_ hold: LatchHold) async -> (reason: LossReason, grant: Grant?)? {
        await withTaskGroup(of: Void.self) { publishing in
            defer { publishing.cancelAll() }
            var (latest, reason): (Grant?, LossReason?)
            for await state in hold.states {
                switch state {
                case .queued(let position):
                    let holder = await hold.holderName()
                    let name = modes.also.isEmpty ? nil : hold.awaitedLatch
                    let pause: LatchPause? = hold.pause
                    say(
                        waitingText(position: position, holder: holder, latch: name, pause: pause),
                        [
                            "event": "waiting", "position": position, "holder": holder,
                            "name": name, "pause": pause?.json,
                        ])
                case .holding(let grant), .jeopardy(let grant):
                    if grant == latest { continue }
                    latest = grant
                    say(
                        holdingText(grant.parts, mode: modes.mode, slots: holding.slots),
                        grant.json(
                            hasSlots: holding.slots > 1, isShared: modes.shared,
                            names: [latch.name] + modes.also))
                    publishing.addTask { await answerDrain(of: grant, hold) }
                    // Every grant empties the value. Publish it in a task, so that a slow node
                    // delays no report.
                    if let value = holding.publish {
                        publishing.addTask { await tell(value, of: hold) }
                    }
                // After a hand-over this participant waits again. Only the last loss is the end.
                case .lost(let why):
                    reason = why
                    // The new place may come much later, from a node that is slow.
                    if why == .handedOver { say("handed over", ["event": "handed-over"]) }
                case .idle: continue
                }
            }
            return reason.map { ($0, latest) }
        }
    }

    /// Reports a drain. Only with `--http` does latchctl know when the work is over, and leaves.
    private func answerDrain(of grant: Grant, _ hold: LatchHold) async {
        var shown: Drain.Kind?
        func show(_ drain: Drain?) {
            defer { shown = drain?.kind }
            guard let drain, drain.kind != shown else { return }
            let next = http == nil ? "Ctrl-C or SIGTERM releases it" : "/leader answers 503"
            say("DRAINING: \(drain.words); \(next)", drain.json(event: "draining"))
        }
        guard http != nil else { return await grant.followDrains(show) }
        guard let drain = await grant.draining() else { return }
        show(drain)
        // No answer has promised more than the present deadline.
        guard (try? await Task.sleep(until: grant.deadline)) != nil, grant.isValid else { return }
        hold.giveUp()
        try? await hold.leave()
    }

    private func leave(_ hold: LatchHold) async throws {
        do {
            try await hold.leave()
            say("left", ["event": "left"])
        } catch let error as LatchError {
            Console.mention(
                explain(error)
                    + "\nThe latch was not released; the lease ends by itself within \(ttl).")
            throw Exit.failure
        }
    }

    /// Publishes the value. A failure does not end the hold.
    private func tell(_ value: String, of hold: LatchHold) async {
        do {
            try await hold.publish(value)
            say("published \(printable(value))", ["event": "published", "value": value])
        } catch let error as LatchError {
            Console.mention("\(explain(error))\nThe value was not published.")
        } catch {
            // The task was cancelled, because the command leaves the latch.
        }
    }
}

extension Grant {
    func json(hasSlots: Bool, isShared: Bool = false, names: [String] = []) -> JSONObject {
        [
            "event": "holding", "fencing_token": String(fencingToken), "term": term,
            "slot": hasSlots || isShared ? slot : nil, "shared": isShared ? true : nil,
            "latches": groupJSON(parts, names: names),
        ]
    }
}
