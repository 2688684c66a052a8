import LatchMachine
import LatchNode
import RaftCore

// Commands to leave, hand over and publish, and the commands of operators.

extension SimulatedClient {
    /// Returns one of these commands. Its token and participant are often right.
    func move(_ session: SessionID) -> Command {
        let token = generator { $0.happens(permille: 100) } ? 1 : lastState.fencingToken
        let waiting = lastState.participants.dropFirst()
        let names = Array(waiting.isEmpty ? lastState.participants[...] : waiting)
        let other = names.isEmpty ? "shared" : generator { $0.pick(names) }
        let isUnsequenced = generator {
            $0.happens(permille: simulation.options.clients.unsequencedPermille)
        }
        let wish = generator { $0.below(8) }
        switch wish {
        case 0, 1:
            let own = generator { $0.happens(permille: 100) } ? "shared" : "p\(number)-\(session)"
            return .leave(
                name, session, requestID: isUnsequenced ? 0 : takeRequestID(), participant: own)
        case 2, 3:
            return .handOver(
                name, session, requestID: isUnsequenced ? 0 : takeRequestID(),
                fencingToken: token, to: other)
        case 4:
            return .handOverByOperator(name, fencingToken: token, to: other)
        case 5:
            let isHolder = generator { $0.happens(permille: 500) }
            return .evict(
                name, participant: isHolder ? lastState.holder ?? other : other,
                session: generator { $0.happens(permille: 200) } ? session : 0,
                fencingToken: generator { $0.happens(permille: 500) } ? token : 0)
        default:  // default: open set (a draw)
            return .publish(
                name, session, requestID: isUnsequenced ? 0 : takeRequestID(),
                fencingToken: token, value: "v\(nextRequestID)")
        }
    }

    /// The request for a command, with the sight that `latchd.v1` gives.
    func seeing(_ command: Command) -> Request {
        guard seesLatches else { return .command(command) }
        switch command {
        case .sequenced(_, let session, _, .join(let participant)):
            let key = ParticipantKey(session: session)
            let interest = Interest(name, key, participant: participant.text)
            return .command(command.briefly, showing: .changes(interest))
        case .sequenced(_, _, _, .leave), .sequenced(_, _, _, .handOver), .handOverByOperator,
            .evict:
            return .command(command.briefly, showing: .latch(name))
        case .leaderElected, .restore, .openSession, .renew, .closeSession, .delete, .sequenced,
            .closeGap, .expire, .changeRules, .brief, .grantLease, .acquire, .release,
            .withdraw, .keyed, .sweep, .drain, .job:
            return .command(command.briefly)
        }
    }

    private func generator<Drawn>(_ draw: (inout SeededGenerator) -> Drawn) -> Drawn {
        draw(&simulation.generator)
    }
}
