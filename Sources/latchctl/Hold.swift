import ArgumentParser
import CommandGuard
import ConsoleOutput
import LatchClient

/// `latchctl hold`.
struct Hold: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Joins a latch, reports when it holds the latch, and stays until Ctrl-C.",
        discussion: """
            The oldest live participant holds the latch. If this process dies, the next participant holds the latch \
            after the TTL. Ctrl-C, SIGTERM and a closed terminal make latchctl leave the latch at once. Every new \
            holder gets a larger token: send the token to the protected resource, which must refuse smaller ones.

            With --http, latchctl answers HTTP requests. / tells as JSON who holds the latch, and the token and \
            remaining time of its own grant. /leader gives 200 only while this process certainly holds, else 503.

            Examples:
              latchctl hold nightly-report
              latchctl hold nightly-report --participant "$(hostname)" --ttl 5s
              latchctl hold nightly-report --publish "$(hostname):8080"
              latchctl hold database --http 127.0.0.1:4040
              latchctl hold shards --slots 3
              latchctl hold nightly-report | grep --line-buffered HOLDING
              latchctl hold nightly-report --json | jq --unbuffered -r .fencing_token

            Exit codes: 0 left the latch after a signal, 3 lost the latch, 1 could not join or listen, 130 a second \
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
    }

    func run() async throws {
        let interrupts = Interrupts()
        let participant = participant.makeName()
        // A port that is in use must not cost another participant the latch, so listen first.
        let site = try await listen()
        defer { Console.finishMentions(within: 1) }
        try await cluster.withCluster { cluster in
            let hold = try await reportingSilence(of: nil) {
                try await cluster.hold(
                    latch.name, namespace: latch.namespace, participant: participant,
                    ttl: ttl.duration, slots: holding.slots)
            }
            let showing = site?.show(hold, on: cluster)
            defer { showing?.cancel() }
            say(
                "joined \(printable(latch.name)) as \(printable(participant)), TTL \(ttl)",
                ["event": "joined", "participant": participant])
            let reason = try await reportingSilence(of: hold) {
                try await interrupts.run { await report(hold) }
            }
            guard let reason else { return try await leave(hold) }
            say("LOST: \(reason)", ["event": "lost", "reason": "\(reason)"])
            // The loss comes a little before the deadline. Readers may work until the deadline.
            if reason == .deadlinePassed {
                try? await Task.sleep(until: min(hold.deadline, .now + .milliseconds(250)))
            }
            // The lease of a lost hold ends after its TTL at the latest.
            try? await hold.leave()
            throw Exit.lost
        }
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
            return try await HoldSite(listeningOn: http)
        } catch let failure as ListenFailure {
            Console.complain("latchctl: --http: cannot listen on \(http): \(failure.reason)")
            throw Exit.failure
        }
    }

    /// Reports every state until the participation ends or the task is cancelled.
    private func report(_ hold: LatchHold) async -> LossReason? {
        await withTaskGroup(of: Void.self) { publishing in
            defer { publishing.cancelAll() }
            var (latest, reason): (Grant?, LossReason?)
            for await state in hold.states {
                switch state {
                case .queued(let position):
                    let holder = await hold.holderName()
                    say(
                        waitingText(position: position, holder: holder),
                        ["event": "waiting", "position": position, "holder": holder])
                case .holding(let grant), .jeopardy(let grant):
                    if grant == latest { continue }
                    latest = grant
                    let slot = holding.slots > 1 ? ", slot \(grant.slot)" : ""
                    say(
                        "HOLDING token \(grant.fencingToken), term \(grant.term)\(slot)",
                        grant.json(hasSlots: holding.slots > 1))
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
            return reason
        }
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
    func json(hasSlots: Bool) -> JSONObject {
        [
            "event": "holding", "fencing_token": String(fencingToken), "term": term,
            "slot": hasSlots ? slot : nil,
        ]
    }
}
