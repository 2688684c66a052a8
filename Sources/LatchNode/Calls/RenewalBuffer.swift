import LatchMachine
import RaftCore

/// Puts keep-alives that arrive close together into one entry.
struct RenewalBuffer {
    private struct Key: Hashable, Comparable {
        let session: SessionID
        let primitive: PrimitiveName

        static func < (left: Self, right: Self) -> Bool {
            left.session == right.session
                ? left.primitive < right.primitive : left.session < right.session
        }
    }

    /// The largest number of keep-alives and bytes in one entry.
    private let maximumCount: Int
    private static let maximumBytes = 256 << 10

    private var renewals: [Key: (renewal: Renewal, sinks: [any ReplySink])] = [:]
    /// The end of the shortest delay; nil if there is no keep-alive.
    private var endOfDelay: Instant?
    /// The moment at which the crowd is over, unless another session is renewed before.
    private var endOfCrowd: Instant = Instant(milliseconds: 0)
    private var lastSession: SessionID?
    /// About the sum of the last eight pauses between keep-alives, in milliseconds.
    private var pauses: UInt64 = 0
    /// The last keep-alive or entry. A client that waits for each answer makes no pause.
    private var quietSince: Instant = Instant(milliseconds: 0)

    /// The moment to propose the entry; nil if there is no keep-alive. Keep-alives wait only while
    /// others keep coming.
    var due: Instant? { endOfDelay.map { min($0, endOfCrowd) } }

    /// The sessions that were renewed in this second, up to one more than a few.
    private var recent: [SessionID] = []
    private var recentUntil = Instant(milliseconds: 0)
    private var wasCrowded = false
    private let few: Int

    init(_ thresholds: Thresholds = Thresholds()) {
        (maximumCount, few) = (thresholds.renewalsPerEntry, thresholds.fewRenewals)
    }

    /// Notes a keep-alive. Returns whether it is in a crowd: many sessions were renewed in this
    /// second or the last, and another one a moment ago.
    ///
    /// That moment is eight of the usual pauses, from 62 to 500 ms. So a thin crowd shares its
    /// entries too, and a burst is soon over.
    mutating func noteArrival(of session: SessionID, at now: Instant) -> Bool {
        let isAlone: Bool = now >= endOfCrowd
        if session != lastSession {
            endOfCrowd = now.advanced(byMilliseconds: max(pauses, 62))
            pauses = min(pauses * 7 / 8 + now.milliseconds(since: quietSince), 500)
        }
        quietSince = now
        lastSession = session
        if now >= recentUntil {
            wasCrowded = recent.count > few && now.milliseconds(since: recentUntil) < 1_000
            recent.removeAll(keepingCapacity: true)
            recentUntil = now.advanced(byMilliseconds: 1_000)
        }
        if recent.count <= few, !recent.contains(session) { recent.append(session) }
        return !isAlone && (wasCrowded || recent.count > few)
    }

    /// Whether there are enough keep-alives for a full entry, which is proposed at once.
    var isFull: Bool { renewals.count >= maximumCount }

    /// Adds a keep-alive, which waits until `due` at most. If a session has sent two, the one that
    /// acknowledges more counts.
    mutating func add(_ renewal: Renewal, _ sink: any ReplySink, due: Instant) {
        let key = Key(session: renewal.session, primitive: renewal.primitive)
        if let present = renewals[key]?.renewal {
            if renewal.acknowledgedRequestID >= present.acknowledgedRequestID {
                renewals[key]?.renewal = renewal
            }
            renewals[key]?.sinks.append(sink)
        } else {
            renewals[key] = (renewal, [sink])
        }
        endOfDelay = min(endOfDelay ?? due, due)
    }

    /// The keep-alives of one entry, ascending, with the callers of each.
    typealias Batch = (renewals: [Renewal], sinks: [[any ReplySink]])

    /// Removes and returns everything, in batches that each fit into one entry.
    mutating func takeAll(at now: Instant) -> [Batch] {
        quietSince = now
        var batches: [Batch] = []
        var batch: Batch = ([], [])
        var bytes = 0
        for key in renewals.keys.sorted() {
            guard let value = renewals[key] else { continue }
            batch.renewals.append(value.renewal)
            batch.sinks.append(value.sinks)
            bytes += value.renewal.approximateBytes
            if batch.renewals.count >= maximumCount || bytes >= Self.maximumBytes {
                batches.append(batch)
                batch = ([], [])
                bytes = 0
            }
        }
        if !batch.renewals.isEmpty { batches.append(batch) }
        renewals = [:]
        endOfDelay = nil
        return batches
    }

    /// Removes and returns every caller. None of their keep-alives was proposed.
    mutating func removeAll() -> [any ReplySink] {
        let sinks = renewals.keys.sorted().flatMap { renewals[$0]?.sinks ?? [] }
        renewals = [:]
        endOfDelay = nil
        return sinks
    }
}

extension Renewal {
    fileprivate var approximateBytes: Int {
        48 + primitive.namespace.utf8.count + primitive.name.utf8.count + 16 * streams.count
    }
}
