import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl evict`.
struct Evict: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Takes a participant out of a latch.",
        discussion: """
            If the participant holds the latch, the next one holds it at once. The former holder learns of this only \
            later. Until then both may act, and only the fencing token protects your data. So latchctl evicts a \
            holder only with --drain, --force or --token. Afterwards latchctl why shows how long both may have acted.

            With --drain, latchctl asks the holder to release the latch, and waits. There is no overlap if the holder \
            does so in time. Otherwise it is evicted when the time is over. A waiter is evicted at once.

            If several participants have this name, latchctl evicts the first one, or the one of --session.

            Examples:
              latchctl evict nightly-report worker-7
              latchctl evict nightly-report worker-1 --drain 30s
              latchctl evict nightly-report worker-1 --token 65591

            Exit status: 0 evicted, 4 no such latch or participant, 1 the cluster refused or did not answer, or an \
            answer was lost and the outcome is unknown.
            """)

    @OptionGroup var latch: LatchOptions

    @Argument(help: ArgumentHelp("The participant to evict.", valueName: "participant"))
    var participant: String

    @OptionGroup var cluster: ClusterOptions

    @Option(
        help:
            "Evict only if the latch, or the slot of the participant, still has this fencing token."
    )
    var token: UInt64?

    @Option(
        help: "Evict only the participant with this id, from the column SESSION of latchctl queue.")
    var session: UInt64?

    @Flag(help: "Evict the participant even if it holds the latch.")
    var force = false

    @OptionGroup var notice: DrainOptions
    @OptionGroup var change: ChangeOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let before = try await cluster.latch(latch.name, namespace: latch.namespace)
            if token == nil { try before.requireParticipants(for: participant) }
            // Evict by session: a repetition after a lost answer then cannot evict a second
            // participant.
            let place = evictedPlace(in: before, participant, session: session, token: token)
            let holder = place.flatMap(before.holder(at:))
            let namesakes: Int = before.participants.count { haveSameBytes([$0], [participant]) }
            if namesakes > 1, session == nil, token == nil {
                Console.complain(
                    "latchctl: WARNING: \(namesakes) participants have this name, and all but the first stay"
                )
            }
            if let holder, let drain = notice.drain {
                let asked = try await cluster.evict(
                    holderOf: latch.name, namespace: latch.namespace, slot: holder.slot,
                    fencingToken: token ?? holder.fencingToken, drain: drain.duration)
                return try await DrainedChange(
                    slot: holder.slot, token: token ?? holder.fencingToken, successor: nil
                )
                .follow(asked, on: cluster, telling: change.telling)
            }
            if let holder, !force, token == nil {
                let held =
                    before.slots > 1 && !before.isShared ? "slot \(holder.slot)" : "the latch"
                Console.complain(
                    """
                    latchctl: not evicted: \(printable(participant)) holds \(held), token \(holder.fencingToken).
                    It learns of an eviction only later, and may act at the same time as the next holder. \
                    --drain 30s asks it first; --token \(holder.fencingToken) or --force evicts it anyway.
                    """)
                throw Exit.failure
            }
            // Evict a waiting participant only while it waits: if it becomes the holder, the token
            // changes. 0 would mean any token, so 1 stands for a paused latch without a grant.
            let last: UInt64 = max(1, before.fencingToken ?? 0)
            let guardToken = token ?? (force && notice.drain == nil ? nil : last)
            let after = try await cluster.evict(
                participant, from: latch.name, namespace: latch.namespace,
                sessionID: session ?? place.flatMap(before.session),
                fencingToken: guardToken)
            let next = holdersText(after, slot: before.slots > 1 ? holder?.slot : nil)
            change.telling.say(
                "evicted \(printable(participant)) from \(printable(latch.name)); \(next) now"
                    + before.revocationNote,
                after.json(done: "evicted", participant: participant))
        }
    }
}

/// Returns the position in the queue of the participant to evict: the one with this session, else
/// the holder with this name and token, else the first one with this name. Nil if there is none.
func evictedPlace(
    in latch: LatchInfo, _ participant: String, session: UInt64?, token: UInt64? = nil
) -> Int? {
    let places = latch.participants.indices.filter { place in
        // Compare the bytes, as the servers do: `==` also accepts equivalent spellings.
        latch.participants[place].utf8.elementsEqual(participant.utf8)
            && (session == nil || latch.session(at: place) == session)
    }
    return places.first { token != nil && latch.holder(at: $0)?.fencingToken == token }
        ?? places.first
}

/// Returns the holder of one slot or of the whole latch, as a clause.
func holdersText(_ latch: LatchInfo, slot: Int?) -> String {
    if latch.pause != nil, latch.holder == nil { return "it is paused, and nobody holds it" }
    if latch.isShared { return counted(latch.holders.count, "reader holds it", "readers hold it") }
    if let slot, latch.slots > 1 {
        return
            "\(latch.holder(ofSlot: slot).map { printable($0.name) } ?? "nobody") holds slot \(slot)"
    }
    guard latch.slots == 1 else { return "\(latch.holders.count) of \(latch.slots) slots are held" }
    return "\(latch.holder.map(printable) ?? "nobody") holds it"
}

extension LatchInfo {
    /// Throws for a free latch. The cluster would only say that its last token is not current.
    fileprivate func requireParticipants(for participant: String) throws {
        guard participants.isEmpty else { return }
        Console.complain(
            "latchctl: \(quoted(name)) is free, so it has no participant \(quoted(participant)).")
        throw Exit.notFound
    }

    /// Returns the report of an operator's change, which left the latch in this state.
    /// - Parameter term: The term that has ended during a drain.
    func json(done: String, participant: String, drained term: LatchTerm? = nil) -> JSONObject {
        [
            "done": done, "namespace": namespace, "name": name, "participant": participant,
            "latch": json, "drain_end": term?.drainEnd?.json, "cause": term?.ended?.cause.json,
        ]
    }

    /// Returns the holder at a position of the queue. Nil if that participant waits.
    func holder(at place: Int) -> Holder? { place < holders.count ? holders[place] : nil }

    func holder(ofSlot slot: Int) -> Holder? { holders.first { $0.slot == slot } }

    /// Returns the session of the participant at a position of the queue. Nil if it is not known.
    func session(at place: Int) -> UInt64? {
        place < sessionIDs.count ? sessionIDs[place] : nil
    }
}

/// `latchctl handover`.
struct Handover: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Passes a latch from its holder to a waiting participant.",
        discussion: """
            The former holder becomes the last in line, and learns of this only later. Until then both may act, and \
            only the fencing token protects your data.

            With --drain, latchctl asks the holder to release the latch, and waits. There is no overlap if the holder \
            does so in time. Otherwise the latch is handed over when the time is over.

            Examples:
              latchctl handover nightly-report worker-2 --drain 30s
              latchctl handover nightly-report worker-2
              latchctl handover nightly-report worker-2 --token 65591
              latchctl handover shards worker-4 --slot 2

            Exit status: 0 handed over, 4 no such latch or no waiting participant of that name, 1 the cluster refused \
            or did not answer, the participant stopped waiting during a drain, or an answer was lost and the outcome \
            is unknown.
            """)

    @OptionGroup var latch: LatchOptions

    @Argument(
        help: ArgumentHelp(
            "The next holder, which must wait for the latch.", valueName: "participant"))
    var participant: String

    @OptionGroup var cluster: ClusterOptions

    @Option(help: "Hand over only if the latch has this fencing token. Default: the current one.")
    var token: UInt64?

    @Option(help: "The slot to hand over, if the latch has several. Default: the one with --token.")
    var slot: Int?

    @OptionGroup var notice: DrainOptions
    @OptionGroup var change: ChangeOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let before = try await cluster.latch(latch.name, namespace: latch.namespace)
            if let pause: LatchPause = before.pause {
                Console.complain("latchctl: not handed over: \(printable(latch.name)) is \(pause).")
                throw Exit.failure
            }
            if token == nil { try before.requireParticipants(for: participant) }
            let slot = try chosenSlot(of: before)
            let token = token ?? before.holder(ofSlot: slot)?.fencingToken ?? before.fencingToken
            if let drain = notice.drain {
                let asked = try await cluster.handOver(
                    latch.name, namespace: latch.namespace, slot: slot, fencingToken: token ?? 0,
                    to: participant, drain: drain.duration)
                return try await DrainedChange(
                    slot: slot, token: token ?? 0, successor: participant
                )
                .follow(asked, on: cluster, telling: change.telling)
            }
            let after = try await cluster.handOver(
                latch.name, namespace: latch.namespace, slot: slot, fencingToken: token ?? 0,
                to: participant)
            let holder = holdersText(after, slot: after.slots > 1 ? slot : nil)
            let newToken = after.holder(ofSlot: slot)?.fencingToken ?? after.fencingToken
            change.telling.say(
                "handed \(printable(latch.name)) over to \(printable(participant)); "
                    + "\(holder) now, token \(newToken ?? 0)",
                after.json(done: "handed-over", participant: participant))
        }
    }

    /// Returns the slot that the options name.
    private func chosenSlot(of latch: LatchInfo) throws -> Int {
        if latch.isShared {
            Console.complain(
                "latchctl: readers hold the latch, and cannot hand it over. latchctl evict --drain asks one to leave."
            )
            throw Exit.failure
        }
        let slots = counted(latch.slots, "slot", "slots")
        if let slot {
            if (0..<latch.slots).contains(slot) { return slot }
            Console.complain(
                "latchctl: the latch has \(slots), counted from 0, so no slot \(slot).")
            throw Exit.failure
        }
        if latch.slots == 1 { return 0 }
        let holders = latch.holders.filter { $0.fencingToken == token }
        if holders.count == 1 { return holders[0].slot }
        Console.complain(
            "latchctl: the latch has \(slots): name one with --slot. latchctl get shows their holders."
        )
        throw Exit.failure
    }
}
