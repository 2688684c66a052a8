import LatchMachine
import LatchNode

// The properties of a request, and its form for a node.

extension SimulatedClient.Request {
    /// Whether a second application has no further effect.
    var isRepeatable: Bool {
        switch self {
        case .command(let command, _, _): command.mayBeAppliedTwice
        case .renew, .read, .localView, .watch, .renewKeys, .watchKeys, .localKeys, .keyProgress:
            true
        }
    }

    /// Whether each attempt has its own effect, so that the answered effect happened after that
    /// attempt was sent. A call with a request id may get the answer of an earlier attempt instead.
    var isAnsweredByAttempt: Bool {
        switch self {
        case .command(.openSession, _, _), .renew, .read, .localView, .watch, .renewKeys,
            .watchKeys,
            .localKeys, .keyProgress:
            true
        case .command: false
        }
    }

    /// Whether the client may send others before the answer. The opening and the end of a session
    /// stand alone.
    var allowsOthers: Bool {
        switch self {
        case .command(let command, _, _): command.request != nil
        case .renew, .read, .localView, .watch, .renewKeys, .watchKeys, .localKeys, .keyProgress:
            true
        }
    }

    /// The command that the request may put into the log.
    var command: Command? {
        switch self {
        case .command(let command, _, _): command
        case .renew(let renewal): .renew([renewal])
        case .renewKeys(let id): .keyed(.renew(id))
        case .read, .localView, .watch, .watchKeys, .localKeys, .keyProgress: nil
        }
    }

    /// The number of calls that a node may make of the request. A keep-alive of etcd's API that
    /// finds its lease gone asks again by the id.
    var rounds: UInt64 { if case .renewKeys = self { 2 } else { 1 } }

    /// The latch to show with the answer.
    var shownLatch: PrimitiveName? {
        if case .command(_, _, .latch(let name)) = self { name } else { nil }
    }

    func forNode(
        _ sink: AnswerSink, of process: SimulatedProcess, in simulation: Simulation
    ) -> NodeRequest {
        switch self {
        case .watch(let lease, let onReport):
            let watch = WatchSink(simulation, process, lease, answer: sink, onReport: onReport)
            return .read(.lease(lease, watch), watch)
        case .renewKeys(let id): return .keyed(.renew(id, sink))
        case .watchKeys(let interest, let onEvents):
            let watch = KeySink(simulation, process, interest, answer: sink, onEvents: onEvents)
            return interest.start == 0 ? .read(.watch(watch), watch) : .keyed(.watch(watch))
        case .keyProgress: return .keyed(.progress(sink))
        case .localKeys(let query): return .keyed(.readLocally(query, sink))
        case .command(let command, _, .changes(let interest, let onPlace)):
            return .join(
                command, JoinSink(simulation, process, interest, answer: sink, onPlace: onPlace))
        case .command(let command, let slot, _): return .command(command, slot: slot, sink)
        case .renew(let renewal): return .renew(renewal, sink)
        case .read(let query): return .read(query, sink)
        case .localView(let name):
            return .localView(name, simulation.localReply(to: sink, from: process))
        }
    }
}
