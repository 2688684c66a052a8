import DequeModule
import LatchMachine

/// The clients on this node that want to know of a lease's losses and of its end at once.
struct LeaseWatchers {
    /// Never iterated over without a sort.
    private var sinks: [LeaseID: [any LeaseSink]] = [:]
    /// The leases with news that is not shown yet.
    private var changed: Deque<LeaseID> = []
    /// The same leases as a set. Never iterated over.
    private var isChanged: Set<LeaseID> = []
    /// The news of one lease, and the sinks that still lack it.
    private var report: LeaseReport = .over(at: 0)
    private var lacking: Deque<any LeaseSink> = []
    private(set) var count = 0

    var hasNews: Bool { !changed.isEmpty || !lacking.isEmpty }

    mutating func add(_ sink: any LeaseSink, to lease: LeaseID) {
        sinks[lease, default: []].append(sink)
        count += 1
    }

    mutating func remove(_ sink: any LeaseSink, from lease: LeaseID) {
        if let position = lacking.firstIndex(where: { $0 === sink }) {
            lacking.remove(at: position)
        }
        guard let position = sinks[lease]?.firstIndex(where: { $0 === sink }) else { return }
        sinks[lease]?.remove(at: position)
        if sinks[lease]?.isEmpty == true { sinks[lease] = nil }
        count -= 1
    }

    mutating func leaseChanged(_ lease: LeaseID) {
        if sinks[lease] != nil, isChanged.insert(lease).inserted { changed.append(lease) }
    }

    /// Notes that a snapshot replaced the machine. Any lease may have news.
    mutating func machineRestored() {
        (changed, isChanged) = (Deque(sinks.keys.sorted()), Set(sinks.keys))
    }

    /// Shows news to about `limit` sinks. The end of a lease ends its watches.
    mutating func show(from machine: LatchMachine, limit: Int, into outbox: inout Outbox) {
        var left: Int = limit
        while left > 0 {
            if let sink = lacking.popFirst() {
                outbox.run(on: sink.loop) { [report] in sink.show(report) }
                left -= 1
            } else if let lease = changed.popFirst() {
                isChanged.remove(lease)
                (report, lacking) = (machine.report(of: lease), Deque(sinks[lease] ?? []))
                if lacking.isEmpty { left -= 1 }
                if report.losses == nil { count -= sinks.removeValue(forKey: lease)?.count ?? 0 }
            } else {
                return
            }
        }
    }

    mutating func removeAll() -> [any LeaseSink] {
        defer { self = LeaseWatchers() }
        let ended: [any LeaseSink] = report.losses == nil ? Array(lacking) : []
        return ended + sinks.keys.sorted().flatMap { sinks[$0] ?? [] }
    }
}
