import LatchClient
import LatchConsole

/// Takes part in the latch for one attempt of a ``RunSession``, and turns the states of the
/// participant into inputs of ``RunCore``.
struct Entrant: Sendable {
    let plan: RunSession.Plan
    let rules: RunRules
    /// The earlier requests, if this one takes the place of their unused term.
    var replaced: OwnRequests?
    let cluster: LatchCluster
    let held: Held
    let tell: @Sendable (RunCore.Input) -> Void

    /// Joins the latch, and reports every state until the participation ends.
    func takePart() async {
        do {
            while try await follow(after: RunSignals.continuations, try await join()) {}
        } catch {
            if let since = (error as? LatchError)?.sinceLastTerm {
                return tell(.skipped(sinceLastTerm: since))
            }
            let refused = refusal(error)
            tell(.refused(refused.reason, isWorthRetrying: refused.isWorthRetrying))
        }
    }

    /// Reads the terms of the latch.
    func history() async -> Result<OwnRequests.History, Refused> {
        // A waiting group holds some latches without its command. It has no interval to use up.
        guard rules.mode.also.isEmpty else { return .success(.init(terms: [])) }
        do {
            return .success(.init(try await cluster.history(plan.name, namespace: plan.namespace)))
        } catch let error as LatchError where error.code == .notFound {
            return .success(.init(terms: []))
        } catch {
            return .failure(refusal(error))
        }
    }

    /// Reads whether a request would get the latch at once.
    func isFree() async -> Result<Bool, Refused> {
        for name in [plan.name] + rules.mode.also {
            do {
                let latch = try await cluster.latch(name, namespace: plan.namespace)
                let fits =
                    rules.mode.isShared
                    ? latch.isShared : !latch.isShared && latch.slots == rules.slots
                let hasRoom = fits && latch.waiting.isEmpty && latch.holders.count < latch.slots
                guard latch.pause == nil, latch.participants.isEmpty || hasRoom else {
                    return .success(false)
                }
            } catch let error as LatchError where error.code == .notFound {
                continue
            } catch {
                return .failure(refusal(error))
            }
        }
        return .success(true)
    }

    private func refusal(_ error: any Error) -> Refused {
        guard let error = error as? LatchError else {
            return error as? Refused ?? Refused(reason: "\(error)", isWorthRetrying: false)
        }
        return Refused(reason: plan.explain(error), isWorthRetrying: error.isWorthAnotherAttempt)
    }

    private func join() async throws -> LatchHold {
        var isAsked: Bool = false
        do {
            if rules.mode.isExtra { try await cluster.require(level: 5, for: "--extra") }
            let hold = try await cluster.hold(
                plan.name, namespace: plan.namespace, participant: plan.participant,
                ttl: rules.budget.ttl,
                isOnlyIfFree: rules.isOnlyIfFree, slots: rules.slots,
                minimumInterval: replaced == nil ? rules.minimumInterval : .zero, value: plan.value,
                mode: rules.mode, isForOneGrant: true, onRequest: { isAsked = true })
            held.set(hold)
            return hold
        } catch {
            if isAsked, (error as? LatchError)?.isWorthAnotherAttempt != false {
                held.noteUnanswered()
            }
            throw error
        }
    }

    /// Throws if another participant has begun a term since the unused one.
    private func confirmTakeover(by hold: LatchHold) async throws(Refused) {
        guard let replaced, rules.minimumInterval > .zero else { return }
        let history = try await history().get()
        let verdict = replaced.judge(
            history, interval: rules.minimumInterval, holding: hold.sessionID, at: .now)
        guard verdict == .mayRun else {
            throw Refused(reason: RunCourse.unusedTerm, isWorthRetrying: false)
        }
    }

    /// Reports the states of `hold`. Returns whether to join again.
    ///
    /// - Parameter continuations: ``RunSignals/continuations`` before the request.
    private func follow(after continuations: Int, _ hold: LatchHold) async throws(Refused) -> Bool {
        if hold.isBusy {
            let holder: String? = await hold.holderName()
            tell(.queued(position: rules.slots + 1, holder: holder, pause: hold.pause))
            return false
        }
        var hasHeld = false
        var listening: Task<Void, Never>?
        defer { listening?.cancel() }
        for await state in hold.states {
            switch state {
            case .idle: continue
            case .queued(let position):
                let latch = rules.mode.also.isEmpty ? nil : hold.awaitedLatch
                let holder: String? = await hold.holderName()
                // The holder and the pause may belong to a newer place, which comes next.
                if case .queued(let newer) = hold.state, newer != position { continue }
                tell(.queued(position: position, holder: holder, latch: latch, pause: hold.pause))
            case .holding(let grant), .jeopardy(let grant):
                if !hasHeld { try await confirmTakeover(by: hold) }
                if !hasHeld, !plan.value.isEmpty, !hold.publishesValue { publish(on: hold) }
                // A grant that already drains starts no command.
                if !hasHeld, let drain = grant.runningDrain { report(drain) }
                hasHeld = true
                tell(.holding(RunGrant(grant)))
                listening = listening ?? Task { await grant.followDrains(report) }
            // A skip that came while the stream was broken has no cause. A new request shows it.
            case .lost(.removed) where !hasHeld && rules.minimumInterval > .zero && replaced == nil:
                return true
            // Ctrl-Z has cost a waiter its lease.
            case .lost(.sessionEnded)
            where !hasHeld && replaced == nil && RunSignals.continuations != continuations:
                return true
            case .lost(let reason):
                if !hasHeld, await cluster.hasMadeWay(hold, also: rules.mode.also) {
                    // The new request must not wait behind the old one.
                    try? await hold.leave()
                    return true
                }
                let since = hold.skip?.sinceLastTerm
                tell(since.map { .skipped(sinceLastTerm: $0) } ?? .lost(reason.description))
            }
        }
        return false
    }

    private func report(_ drain: Drain?) {
        guard let drain else { return tell(.drainCalledOff) }
        tell(
            .draining(
                drain.words, until: .now + drain.remaining, isEviction: drain.kind == .eviction))
    }

    /// Publishes the value in a task, so that a slow node delays no report.
    private func publish(on hold: LatchHold) {
        Task {
            do {
                try await hold.publish(plan.value)
            } catch let error as LatchError where hold.grant != nil {
                Console.mention("\(plan.explain(error))\nThe value was not published.")
            } catch {
                // The command has ended first.
            }
        }
    }
}
