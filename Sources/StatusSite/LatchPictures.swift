import LatchMachine
import LatchNode
import NIOCore
import Sockets

/// A page of latches: `/api/latches`.
struct LatchPage: Codable, Sendable {
    struct Row: Codable, Sendable {
        var namespace: String
        var name: String
        /// Nil if the latch has no holder.
        var holder: String?
        var term: UInt64
        /// A decimal string, because the number may be too large for JSON.
        var token: String
        /// The participants that wait, the next holder first. At most 20.
        var waiting: [String]
        var waitingCount: Int
        /// These three are nil without slots or readers. `holders` has at most 20.
        var slots: Int?
        var holders: [String]?
        var holderCount: Int?
        var pause: PausePicture?
    }

    var latches: [Row] = []
    /// The value of `after` for the next page. Nil at the end. A search may give a page with few or
    /// no rows and still have a next one, because it reads a limited number of latches.
    var next: String?
}

/// One latch with its ledger: `/api/latch`.
struct LatchDetail: Codable, Sendable {
    struct Term: Codable, Sendable {
        var term: UInt64
        var token: String
        var holder: String
        var session: String
        var began: Edge
        var ended: Edge?
        var gapMs: UInt64
        var overlapBoundMs: UInt64
        /// Nil if the latch has never had several slots.
        var slot: Int?
        var exitStatus: UInt8?
        /// The operator that ended the term. Nil if there was none, or without certificates.
        var endedBy: String?
        /// The time from the last sign of life to the expiry. Only `/api/lanes` sets it.
        var silentMs: UInt64?
        /// True for a reader, else nil.
        var shared: Bool?
        /// `in_time` or `forced` if a drain ran at the end, else nil.
        var drain: String?
        /// True if a waiter of higher priority had asked for that drain, else nil.
        var preempted: Bool?
        /// The requests to drain. Nil if there was none.
        var drains: [Request]?
        /// True if its group never had all its latches, else nil.
        var incomplete: Bool?
        var abandoned: Bool?
        var crashed: Bool?
    }

    struct Request: Codable, Sendable {
        var kind: String
        var participant: String?
        var by: String?
        var calledOff: Bool
    }

    struct Holder: Codable, Sendable {
        var slot: Int
        var name: String
        var token: String
        var value: String
    }

    struct Edge: Codable, Sendable {
        var cause: String
        /// Milliseconds since 1970. 0 if the time is not known.
        var time: UInt64
        var index: UInt64
        var raftTerm: UInt64
    }

    var namespace: String
    var name: String
    var exists: Bool
    var value: String?
    /// The holders, and the first waiters.
    var participants: [String] = []
    /// In a pause it can be 0 although there are participants.
    var holderCount: Int = 0
    var pause: PausePicture?
    /// These two are nil without slots or readers.
    var slots: Int?
    var holders: [Holder]?
    /// The latches that groups among the holders still wait for. Nil if there is none.
    var waitsFor: [String]?
    /// The terms, newest first.
    var terms: [Term] = []
    /// How old the data may be. Nil if the node was never up to date.
    var ageMs: UInt64?
}

/// Reads latches from this node's own state, in short steps, so that the node's loop is never
/// blocked for long.
struct LatchPictures: Sendable {
    /// The number of latches in one step, and the largest number of steps in one search.
    private static let stretch = 256
    private static let stretches = 16

    let node: LatchNode
    let patience: TimeAmount

    /// Returns the latches, in order, whose `namespace/name` or holder contains `search`. Ignores
    /// the case of letters.
    ///
    /// - Returns: Nil if the node did not answer in time.
    func page(search: String, after: PrimitiveName?, limit: Int) async -> LatchPage? {
        let words = SearchWords(search)
        var (page, last, done) = (LatchPage(), after, false)
        for _ in 0..<Self.stretches where !done {
            let (node, from) = (node, last)
            let rows = await Reading.inTime(patience) {
                try await node.localLatches(after: from, limit: Self.stretch)
            }
            guard let rows else { return nil }
            for row in rows {
                if words.occur(inName: row.name)
                    || row.holders.contains(where: { words.occur(inText: $0.name) })
                {
                    guard page.latches.count < limit else {
                        page.next = last.map(\.pageToken)
                        return page
                    }
                    page.latches.append(LatchPage.Row(row))
                }
                last = row.name
            }
            done = rows.count < Self.stretch
        }
        if !done { page.next = last.map(\.pageToken) }
        return page
    }

    /// Returns one latch. Nil if the node did not answer in time.
    func detail(_ name: PrimitiveName) async -> LatchDetail? {
        let node = node
        let result: LocalView?? = await Reading.inTime(patience) {
            await withCheckedContinuation { continuation in
                node.submit(
                    .localView(
                        name, Reply(on: node.loop) { continuation.resume(returning: try? $0.get()) }
                    ), from: .unchecked)
            }
        }
        guard case let local?? = result else { return nil }
        return LatchDetail(name, local.latch, age: local.ageMilliseconds)
    }
}

extension LatchPage.Row {
    init(_ latch: LatchView) {
        let head = latch.head
        self.init(
            namespace: latch.name.namespace, name: latch.name.name, holder: head.holder,
            term: head.term, token: "\(head.fencingToken)", waiting: latch.waiters(limit: 20),
            waitingCount: latch.waiterCount, pause: latch.pause.map(PausePicture.init))
        guard latch.slotCount > 1 || latch.isShared else { return }
        (slots, holderCount) = (latch.slotCount, latch.holderCount)
        holders = latch.holders.prefix(20).map(\.name)
    }
}

extension LatchDetail {
    init(_ name: PrimitiveName, _ view: LatchView?, age: UInt64?) {
        self.init(
            namespace: name.namespace, name: name.name, exists: view != nil, ageMs: age)
        guard let view else { return }
        value = view.state.value
        holderCount = view.holderCount
        pause = view.pause.map(PausePicture.init)
        participants = Array(
            view.state.participants.prefix(199 + max(view.slotCount, view.holderCount)))
        if view.slotCount > 1 || view.isShared {
            slots = view.slotCount
            holders = view.holders.map {
                Holder(slot: $0.slot, name: $0.name, token: "\($0.fencingToken)", value: $0.value)
            }
        }
        let lacking: [String] = view.modes(onlyHolders: true).compactMap { Lane.Mode($0).waitsFor }
        if !lacking.isEmpty { waitsFor = lacking }
        let ledgers = view.ledgers
        let hasSlots = view.slotCount > 1 || ledgers.count > 1
        terms = ledgers.merged().reversed().map { Term($0, hasSlots: hasSlots) }
    }
}

extension LatchDetail.Term {
    init(_ record: TermRecord, hasSlots: Bool) {
        self.init(
            term: record.term, token: "\(record.fencingToken)", holder: record.holder,
            session: "\(record.session)", began: LatchDetail.Edge(record.began),
            ended: record.ended.map(LatchDetail.Edge.init), gapMs: record.gapMilliseconds,
            overlapBoundMs: record.overlapBoundMilliseconds, slot: hasSlots ? record.slot : nil,
            exitStatus: record.exitStatus, endedBy: record.endedBy.unlessEmpty)
        if record.isShared { shared = true }
        drain = record.drain.map { $0.isForced ? "forced" : "in_time" }
        if record.drain?.isPreemption == true { preempted = true }
        if record.isIncomplete { incomplete = true }
        if record.isAbandoned { abandoned = true }
        if record.isCrashed { crashed = true }
        guard !record.drains.isEmpty else { return }
        drains = record.drains.map {
            LatchDetail.Request(
                kind: "\($0.kind)", participant: $0.participant.unlessEmpty,
                by: $0.author.unlessEmpty, calledOff: $0.isCalledOff)
        }
    }
}

extension LatchDetail.Edge {
    init(_ edge: TermEdge) {
        self.init(
            cause: edge.cause.word, time: edge.wallTimeMilliseconds, index: edge.index,
            raftTerm: edge.raftTerm)
    }
}
