package import LatchMachine
import LatchNode
package import MachineModel
package import RaftCore

/// The conditions of one seed's run. Each seed turns some faults on and others off, so that faults
/// that would hide each other also occur alone ("swarm testing").
package struct SwarmOptions: Sendable {
    package struct Network: Sendable {
        /// Whether links behave like TCP connections: ordered, and complete or broken. Otherwise
        /// each Raft message travels on its own, as in the paper.
        package var isStream = false
        package var lossPermille: UInt64 = 0
        package var duplicationPermille: UInt64 = 0
        package var delayMilliseconds: ClosedRange<UInt64> = 1...3
        /// The delay of very late messages. Whole elections may happen in the meantime.
        package var straggleDelayMilliseconds: ClosedRange<UInt64> = 0...0
        package var stragglePermille: UInt64 = 0
        /// The additional delay of refusals and read indexes. The leader may change between the
        /// question and its answer.
        package var answerDelayMilliseconds: ClosedRange<UInt64> = 0...0
        /// Whether a link keeps the order although it is no stream.
        package var isOrdered = true
        /// The number of frames that a stream keeps for a peer that does not read.
        package var bufferedFrames = 400
        /// Whether old messages arrive again after a restart or an election.
        package var hasEchoes = false
    }

    /// The relative frequency of each fault. 0 means never.
    package struct Nemesis: Sendable {
        package var crash = 0
        package var crashAll = 0
        package var crashAtDisk = 0
        package var failDisk = 0
        package var pause = 0
        package var partition = 0
        package var flap = 0
        package var slowDisk = 0
        package var falseEvidence = 0
        package var retire = 0
        package var isolate = 0
        package var strand = 0
        package var hold = 0
        package var unsettle = 0
        /// Whether the disks of a majority stand still now and then, and that of the leader.
        var hasStalls: Bool = false
        var hasHangs: Bool = false
        /// The share of new leaders that get a fault soon after their election.
        package var ambushPermille: UInt64 = 0
        package var pauseBetweenMilliseconds: ClosedRange<UInt64> = 100...600
    }

    package struct Clients: Sendable {
        package var count = 3
        package var pauseMilliseconds: ClosedRange<UInt64> = 5...60
        package var retryMilliseconds: ClosedRange<UInt64> = 50...400
        package var sessionTimeoutMilliseconds: ClosedRange<UInt64> = 200...2_000
        package var lostReplyPermille: UInt64 = 50
        package var reconnectPermille: UInt64 = 50
        package var latchNames = 2
        /// How often clients close, delete or fall silent. With a low value, streams last long and
        /// fall behind when their node does.
        package var leavePermille: UInt64 = 1_000
        /// The share of joins without a request id (AQ4).
        package var unsequencedPermille: UInt64 = 100
        /// The share of clients that open a stream directly after their session.
        package var watchPermille: UInt64 = 0
        /// The share of commands to leave, hand over, publish, or evict as an operator.
        package var movePermille: UInt64 = 0
        /// The number of observed latches.
        package var observers = 0
        /// Whether observers stay long with one node, and sometimes wait for a future index.
        package var areObserversPatient = false
        /// The share of ticks in which a client sends an additional read.
        package var readPermille: UInt64 = 150
        /// The largest number of calls that wait for an answer at once.
        package var callsAtOnce = 1
        /// The share of clients that behave like stock Atomix clients.
        package var stockPermille: UInt64 = 0
        /// The share of the other clients that see latches as clients of `latchd.v1` do: with the
        /// answers to commands, after a join, and in stale reads.
        package var sightPermille: UInt64 = 0
        /// The share of clients that stay with a server that is cut off.
        package var stickyPermille: UInt64 = 400
        /// The number of names in the clients' certificates. 0: there are no certificates.
        package var identities = 0
        /// The number of further clients, which use leases.
        package var leases = 0
        /// The number of slots that they mostly ask for on the last latch. 0: that latch is
        /// ordinary too.
        package var slots = 0
        /// The longest minimum interval that they ask for there.
        package var intervalMilliseconds: UInt64 = 0
        /// The number of further clients, which use etcd's API.
        package var keyClients = 0
        /// Whether these open crowds of watches, and the administrator takes only their rights.
        package var hasCrowdedWatches = false
        /// Whether the administrator takes only rights that an acquisition relies on.
        var losesUsedRights: Bool = false
        /// The modes that the clients with leases use.
        package var themes: [Theme] = []
        /// Whether an operator sets expectations and pauses.
        package var hasJobs = false
    }

    /// The wishes of people about the members.
    package struct Members: Sendable {
        /// The number of servers that may join.
        package var joinLimit = 0
        package var pauseMilliseconds: ClosedRange<UInt64> = 50...400
        // The relative frequency of each wish.
        package var join = 0
        package var loseDisk = 0
        package var remove = 0
        package var resize = 0
        package var move = 0
        package var mistake = 0
        package var upgrade = 0
        /// The level of the older version in a run with upgrades. The newer one knows one more.
        package var olderLevel = ClusterConfiguration.newestLevel
        /// The level that all servers know in a run without upgrades.
        package var knownLevel = ClusterConfiguration.newestLevel

        package var isOn: Bool { joinLimit > 0 }
    }

    package var serverCount = 3
    package var members = Members()
    package var settings = RaftSettings()
    package var limits = Limits()
    package var network = Network()
    package var nemesis = Nemesis()
    package var clients = Clients()
    package var diskMilliseconds: ClosedRange<UInt64> = 0...2
    package var turnDelayMilliseconds: ClosedRange<UInt64> = 0...1
    var backgroundMilliseconds: ClosedRange<UInt64> = 0...30
    package var snapshotEveryEntries: UInt64 = 20
    var snapshotEveryBytes: Int = 20 << 20
    package var digestEveryEntries: UInt64 = 8
    package var graceMilliseconds: UInt64 = 100
    package var requestTimeoutMilliseconds: UInt64 = 1_000
    package var gapTimeoutMilliseconds: UInt64 = 100
    package var renewalDelayMilliseconds: ClosedRange<UInt64> = 5...500
    /// The number of committed entries that a node applies in one turn.
    package var maximumEntriesPerTurn = 4_096
    package var maximumPendingCalls = 1_000
    package var maximumSubscribers = 1_000
    package var maximumContenders = 1_000
    package var maximumRenewalsPerSecond = 30_000
    var thresholds: Thresholds = Thresholds()
    var longestQueueMilliseconds: UInt64 = 500
    var maximumKeyWatches: Int = 100_000
    var maximumWaitingKeyEffort: Int = 5_000_000
    /// Whether calls aim at rare moments: at a node that has just joined, and at a right that has
    /// just gone.
    package var hasAmbushes: Bool = false
    /// Whether a node has so little room for events that its watches of keys fall behind.
    package var hasSlowWatches = false
    /// One for each latch. So a node that keeps an old observer refuses the next one.
    static let maximumObservers = 3
    /// Whether clocks run up to 5 % fast or slow.
    package var areClocksDrifting = false
    package var trueEvidencePermille: UInt64 = 800
    package var faultMilliseconds: UInt64 = 2_000
    /// Whether all nodes start from an old backup.
    package var hasBackup = false
    /// Whether one node starts without data when the others are at rest.
    package var hasLatecomer = false
    /// The lasting fault that takes the place of all others.
    package internal(set) var trial: Trial?

    package init() {}

    /// Draws the conditions of a seed. `generator` must be unused.
    package init(drawnFrom generator: inout SeededGenerator) {
        serverCount = generator.pick([1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5, 7])
        drawSettings(&generator)
        drawNetwork(&generator)
        drawNemesis(&generator)
        drawClients(&generator)
        diskMilliseconds = generator.pick([0...0, 0...2, 1...10, 5...60])
        turnDelayMilliseconds = generator.pick([0...0, 0...1, 0...5])
        trueEvidencePermille = generator.pick([0, 800, 1_000])
        areClocksDrifting = generator.happens(permille: 500)
        // Larger clusters send more messages in the same time.
        faultMilliseconds = generator.draw(from: 600...2_400) / UInt64(1 + serverCount / 5)
        snapshotEveryEntries = generator.pick([4, 8, 16, 40, 150])
        digestEveryEntries = generator.pick([1, 7, 64])
        graceMilliseconds = generator.pick([0, 100, 1_000])
        requestTimeoutMilliseconds = generator.pick([150, 400, 1_500])
        gapTimeoutMilliseconds = generator.pick([30, 100, 400])
        renewalDelayMilliseconds = generator.pick([0...0, 5...500, 30...30])
        maximumPendingCalls = generator.pick([2, 1_000, 1_000, 1_000])
        maximumSubscribers = generator.pick([1, 1_000, 1_000, 1_000])
        limits.eventsPerLatch = generator.pick([2, 8, 128])
        limits.answersPerSession = generator.pick([2, 8, 64])
        limits.earlyCommandsPerSession = generator.pick([1, 4, 64])
        limits.participantsPerLatch = generator.pick([2, 1_024])
        limits.sessionsPerExpiry = generator.pick([1, 1_024])
        maximumEntriesPerTurn = generator.pick([1, 3, 4_096, 4_096])
        let isLong = generator.happens(permille: 10)
        if isLong {
            // Only a long run fills the ledger.
            faultMilliseconds *= 8
            crowdOneLatch()
        }
        // Draw from a copy, so that the later draws of a seed do not change.
        var own = generator
        limits.forgetAfterMilliseconds = own.pick([
            0, 50, Self.longestForgetting, limits.forgetAfterMilliseconds,
            limits.forgetAfterMilliseconds, limits.forgetAfterMilliseconds,
        ])
        if own.happens(permille: 100) { limits.primitives = 2 }
        nemesis.unsettle = own.pick([0, 0, 0, 1])
        hasBackup = own.happens(permille: 60)
        hasLatecomer = serverCount > 2 && own.happens(permille: 100)
        clients.stockPermille = own.pick([0, 0, 300, 1_000])
        if !isLong { clients.callsAtOnce = own.pick([1, 1, 2, 5]) }
        clients.sightPermille = own.pick([0, 500, 1_000])
        // Members change in half of all seeds.
        if !isLong, !hasLatecomer, own.happens(permille: 550) { drawMembers(&own) }
        clients.identities = own.pick([0, 0, 1, 2])
        if members.isOn, own.happens(permille: 400) { drawUpgrades(&own) }
        clients.areObserversPatient = own.happens(permille: 200)
        if !isLong, own.happens(permille: 80) {
            crowdOneLatch()
            // The calls of one session then overtake each other.
            clients.callsAtOnce = own.pick([1, 3, 5])
        }
        if members.olderLevel == 1 || own.happens(permille: 450) { drawLeases(&own) }
        network.hasEchoes = !network.isStream && own.happens(permille: 600)
        maximumContenders = own.pick([2, 1_000, 1_000, 1_000, 1_000])
        maximumRenewalsPerSecond = own.pick([10, 30_000, 30_000, 30_000, 30_000])
        if clients.leases > 0, own.happens(permille: 500) {
            clients.slots = own.pick([1, 2, 2, 3])
            clients.intervalMilliseconds = own.pick(
                clients.slots == 1 ? [40, 150, 600] : [0, 0, 40])
        } else if clients.leases > 0, own.happens(permille: 400) {
            (clients.leases, clients.keyClients) = (1, own.pick([2, 3]))
            limits.keyEvents = own.pick([3, limits.keyEvents])
            hasSlowWatches = own.happens(permille: 400)
            clients.hasCrowdedWatches = hasSlowWatches && own.happens(permille: 200)
        }
    }

    /// Whether calls may wait in the inbox for several turns.
    var hasSmallTurns: Bool {
        thresholds.callsPerTurn < 100 || thresholds.deliveriesUnderWay < 100 && leastWindow < 100
    }

    /// Whether a few entries that wait to be applied are enough to hold a leader's proposals back.
    var hasSmallBacklog: Bool { thresholds.unappliedBytes < Thresholds().unappliedBytes }

    /// Whether a few requests may use up the bytes that a node has for them.
    var hasSmallRoom: Bool { thresholds.pendingBytes < 1 << 20 }

    /// The least number of calls in flight that may hold others back.
    var leastWindow: Int { thresholds.bytesInFlight < 1 << 20 ? 1 : thresholds.callsInFlight }

    /// The wait after which a node may say that its disk is stuck.
    var stuckMilliseconds: UInt64 {
        max(thresholds.stuckMilliseconds, settings.electionTimeoutMilliseconds.upperBound)
    }

    /// Whether the servers tell each other their disks, as real ones do. A cluster whose servers do
    /// not stays at level 1.
    var hasIntroductions: Bool { members.isOn || clients.leases > 0 }

    /// Whether a leader may refuse commands because too many are not committed.
    var hasSmallLog: Bool { settings.maximumUncommittedBytes < 1 << 20 }

    /// The largest number of servers in a run.
    package var capacity: Int { serverCount + members.joinLimit }

    private mutating func drawMembers(_ generator: inout SeededGenerator) {
        members.joinLimit = generator.pick([2, 4, 8])
        members.pauseMilliseconds = generator.pick([5...60, 50...300, 200...900])
        members.join = generator.pick([1, 2])
        members.loseDisk = generator.pick([0, 1, 3])
        members.remove = generator.pick([0, 1, 2])
        members.resize = generator.pick([0, 1])
        members.move = generator.pick([0, 1])
        members.mistake = generator.pick([0, 0, 1])
        settings.silenceBeforeSuccessionMilliseconds =
            settings.electionTimeoutMilliseconds.upperBound * generator.pick([2, 4])
        faultMilliseconds += generator.draw(from: 0...2_000)
    }

    private mutating func drawUpgrades(_ generator: inout SeededGenerator) {
        members.upgrade = generator.pick([2, 6])
        // Only on a connection, a server knows the version of the other one.
        network.isStream = true
        nemesis.hold = 0
        if generator.happens(permille: 650) { members.olderLevel = 1 }
    }

    private mutating func drawLeases(_ generator: inout SeededGenerator) {
        clients.leases = generator.pick([1, 2, 2, 3])
        limits.acquisitionsPerLease = generator.pick([2, 200_000, 200_000])
        limits.contendersPerLatch = max(limits.participantsPerLatch, generator.pick([3, 16_384]))
        var own = generator
        limits.workPerEntry = own.pick([1, 1, 2, limits.workPerEntry, limits.workPerEntry])
        limits.participantsPerWork = own.pick([1, limits.participantsPerWork])
        guard generator.happens(permille: 400) else { return }
        // Under many faults, few leases live as long as a wait, a loss or a withdrawal takes.
        requestTimeoutMilliseconds = 1_500
        clients.identities = generator.pick([0, 1, 2, 2])
        faultMilliseconds += 500
        if generator.happens(permille: 400) { clients.sessionTimeoutMilliseconds = 150...400 }
        nemesis.pauseBetweenMilliseconds = 400...1_500
        network.lossPermille = min(network.lossPermille, 10)
        network.delayMilliseconds = 0...3
        diskMilliseconds = 0...2
    }

    /// The longest time after which latches are forgotten, in the seeds that forget them.
    static let longestForgetting: UInt64 = 500

    /// Makes the run calm, with one latch that often changes hands. Under many faults, few clients
    /// get as far as a queue.
    private mutating func crowdOneLatch() {
        requestTimeoutMilliseconds = 1_500
        nemesis.pauseBetweenMilliseconds = 1_000...3_000
        network.lossPermille = 0
        network.delayMilliseconds = 0...2
        diskMilliseconds = 0...2
        turnDelayMilliseconds = 0...1
        clients.count = max(clients.count, 3)
        clients.pauseMilliseconds = 2...20
        clients.sessionTimeoutMilliseconds = 200...2_000
        clients.latchNames = 1
        clients.movePermille = 700
        clients.leavePermille = 50
        // Avoid calls with an unknown outcome. The checker could not decide such a long history
        // with many of them.
        clients.unsequencedPermille = 0
        clients.lostReplyPermille = 0
        clients.retryMilliseconds = 200...1_000
    }

    private mutating func drawSettings(_ generator: inout SeededGenerator) {
        let least = generator.draw(from: 80...160)
        settings.electionTimeoutMilliseconds = least...(least * generator.pick([2, 2, 3]))
        settings.heartbeatIntervalMilliseconds = least / generator.pick([2, 3, 4])
        settings.unreachableLeaderDelayMilliseconds = generator.pick([1, 8, 20])
        settings.maximumEntriesPerAppend = generator.pick([1, 3, 2_048])
        settings.maximumBytesPerAppend = generator.pick([1, 200, 1 << 20])
        settings.maximumInFlightAppends = generator.pick([1, 4, 64])
        settings.maximumInFlightBytes = generator.pick([100, 8 << 20])
        settings.maximumUncommittedBytes = generator.pick([400, 64 << 20, 64 << 20])
        settings.snapshotChunkBytes = generator.pick([50, 400, 256 << 10])
        settings.entriesKeptBehindSnapshot = generator.pick([0, 2, 10])
    }

    private mutating func drawNetwork(_ generator: inout SeededGenerator) {
        network.isStream = generator.happens(permille: 500)
        network.lossPermille = generator.pick([0, 0, 10, 50, 200])
        network.duplicationPermille = generator.pick([0, 0, 20, 200])
        network.delayMilliseconds = generator.pick([0...1, 1...3, 1...20, 5...60])
        network.stragglePermille = generator.pick([0, 10, 50, 150])
        network.straggleDelayMilliseconds =
            50...(settings.electionTimeoutMilliseconds.upperBound * 12)
        network.isOrdered = generator.happens(permille: 400)
        network.bufferedFrames = generator.pick([3, 20, 400])
        network.answerDelayMilliseconds = generator.pick([
            0...0, 0...0, 0...(settings.electionTimeoutMilliseconds.upperBound * 4),
        ])
    }

    private mutating func drawNemesis(_ generator: inout SeededGenerator) {
        nemesis.crash = generator.pick([0, 1, 3])
        nemesis.crashAll = generator.pick([0, 0, 1])
        nemesis.crashAtDisk = generator.pick([0, 0, 2])
        nemesis.failDisk = generator.pick([0, 0, 1])
        nemesis.pause = generator.pick([0, 0, 1, 3])
        nemesis.partition = generator.pick([0, 1, 3])
        nemesis.flap = generator.pick([0, 0, 1])
        nemesis.slowDisk = generator.pick([0, 0, 1])
        nemesis.falseEvidence = generator.pick([0, 0, 1])
        nemesis.ambushPermille = generator.pick([0, 0, 300, 800])
        nemesis.retire = generator.pick([0, 0, 1, 2])
        nemesis.isolate = generator.pick([0, 1, 2])
        nemesis.strand = generator.pick([0, 1, 2])
        nemesis.hold = network.isStream ? 0 : generator.pick([0, 1, 2])
        nemesis.pauseBetweenMilliseconds = generator.pick([20...120, 50...300, 200...900])
    }

    private mutating func drawClients(_ generator: inout SeededGenerator) {
        clients.count = generator.pick([1, 2, 3, 3, 5])
        clients.pauseMilliseconds = generator.pick([2...20, 5...60, 50...200])
        clients.retryMilliseconds = generator.pick([10...60, 50...400, 200...1_000])
        clients.sessionTimeoutMilliseconds = generator.pick([60...300, 200...2_000])
        clients.lostReplyPermille = generator.pick([0, 50, 200])
        clients.reconnectPermille = generator.pick([0, 30, 150])
        clients.latchNames = generator.pick([1, 2, 3])
        clients.leavePermille = generator.pick([1_000, 1_000, 50])
        clients.watchPermille = generator.pick([0, 300, 900])
        clients.unsequencedPermille = generator.pick([0, 100, 500])
        clients.readPermille = generator.pick([50, 150, 500])
        clients.stickyPermille = generator.pick([0, 400, 700])
        clients.movePermille = generator.pick([0, 0, 150, 400, 700])
        clients.observers = generator.pick([0, 1, 3])
    }
}
