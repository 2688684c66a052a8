import LatchMachine
import NIOCore
import RaftCore

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#elseif canImport(Darwin)
import Darwin
#endif

/// Times the parts of each turn, so that the log can say why a turn was slow.
struct SlowTurns {
    enum Part: String {
        case disk, peers, calls, timers, proposals, sending, entries, reads, watchers, status
    }

    /// The longest of some slow turns.
    struct Report {
        var count: Int = 0
        var duration: TimeAmount = .zero
        /// The processor time of the node's thread in that turn.
        var work: TimeAmount = .zero
        var part: Part = .status
        /// The slowest entry of that turn.
        var entry: Entry?

        var cause: String {
            guard part == .entries, let entry else { return part.rawValue }
            let record = try? LogRecord(decoding: entry.payload)
            return "entries, the slowest: \(record?.command.kind ?? "members") at \(entry.index)"
        }
    }

    private static let slow: TimeAmount = .milliseconds(20)

    /// The processor time of this thread. It stands still unless the node is a real one.
    var threadClock: () -> TimeAmount = { .zero }
    private(set) var began: NIODeadline = .uptimeNanoseconds(0)
    private var workBefore: TimeAmount = .zero
    private var workReadAt: NIODeadline = .uptimeNanoseconds(0)
    private var partBegan: NIODeadline = .uptimeNanoseconds(0)
    private var longestPart: (part: Part, duration: TimeAmount) = (.status, .zero)
    private var slowestEntry: (entry: Entry?, duration: TimeAmount) = (nil, .zero)
    /// The slow turns since the last report, which came at `reportedAt`.
    private var unreported: Report = Report()
    private var reportedAt: NIODeadline = .uptimeNanoseconds(0)

    mutating func beginTurn(at now: NIODeadline) {
        (began, partBegan) = (now, now)
        // That clock costs a system call. An older reading adds at most its age to a turn.
        if now - workReadAt >= .milliseconds(5) { (workBefore, workReadAt) = (threadClock(), now) }
        (longestPart, slowestEntry) = ((.status, .zero), (nil, .zero))
    }

    /// Gives the time since the end of the last part to `part`.
    mutating func end(_ part: Part, at now: NIODeadline) {
        if now - partBegan > longestPart.duration { longestPart = (part, now - partBegan) }
        partBegan = now
    }

    mutating func applied(_ entry: Entry, in duration: TimeAmount) {
        if duration > slowestEntry.duration { slowestEntry = (entry, duration) }
    }

    /// Returns the slow turns to report, at most once a second.
    mutating func endTurn(at now: NIODeadline) -> Report? {
        end(.status, at: now)
        let duration: TimeAmount = now - began
        if duration >= Self.slow {
            unreported.count += 1
            if duration > unreported.duration {
                unreported.duration = duration
                unreported.work = min(threadClock() - workBefore, duration)
                (unreported.part, unreported.entry) = (longestPart.part, slowestEntry.entry)
            }
        }
        guard unreported.count > 0, now - reportedAt >= .seconds(1) else { return nil }
        defer { (unreported, reportedAt) = (Report(), now) }
        return unreported
    }

    static func processorTimeOfThread() -> TimeAmount {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return .seconds(Int64(time.tv_sec)) + .nanoseconds(Int64(time.tv_nsec))
    }
}

extension Command {
    /// The name of the case, without anything that a client chose.
    fileprivate var kind: String {
        func name(_ value: Any) -> String {
            Mirror(reflecting: value).children.first?.label ?? "\(value)"
        }
        if case .keyed(let command) = self { return "etcd \(name(command))" }
        return name(self)
    }
}
