import LatchMachine
import LatchNode
import NIOCore
import PeerTransport
import RaftCore
import RaftStorage

/// One server of the cluster: its disk, and its processes, one after the other.
///
/// `@unchecked Sendable`: only one thread uses a simulation and everything in it.
final class SimulatedProcess: @unchecked Sendable {
    let position: Int
    let id: ServerID
    /// The random number of the data directory.
    let diskID: UInt64
    /// The newest level that the installed version of latchd knows.
    var level = ClusterConfiguration.newestLevel
    /// Where the others can reach it.
    var address: String
    /// The addresses of the others in the configuration file, as they were when it was written.
    var file: [ServerID: String] = [:]
    var disk = SimulatedDisk()
    /// Whether the server can come back. Its disk may be lost, or it was removed.
    var isGone = false
    var goneSince: UInt64 = .max
    /// Whether another disk had this id before.
    var isImpostor = false

    /// Grows with each start, to recognize events for an earlier process.
    private(set) var life = 0
    /// Nil while no process runs.
    private(set) var node: LatchNode?
    /// The thread of the node.
    private(set) var loop: VirtualLoop?
    /// The thread of the client connections, which sends the replies.
    private(set) var edge: VirtualLoop?
    /// The observations of the current process.
    private(set) var record = NodeRecord()
    var echoes = Echoes()
    /// Whether its state was changed on purpose.
    var hasDiverged = false
    var links: SimulatedLinks?
    var store: SimulatedStore?

    var isStopped = false
    var isRetiring = false
    /// Succeeds when the node has handed over its leadership.
    var retirement: EventLoopPromise<Void>?
    /// Whether the node has stopped itself. It must not send anything any more.
    var isHalted = false
    var isSlow = false
    /// Whether its disk stands still.
    var isStalled: Bool = false
    /// The time that a ``Trial`` adds to each of its syncs, and to each frame that it sends.
    var lag: (disk: UInt64, link: UInt64) = (0, 0)
    /// The limit of the current process.
    var maximumPendingCalls = 0
    /// The fault that will happen at a later disk operation. Nil for none.
    var diskFault: DiskFault?
    var startedAt: UInt64 = 0
    /// The time at which the process went on after its last pause.
    var resumedAt: UInt64?
    /// The frames that came since the last turn.
    var framesOfTurn = 0
    /// The last life in which this process led.
    var ledInLife = 0
    var lastPersistID = PersistID(0)
    /// The last index whose commit was checked.
    var seenCommitted = LogIndex.zero
    /// Whether a batch of frames was delivered and its end has not arrived yet.
    var isBatchOpen = false
    var turns = 0
    /// The time of the last Raft message from each server, by position. 0 for never.
    var heard: [UInt64] = []
    /// The time of the last frame from any server, or of the start.
    var heardAt: UInt64 = 0
    /// The sinks of this process's event streams.
    var sinks: [AnswerSink] = []
    /// The indexes of the snapshots that may replace the state machine, oldest first.
    var restoring: [UInt64] = []
    /// The index of the newest snapshot that this process installed. 0 for none.
    var restoredAt: UInt64 = 0
    /// The number of times that the process was stopped.
    private(set) var stops = 0
    /// The time at which the process last began to lead, or continued after a stop. Messages that
    /// waited in its sockets count as heard then.
    var ledSince: UInt64 = 0
    /// The time at which the process last became leader.
    var electedAt: UInt64 = 0
    /// The last term in which this process led.
    var ledTerm = Term.zero
    var readRounds = ReadRounds()
    /// The newest ReadIndex round that a leader's message brought to this process, by term.
    var heardRounds: [Term: UInt64] = [:]
    var handedCalls = HandedCalls()
    /// The members in force after the last turn. A turn may use them and then change them.
    var configuration: ClusterConfiguration?

    struct DiskFault {
        /// Whether the operation fails. Otherwise the process dies just before or after it.
        let isFailure: Bool
        /// The number of operations before the fault.
        var operationsLeft: Int
    }

    /// - Parameter capacity: The largest number of servers in this run.
    init(position: Int, id: ServerID, diskID: UInt64, capacity: Int) {
        heard = Array(repeating: 0, count: capacity)
        self.position = position
        self.id = id
        self.diskID = diskID
        address = "\(id)"
    }

    var isAlive: Bool { node != nil && !isHalted }
    var isRunning: Bool { isAlive && !isStopped && !record.isShutDown }
    /// The milliseconds on the clock of the process.
    var clock: UInt64 { (loop?.now.uptimeNanoseconds ?? 0) / 1_000_000 }

    func begin(_ node: LatchNode, loop: VirtualLoop, edge: VirtualLoop, at now: UInt64) {
        self.node = node
        self.loop = loop
        self.edge = edge
        startedAt = now
        heardAt = now
        record = NodeRecord(applied: node.machine.lastApplied)
        (record.turnedAt, record.stops, record.timers.reset) = (clock, stops, (clock, clock))
    }

    func nextLife() {
        life += 1
        isStopped = false
        isRetiring = false
        isHalted = false
        isBatchOpen = false
        diskFault = nil
        lastPersistID = PersistID(0)
        for position in heard.indices { heard[position] = 0 }
        readRounds = ReadRounds()
        heardRounds = [:]
        handedCalls = HandedCalls()
        sinks = []
        restoring = []
        restoredAt = 0
        configuration = nil
    }

    /// Ends the process like `kill -9`. None of its tasks runs again.
    func die() {
        let retirement = self.retirement
        self.retirement = nil
        defer { retirement?.succeed() }
        record.keySinks = []
        loop?.kill()
        edge?.kill()
        store?.kill()
        record.wishes = []
        node?.forgetCalls()
        node = nil
        loop = nil
        edge = nil
        links = nil
        store = nil
        isStopped = false
        isHalted = false
    }

    func stop() {
        isStopped = true
        stops += 1
        loop?.stop()
        edge?.stop()
    }

    func resume() {
        guard isStopped else { return }
        isStopped = false
        loop?.resume()
        edge?.resume()
    }
}
