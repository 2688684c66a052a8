import LatchAPI

/// A request to a holder: finish the work, and release the latch. The grant stays valid meanwhile.
///
/// ``Grant/draining()`` tells the holder of it, and ``LatchInfo/drains`` everybody else.
public struct Drain: Sendable, Hashable {
    /// The origin of a request. It decides what the cluster does when the time is over.
    public enum Kind: String, Sendable, Hashable {
        /// An operator has asked. The latch then passes to the successor at once.
        case handOver
        /// An operator has asked. The holder is then evicted.
        case eviction
        /// A waiter of higher priority has asked. The grant then ends, and the latch passes on
        /// when the holder has left it, or after its TTL. A holder without a priority and without
        /// `preempt` keeps its grant.
        case preemption
        /// A kind that this version does not know.
        case unknown

        init(_ kind: Latchd_V1_DrainKind) {
            self =
                switch kind {
                case .handOver: .handOver
                case .eviction: .eviction
                case .preemption: .preemption
                case .unspecified, .UNRECOGNIZED: .unknown
                }
        }
    }

    /// The origin of the request.
    public let kind: Kind
    /// The participant that is to hold next. Nil if none is named.
    public let successor: String?
    /// The token of the grant that was asked.
    public let fencingToken: UInt64
    /// The slot of that grant.
    public let slot: Int
    /// The time until the cluster ends the grant. It is an estimate: only ``Grant/isValid`` says
    /// whether the holder may work.
    public internal(set) var remaining: Duration

    package init(
        _ kind: Kind, successor: String? = nil, fencingToken: UInt64, slot: Int = 0,
        remaining: Duration
    ) {
        (self.kind, self.successor, self.remaining) = (kind, successor, remaining)
        (self.fencingToken, self.slot) = (fencingToken, slot)
    }

    init(_ state: Latchd_V1_DrainState) {
        self.init(
            Kind(state.kind), successor: state.successor.isEmpty ? nil : state.successor,
            fencingToken: state.fencingToken, slot: Int(state.slot),
            remaining: min(.milliseconds(state.remainingMs), Self.times.upperBound))
    }

    /// Compares texts by their bytes, as the nodes do.
    public static func == (left: Self, right: Self) -> Bool {
        left.isSameRequest(as: right) && left.remaining == right.remaining
    }

    /// Whether `other` is this request, perhaps at another moment.
    func isSameRequest(as other: Self) -> Bool {
        (kind, fencingToken, slot) == (other.kind, other.fencingToken, other.slot)
            && haveSameBytes([successor], [other.successor])
    }

    /// The times that a holder may get.
    package static let times: ClosedRange<Duration> = .milliseconds(1) ... .seconds(86_400)

    /// Returns a holder's time in milliseconds.
    /// - Throws: ``LatchError`` (`invalidArgument`).
    @discardableResult
    package static func checked(_ time: Duration) throws -> UInt64 {
        guard times.contains(time) else {
            throw LatchError(
                .invalidArgument, "the time to drain must be between 1 ms and 24 h, not \(time)")
        }
        return UInt64(milliseconds(time))
    }
}
