import DequeModule
import LatchMachine
import NIOCore

/// The watches of keys on this node.
///
/// An event finds its watches by its key, and by the prefixes of its key that some watched range
/// begins with. So its cost does not depend on the number of other watches.
///
/// Only a limited number of events is on its way to the clients' loop. Without room, a crowd of
/// watches falls behind: it costs nothing more, until each watch catches up from the history.
struct KeyWatches {
    /// One watch. Only the node's loop touches it, but any thread may free it.
    final class Watch: @unchecked Sendable {
        let sink: any KeyWatchSink
        let interest: KeyInterest
        /// Nil if the port has no certificates.
        let caller: String?
        /// The first revision that it wants.
        let start: Revision
        fileprivate let number: UInt64
        fileprivate let anchor: Anchor
        /// Its position among the watches of its anchor.
        fileprivate var position: Int = 0
        /// The first revision that it has missed; nil unless it is behind.
        fileprivate var missed: Revision?
        /// Its events of the entry that is being shown.
        fileprivate var events: [KeyEvent] = []

        fileprivate init(_ sink: any KeyWatchSink, caller: String?, start: Revision, number: UInt64)
        {
            self.sink = sink
            self.caller = caller
            self.start = start
            self.number = number
            interest = sink.interest
            anchor = Anchor(interest.range)
        }
    }

    /// A watched key, or the common prefix of a watched range.
    fileprivate struct Anchor: Hashable {
        let bytes: ByteString
        let isWhole: Bool
    }

    /// The number of watches that each event reaches even without room.
    private let few: Int

    /// Never iterated over.
    private var bySink: [ObjectIdentifier: Watch] = [:]
    /// The same watches by their number. So a walk needs no sort, and can pause.
    private var byAge: SortedTable<UInt64, Watch> = SortedTable()
    /// The watches that are not behind. Never iterated over.
    private var byAnchor: [Anchor: [Watch]] = [:]
    /// The number of watched ranges for each length of a common prefix.
    private var prefixLengths: [Int: Int] = [:]
    private var lastNumber: UInt64 = 0
    private var snapshotIndex: UInt64 = 0
    /// The numbers of the watches that have not heard of that snapshot yet.
    private var untold: Range<UInt64> = 0..<0

    /// The watches that are behind, oldest first. Some may be removed already.
    private var laggards: Deque<Watch> = []
    /// The effort that may be on its way to the clients' loop. One event for one watch counts 1.
    private let room: Int
    private var effortUnderWay: Int = 0
    /// The part of that effort whose end nobody will report yet, and the loop that does it.
    private var unbilled: (effort: Int, loop: any EventLoop)?

    init(room: Int, few: Int) { (self.room, self.few) = (room, few) }

    var count: Int { bySink.count }

    /// All watches, oldest first.
    var all: [Watch] { byAge.map(\.value) }

    mutating func add(_ sink: any KeyWatchSink, of caller: String?, from start: Revision) -> Watch {
        remove(sink)
        lastNumber += 1
        let watch = Watch(sink, caller: caller, start: start, number: lastNumber)
        bySink[ObjectIdentifier(sink)] = watch
        byAge.insert(watch, for: watch.number)
        attach(watch)
        return watch
    }

    mutating func remove(_ sink: any KeyWatchSink) {
        guard let watch = bySink.removeValue(forKey: ObjectIdentifier(sink)) else { return }
        byAge.remove(watch.number)
        if watch.missed.take() == nil { detach(watch) }
    }

    mutating func end(_ watch: Watch, with news: KeyNews, into outbox: inout Outbox) {
        remove(watch.sink)
        outbox.show(news, to: watch.sink)
    }

    private mutating func attach(_ watch: Watch) {
        watch.position = byAnchor[watch.anchor]?.count ?? 0
        byAnchor[watch.anchor, default: []].append(watch)
        if !watch.anchor.isWhole { prefixLengths[watch.anchor.bytes.count, default: 0] += 1 }
    }

    private mutating func detach(_ watch: Watch) {
        guard var others = byAnchor.removeValue(forKey: watch.anchor) else { return }
        let last = others.removeLast()
        if last !== watch { (others[watch.position], last.position) = (last, watch.position) }
        if !others.isEmpty { byAnchor[watch.anchor] = others }
        guard !watch.anchor.isWhole else { return }
        let length = watch.anchor.bytes.count
        prefixLengths[length] = prefixLengths[length].flatMap { $0 > 1 ? $0 - 1 : nil }
    }

    /// Shows the events of one revision. Each watch gets its part in one delivery.
    mutating func show(_ events: [KeyEvent], into outbox: inout Outbox) {
        var concerned: [Watch] = []
        // The watches of the narrowest ranges are the first to be served.
        let lengths: [Int] = prefixLengths.keys.sorted(by: >)
        for event in events {
            var reached: Int = 0
            offer(event, at: Anchor(bytes: event.key, isWhole: true), &reached, &concerned)
            for length in lengths where length <= event.key.count {
                let prefix = ByteString(Array(event.key.bytes[..<length]))
                offer(event, at: Anchor(bytes: prefix, isWhole: false), &reached, &concerned)
            }
        }
        concerned.sort { $0.number < $1.number }
        for watch in concerned where watch.missed == nil {
            outbox.show(.events(watch.events.takeAll()), to: watch.sink)
        }
    }

    /// - Parameter reached: The number of watches that have been offered this event.
    private mutating func offer(
        _ event: KeyEvent, at anchor: Anchor, _ reached: inout Int, _ concerned: inout [Watch]
    ) {
        guard let watches = byAnchor[anchor], let first = watches.first else { return }
        if reached + watches.count > few {
            guard effortUnderWay + watches.count <= room else {
                for watch in watches { leaveBehind(watch, from: event.revision) }
                return
            }
            charge(watches.count, for: first)
        }
        reached += watches.count
        for watch in watches
        where event.revision >= watch.start && watch.interest.wants(event)
            && watch.interest.range.contains(event.key)
        {
            if watch.events.isEmpty { concerned.append(watch) }
            watch.events.append(event)
        }
    }

    /// Tells the watches of ranges if the node has a new snapshot. Looks at no more than `limit`
    /// watches, and returns whether some are left for the next call.
    mutating func noteSnapshot(at index: UInt64, limit: Int, into outbox: inout Outbox) -> Bool {
        if index != snapshotIndex { (snapshotIndex, untold) = (index, 0..<lastNumber + 1) }
        guard !untold.isEmpty else { return false }
        var (rest, left) = (byAge.from(untold.startIndex), limit)
        while let (number, watch) = rest.next(), untold.contains(number) {
            guard left > 0 else {
                untold = number..<untold.endIndex
                return true
            }
            left -= 1
            guard !watch.anchor.isWhole, let sink = watch.sink as? any ResumingWatchSink else {
                continue
            }
            outbox.run(on: sink.loop) { sink.noteSnapshot() }
        }
        untold = 0..<0
        return false
    }

    // MARK: Watches that are behind

    var hasLaggards: Bool { !laggards.isEmpty }
    var hasRoom: Bool { effortUnderWay < room }

    /// Shows a watch no more events, from those of `revision` on. Does nothing if it is behind.
    mutating func leaveBehind(_ watch: Watch, from revision: Revision) {
        guard watch.missed == nil else { return }
        (watch.missed, watch.events) = (max(watch.start, revision), [])
        detach(watch)
        laggards.append(watch)
    }

    /// The same for all watches, without a search for each. Returns their old index, if that takes
    /// a noticeable time to free.
    mutating func leaveAllBehind(from revision: Revision) -> (any Sendable)? {
        for (_, watch) in byAge where watch.missed == nil {
            watch.missed = max(watch.start, revision)
            laggards.append(watch)
        }
        defer { (byAnchor, prefixLengths) = ([:], [:]) }
        return byAnchor.count < 1_024 ? nil : byAnchor
    }

    /// Shows new events to the oldest watch that is behind. The caller must show it those from
    /// `missed` on.
    mutating func resumeLaggard() -> (watch: Watch, missed: Revision)? {
        while let watch = laggards.popFirst() {
            guard let missed = watch.missed.take() else { continue }
            attach(watch)
            return (watch, missed)
        }
        return nil
    }

    mutating func charge(_ effort: Int, for watch: Watch) {
        effortUnderWay += effort
        unbilled = ((unbilled?.effort ?? 0) + effort, watch.sink.loop)
    }

    /// The effort to ``settle(_:)`` when `loop` has done all deliveries so far. Nil while it is too
    /// small to be worth a wake-up.
    mutating func takeBill() -> (effort: Int, loop: any EventLoop)? {
        guard let effort = unbilled?.effort, effort >= room / 4 else { return nil }
        return unbilled.take()
    }

    mutating func settle(_ effort: Int) { effortUnderWay -= effort }
}

extension KeyWatches.Anchor {
    /// An event costs one search for each length of a prefix, so longer ones are cut.
    private static let longestPrefix: Int = 128

    fileprivate init(_ range: KeyRange) {
        isWhole = range.isOneKey
        bytes =
            isWhole
            ? range.key : ByteString(Array(range.commonPrefix.bytes.prefix(Self.longestPrefix)))
    }
}

extension Outbox {
    mutating func show(_ news: KeyNews, to sink: any KeyWatchSink) {
        run(on: sink.loop) { sink.show(news) }
    }
}
