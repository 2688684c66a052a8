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
    private var crowd: Crowd
    /// The crowd of the steady keep-alives alone. It may be thinner, because their wait holds up no
    /// other renewal of their client.
    private var steadyCrowd: Crowd
    private var areAllSteady: Bool = true

    /// The moment to propose the entry; nil if there is no keep-alive. Keep-alives wait only while
    /// others keep coming. Each turn reads it, and a getter would copy the buffer.
    private(set) var due: Instant?
    /// Whether keep-alives come so often that they should not each wake the node.
    private(set) var isBusy: Bool = false

    init(_ thresholds: Thresholds = Thresholds()) {
        maximumCount = thresholds.renewalsPerEntry
        crowd = Crowd(few: thresholds.fewRenewals)
        steadyCrowd = Crowd(few: thresholds.fewRenewals / 5)
    }

    /// Notes the keep-alive that is added next. Returns whether it is in a crowd.
    mutating func noteArrival(of session: SessionID, isSteady: Bool, at now: Instant) -> Bool {
        if !isSteady { areAllSteady = false }
        let isInSteadyCrowd: Bool = isSteady && steadyCrowd.join(session, at: now)
        return crowd.join(session, at: now) || isInSteadyCrowd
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
        let end: Instant = min(endOfDelay ?? due, due)
        endOfDelay = end
        self.due = min(end, areAllSteady ? max(crowd.end, steadyCrowd.end) : crowd.end)
        isBusy = !areAllSteady || renewals.count > crowd.few
    }

    /// The keep-alives of one entry, ascending, with the callers of each.
    typealias Batch = (renewals: [Renewal], sinks: [[any ReplySink]])

    /// Removes and returns everything, in batches that each fit into one entry.
    mutating func takeAll() -> [Batch] {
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
        (endOfDelay, due, isBusy, areAllSteady) = (nil, nil, false, true)
        return batches
    }

    /// Removes and returns every caller. None of their keep-alives was proposed.
    mutating func removeAll() -> [any ReplySink] {
        takeAll().flatMap { $0.sinks.joined() }
    }
}

/// Notices when more than a few sessions a second are renewed.
private struct Crowd {
    let few: Int
    /// The moment at which the crowd is over, unless another session is renewed before.
    var end: Instant = Instant(milliseconds: 0)
    var lastSession: SessionID?
    /// The sessions that were renewed in this second, up to one more than a few.
    var recent: [SessionID] = []
    var recentUntil: Instant = Instant(milliseconds: 0)
    var wasCrowded: Bool = false

    /// Returns whether many sessions were renewed in this second or the last, and another one a
    /// moment ago.
    ///
    /// That moment is the time between two of `few` keep-alives a second. So the pauses of a crowd
    /// cause only a few more entries.
    mutating func join(_ session: SessionID, at now: Instant) -> Bool {
        let isAlone: Bool = now >= end
        if session != lastSession {
            end = now.advanced(byMilliseconds: 1_000 / UInt64(max(few, 1)))
        }
        lastSession = session
        if now >= recentUntil {
            wasCrowded = recent.count > few && now.milliseconds(since: recentUntil) < 1_000
            recent.removeAll(keepingCapacity: true)
            recentUntil = now.advanced(byMilliseconds: 1_000)
        }
        if recent.count <= few, !recent.contains(session) { recent.append(session) }
        return !isAlone && (wasCrowded || recent.count > few)
    }
}

extension Renewal {
    fileprivate var approximateBytes: Int {
        48 + primitive.namespace.utf8.count + primitive.name.utf8.count + 16 * streams.count
    }
}
