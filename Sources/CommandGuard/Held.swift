import LatchClient
import Synchronization

/// The hold of the current attempt. Several tasks share it.
final class Held: Sendable {
    private let hold = Mutex<LatchHold?>(nil)

    var current: LatchHold? { hold.withLock { $0 } }

    func set(_ new: LatchHold) { hold.withLock { $0 = new } }

    /// Returns the hold and forgets it.
    func take() -> LatchHold? {
        hold.withLock { hold in
            defer { hold = nil }
            return hold
        }
    }
}

extension RunGrant {
    init(_ grant: Grant) {
        self.init(
            fencingToken: grant.fencingToken, term: grant.term,
            deadline: BootTime(noLaterThan: grant.deadline), slot: grant.slot)
    }
}

extension LatchError {
    /// Whether the same request may succeed later.
    var isWorthAnotherAttempt: Bool {
        switch code {
        case .unreachable, .noLeader, .overloaded, .outcomeUnknown, .sessionLost:
            true
        case .invalidArgument, .notFound, .denied, .refused, .grantLost, .tokenMoved,
            .waitedTooLong, .shutDown:
            false
        case .mixedClusters: isPassing
        }
    }
}
