import Foundation
import LatchMachine
import LatchNode
import Logging
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import RaftStorage
import Sockets

/// Measures the time that the gate of a node needs for one call.
///
/// Each team has two rules and some sessions. Each call comes from another team than the one
/// before, and only the team's last rule allows it.
@main
struct GateBench {
    private struct Client {
        let caller: Caller
        let latch: PrimitiveName
        let session: SessionID
    }

    private let world = World()
    private let node: LatchNode
    private var clients: [Client] = []

    static func main() throws {
        print("the gate, ns a call (median of 101 rounds; the goal is 100)")
        for (teams, sessions) in [(10, 1_000), (500, 10_000)] {
            let bench = try GateBench(teams: teams, sessions: sessions)
            let sink = bench.world
            let read = bench.measure { .read(.view($0.latch), sink) }
            let renew = bench.measure { client in
                let renewal = Renewal(
                    primitive: client.latch, session: client.session, acknowledgedRequestID: 0,
                    streams: [])
                return .renew(renewal, sink)
            }
            let open = bench.measure {
                .command(.openSession($0.latch, timeoutMilliseconds: 0), sink)
            }
            let join = bench.measure {
                .command(.join($0.latch, $0.session, requestID: 0, participant: "p"), sink)
            }
            print(
                "  \(2 * teams) rules, \(sessions) sessions: read \(read), keep-alive \(renew), "
                    + "open \(open), command of a session \(join)")
        }
    }

    private init(teams: Int, sessions: Int) throws {
        let id = ServerID(1)
        node = try LatchNode(
            settings: NodeSettings(server: id, members: [Member(id: id)]), disk: world,
            recovered: PersistentState(), loop: world.loop, seed: 1,
            logger: Logger(label: "bench") { _ in SwiftLogNoOpLogHandler() },
            runInBackground: { $0() }, onHalt: { fatalError("\($0)") },
            links: { [world] _ in world })
        node.startOnLoop()
        world.time.advanceTime(by: .seconds(1))
        let rules = (0..<teams).flatMap { team in
            ["jobs", "services"].map {
                AccessRule(
                    identity: "team-\(team)", right: .hold, namespace: "default",
                    latch: "team-\(team)/\($0)/*")
            }
        }
        _ = apply(.changeRules(of: 0, adding: rules, removing: []), as: .unchecked)
        for number in 0..<sessions {
            let team = "team-\(number % teams)"
            let latch = PrimitiveName(namespace: "default", name: "\(team)/services/\(number)")
            guard let caller = PeerIdentity(cluster: "bench", .client(team)).map(Caller.known),
                case .answer(.sessionOpened(let session), _)? = apply(
                    .openSession(latch, timeoutMilliseconds: 60_000), as: caller)
            else { fatalError("\(team) cannot open a session") }
            clients.append(Client(caller: caller, latch: latch, session: session))
        }
    }

    private func apply(_ command: Command, as caller: Caller) -> NodeResult? {
        node.submit(.command(command, world), from: caller)
        world.time.advanceTime(by: .milliseconds(1))
        return world.result.take()
    }

    /// Returns the nanoseconds that a call with a certificate takes longer than one without.
    private func measure(_ request: (Client) -> NodeRequest) -> Int {
        let repeats = 20_000 / clients.count
        func time(_ calls: [Submission]) -> Duration {
            ContinuousClock().measure {
                for _ in 0..<repeats {
                    for call in calls {
                        if case .refuse(let denial) = node.judge(call) { fatalError("\(denial)") }
                    }
                }
            }
        }
        let checked = clients.map { Submission(request: request($0), caller: $0.caller) }
        let unchecked = clients.map { Submission(request: request($0), caller: .unchecked) }
        let rounds = (0..<101).map { _ in time(checked) - time(unchecked) }
        return Int(rounds.sorted()[50] / (repeats * clients.count) / .nanoseconds(1))
    }
}

/// The surroundings of a single node: a disk that needs no time, no peers, and one caller.
private final class World: NodeDisk, PeerLinks, ReplySink, @unchecked Sendable {
    let time = EmbeddedEventLoop()
    var result: NodeResult?
    private var onPersisted: (PersistID) -> Void = { _ in }

    var loop: any EventLoop { time }
    func complete(_ result: NodeResult) { self.result = result }

    func start(
        onPersisted: @escaping @Sendable (PersistID) -> Void,
        onFailure: @escaping @Sendable (StorageFailure) -> Void
    ) { self.onPersisted = onPersisted }
    func persist(_ persist: Persist) { onPersisted(persist.id) }
    func close() {}

    func start() async throws {}
    func shutdown() async {}
    func send(_ frame: PeerFrame, to server: ServerID) -> Bool { false }
    func flush() {}
    func isConnected(_ server: ServerID) -> Bool { false }
}
