package import LatchMachine
package import PeerTransport
package import RaftCore
package import RaftStorage

// The interfaces under a node, with only the functions that it uses. A simulation replaces them
// with virtual ones, and runs the same node as production.

/// Stores the node's persistent state: `RaftStorage`, or a disk in virtual time.
package protocol NodeDisk: AnyObject, Sendable {
    /// Starts to write.
    ///
    /// - Parameters:
    ///   - onPersisted: Called with the newest durable id, on any thread.
    ///   - onFailure: Called at most once. Nothing is acknowledged afterwards.
    func start(
        onPersisted: @escaping @Sendable (PersistID) -> Void,
        onFailure: @escaping @Sendable (StorageFailure) -> Void)
    /// Queues one step, and never waits for the disk. Ids ascend by one.
    func persist(_ persist: Persist)
    /// Does the long part of storing a snapshot before its step, and then calls `done`.
    func prepare(_ image: MachineImage, done: @escaping @Sendable () -> Void)
    /// Writes the queued steps and closes.
    func close()
}

extension NodeDisk {
    /// A disk in virtual time stores a snapshot in one step.
    package func prepare(_ image: MachineImage, done: @escaping @Sendable () -> Void) { done() }
}

extension RaftStorage: NodeDisk {}

/// Carries frames between the members: `PeerTransport`, or links in virtual time.
///
/// Used on the node's loop only. A method never delivers an event before it returns.
package protocol PeerLinks: AnyObject {
    /// Starts to listen and to connect.
    ///
    /// - Throws: The reason why it cannot listen.
    func start() async throws
    /// Closes every connection. No event follows.
    func shutdown() async
    /// Queues a frame until ``flush()``. Returns false if the frame is dropped.
    func send(_ frame: PeerFrame, to server: ServerID) -> Bool
    /// Sends the queued frames.
    func flush()
    /// Whether frames can be sent to `server`.
    func isConnected(_ server: ServerID) -> Bool
    /// The newest level that `server` knows. Nil without a link to it.
    func level(of server: ServerID) -> UInt8?
    /// Makes `peers` the servers to connect to, and locks out those that do not know `level`.
    func connect(to peers: [PeerTransport.Peer], level: UInt8)
    /// Makes `nodes` the nodes to visit, to find out whether they run as another cluster.
    func visit(_ nodes: [PeerTransport.Peer])
    /// This process, and those at the ends of its links.
    var sightings: [ProcessSighting] { get }
}

extension PeerLinks {
    package var sightings: [ProcessSighting] { [] }

    /// Most tests know only one version.
    package func level(of server: ServerID) -> UInt8? {
        isConnected(server) ? ClusterConfiguration.newestLevel : nil
    }
}

extension PeerTransport: PeerLinks {
    package func isConnected(_ server: ServerID) -> Bool { isConnected(server, by: .main) }
}

/// Runs a closure exactly once, outside the node's loop.
package typealias BackgroundRunner = @Sendable (@escaping @Sendable () -> Void) -> Void

/// `snapshots` runs the work on snapshots and backups, and `background` all other work.
package typealias Runners = (background: BackgroundRunner, snapshots: BackgroundRunner)

/// Observes the turns of one node, on its loop. Only simulations use it.
package protocol TurnObserver: AnyObject {
    /// Called when the turn has stepped all input. `effects` is executed next.
    func willExecute(_ effects: borrowing Effects, of node: LatchNode)
    /// Called at the end of a turn: the effects are executed, and the frames are flushed.
    func didTurn(_ node: LatchNode)
}

// Only simulations use these.
extension LatchNode {
    /// Whether commands of the node itself take room among the calls.
    package var hasOwnCommands: Bool { requests.calls.hasOwnCommands }

    /// Whether log time waits for the commit of a drain.
    package var holdsLogTime: Bool { duties.clock.isHeld }

    /// Whether the node counts no bytes for any call.
    package var countsNoBytes: Bool {
        inbox.room.isEmpty && requests.calls.bytesInFlight + requests.calls.urgentBytes == 0
    }

    /// Drops all calls without an answer, as the end of the process would. Some refer to the node.
    package func forgetCalls() { (requests.calls, outbox) = (CallTable(firstNumber: 0), Outbox()) }
}

/// Observes the terms of latches, on the node's loop, for metrics.
package protocol TermObserver: AnyObject, Sendable {
    /// Called when this node has applied the entry that began or ended a term.
    func termChanged(_ change: consuming TermChange)
    /// Called when this node has applied the entry that deleted a latch.
    func latchDeleted(_ deleted: DeletedLatch)
}
