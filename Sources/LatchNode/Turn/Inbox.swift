import DequeModule
import LatchMachine
import NIOConcurrencyHelpers
import NIOCore
import RaftCore
import RaftStorage
package import Sockets

/// One request with its caller.
package struct Submission: Sendable {
    let request: NodeRequest
    let caller: Caller
    /// The searches for which it has waited at the gate.
    var searched: [SearchedLease] = []

    package init(request: NodeRequest, caller: Caller) {
        self.request = request
        self.caller = caller
    }
}

/// Messages from other threads to the node: requests of clients, and completions of the disk and of
/// background work.
///
/// Its size is limited, and a request that finds it full is refused at once. Completions are always
/// accepted, because the node itself limits their number. Keep-alives have room of their own, and
/// pass all other requests.
final class Inbox: Sendable {
    struct Contents {
        var requests: Deque<Submission> = []
        /// More requests wait, so the node must come back by itself.
        var isPartial = false
        /// The newest write that is durable, and when it became so on the node's clock.
        var persisted: (id: PersistID, at: NIODeadline)?
        var snapshot: MachineImage?
        /// One result for each snapshot that the leader sent.
        var restored: [RestoredMachine] = []
        var applied: [AppliedEntry] = []
        var storageFailure: StorageFailure?
    }

    fileprivate struct State {
        var contents = Contents()
        var renewals: Deque<Submission> = []
        var capacity: Int
        var isAwake = false
        /// The node collects keep-alives for a common entry, and looks again soon by itself.
        var isCollecting = false
        /// Whether the node has something to do as soon as its last write is durable.
        var awaitsDisk = true
        var isClosed = false
    }

    /// On Linux, a `Mutex` passes straight to its waiter, even if that has no processor. On a busy
    /// machine, the node and the clients' loop would then wait for each other at each call.
    private let state: NIOLockedValueBox<State>

    let room: RequestRoom

    init(capacity: Int, thresholds: Thresholds = Thresholds()) {
        room = RequestRoom(thresholds)
        state = NIOLockedValueBox(State(capacity: capacity))
    }

    /// Whether input waits for a turn that is on its way.
    var isAwake: Bool { state.withLockedValue { $0.isAwake } }

    func resize(to capacity: Int) {
        state.withLockedValue { $0.capacity = capacity }
    }

    enum Admission: Equatable {
        /// Accepted. The caller must wake the node.
        case wake
        /// Accepted. The node already knows that there is work.
        case taken
        case full(capacity: Int)
        case closed
    }

    func offer(_ submission: Submission) -> Admission {
        state.withLockedValue { state in
            if state.isClosed { return .closed }
            if submission.request.isRenewal {
                guard state.renewals.count < state.capacity else {
                    return .full(capacity: state.capacity)
                }
                state.renewals.append(submission)
                return state.isCollecting ? .taken : state.wake()
            }
            // A request that frees something is always accepted. There is at most one for each
            // watcher.
            if state.contents.requests.count >= state.capacity, !submission.request.frees {
                return .full(capacity: state.capacity)
            }
            state.contents.requests.append(submission)
            return state.wake()
        }
    }

    /// Adds a completion. Returns whether the caller must wake the node.
    func complete(_ change: (inout Contents) -> Void) -> Bool {
        state.withLockedValue { state in
            change(&state.contents)
            return state.wake() == .wake
        }
    }

    /// Notes that a write is durable. Returns whether the caller must wake the node.
    func persisted(_ id: PersistID, at now: NIODeadline) -> Bool {
        state.withLockedValue { state in
            state.contents.persisted = (id, now)
            return state.awaitsDisk && state.wake() == .wake
        }
    }

    /// Notes whether durable writes wake the node. Otherwise its next turn sees them: most writes
    /// of a leader are durable long before the first follower answers, and that answer begins a
    /// turn anyway. Returns whether the node must wake itself, because the write ended just before.
    func awaitDisk(_ isAwaited: Bool) -> Bool {
        state.withLockedValue { state in
            state.awaitsDisk = isAwaited
            return isAwaited && state.contents.persisted != nil && state.wake() == .wake
        }
    }

    /// Stops keep-alives from waking the node until the next drain, which must come soon by itself.
    /// Thousands of wake-ups a second would cost more than all other work.
    func collectRenewals() {
        state.withLockedValue { $0.isCollecting = true }
    }

    /// Takes everything, but at most `limit` keep-alives and `others` other requests. If none
    /// remain, the next offer wakes the node again. A node that takes no others must come back
    /// for them by itself.
    func drain(limit: Int = .max, others: Int = .max) -> Contents {
        state.withLockedValue { state in
            state.isCollecting = false
            var contents = Contents()
            swap(&contents, &state.contents)
            if contents.requests.count > others {
                swap(&state.contents.requests, &contents.requests)
                contents.requests = Deque(state.contents.requests.prefix(others))
                state.contents.requests.removeFirst(others)
            }
            if !state.renewals.isEmpty {
                contents.requests.prepend(contentsOf: state.renewals.prefix(limit))
                state.renewals.removeFirst(min(limit, state.renewals.count))
            }
            contents.isPartial =
                others > 0 && !state.contents.requests.isEmpty || !state.renewals.isEmpty
            state.isAwake = contents.isPartial
            return contents
        }
    }

    /// Takes back drained requests for which the turn had no time. The node must come back by
    /// itself.
    func putBack(_ rest: some BidirectionalCollection<Submission>) {
        state.withLockedValue { state in
            for submission in rest.reversed() {
                if submission.request.isRenewal {
                    state.renewals.prepend(submission)
                } else {
                    state.contents.requests.prepend(submission)
                }
            }
            state.isAwake = true
        }
    }

    func close() {
        state.withLockedValue { $0.isClosed = true }
    }
}

extension Inbox.State {
    fileprivate mutating func wake() -> Inbox.Admission {
        if isAwake { return .taken }
        isAwake = true
        return .wake
    }
}

extension NodeRequest {
    var isRenewal: Bool {
        if case .keyed(.renew) = self { return true }
        if case .renew = self { return true }
        if case .command(.keyed(.renew), _, _) = self { return true }
        return false
    }

    fileprivate var frees: Bool {
        if case .cancel = self { true } else { false }
    }
}
