import LatchMachine
import LatchNode
import RaftCore

/// The conditions to leave out of a seed's run, to find the smallest run that still fails.
package struct SwarmMask: Sendable, Equatable, CustomStringConvertible {
    /// The faults and unusual settings that can be left out one by one.
    package enum Part: String, CaseIterable, Sendable {
        case loss, duplication, straggling, reordering, delay, crash, crashAll, crashAtDisk
        case failDisk, pause, partition, flap, slowDisk, lies, retire, ambush, drift, slowTurns
        case lostReplies, reconnects, tinyLimits, tinyRaft, snapshots, tinyQueues, isolate
        case strand, hold, sticking, moves, observers
        case severalCalls, stockClients, sight, unsettle, backup, latecomer, members, rights
        case upgrades, leases, echoes, sharing, keys, extremes, levelThree, modes, jobs, stalls
    }

    package var parts: Set<Part> = []
    /// Limits on the number of clients and on the time with faults. Nil keeps the drawn value.
    package var clients: Int?
    package var milliseconds: UInt64?

    package init() {}

    /// Parses the text of ``description``. Returns nil if it is invalid.
    package init?(_ text: String) {
        for word in text.split(separator: ",") where word != "none" {
            if let part = Part(rawValue: String(word)) {
                parts.insert(part)
            } else if word.hasPrefix("clients="), let count = Int(word.dropFirst(8)), count > 0 {
                clients = count
            } else if word.hasPrefix("ms="), let time = UInt64(word.dropFirst(3)), time > 0 {
                milliseconds = time
            } else {
                return nil
            }
        }
    }

    /// Returns a larger mask with which the seed still `fails`. Tries the parts one by one.
    package func shrunk(while fails: (SwarmMask) -> Bool) -> SwarmMask {
        var mask = self
        func tryOut(_ change: (inout SwarmMask) -> Void) {
            var candidate = mask
            change(&candidate)
            if fails(candidate) { mask = candidate }
        }
        for part in Part.allCases where !mask.parts.contains(part) {
            tryOut { $0.parts.insert(part) }
        }
        for count in 1...3 where mask.clients == nil { tryOut { $0.clients = count } }
        for time: UInt64 in [50, 100, 200, 400, 800, 1_600] where mask.milliseconds == nil {
            tryOut { $0.milliseconds = time }
        }
        return mask
    }

    package var description: String {
        var words = Part.allCases.filter(parts.contains).map(\.rawValue)
        if let clients { words.append("clients=\(clients)") }
        if let milliseconds { words.append("ms=\(milliseconds)") }
        return words.isEmpty ? "none" : words.joined(separator: ",")
    }
}

extension SwarmOptions {
    mutating func apply(_ mask: SwarmMask) {
        for part in SwarmMask.Part.allCases where mask.parts.contains(part) { leaveOut(part) }
        if let count = mask.clients { clients.count = min(count, clients.count) }
        if let time = mask.milliseconds { faultMilliseconds = min(time, faultMilliseconds) }
    }

    private mutating func leaveOut(_ part: SwarmMask.Part) {
        switch part {
        case .loss: network.lossPermille = 0
        case .duplication: network.duplicationPermille = 0
        case .straggling: network.stragglePermille = 0
        case .reordering: network.isOrdered = true
        case .delay: network.delayMilliseconds = 1...1
        case .crash: nemesis.crash = 0
        case .crashAll: nemesis.crashAll = 0
        case .crashAtDisk: nemesis.crashAtDisk = 0
        case .failDisk: nemesis.failDisk = 0
        case .pause: nemesis.pause = 0
        case .partition: nemesis.partition = 0
        case .flap: nemesis.flap = 0
        case .slowDisk: nemesis.slowDisk = 0
        case .stalls: (nemesis.hasStalls, nemesis.hasHangs) = (false, false)
        case .lies: nemesis.falseEvidence = 0
        case .retire: nemesis.retire = 0
        case .isolate: nemesis.isolate = 0
        case .strand: nemesis.strand = 0
        case .hold: nemesis.hold = 0
        case .sticking: clients.stickyPermille = 0
        case .moves: clients.movePermille = 0
        case .observers: clients.observers = 0
        case .severalCalls: clients.callsAtOnce = 1
        case .stockClients: clients.stockPermille = 0
        case .sight: clients.sightPermille = 0
        case .unsettle: nemesis.unsettle = 0
        case .backup: hasBackup = false
        case .latecomer: hasLatecomer = false
        case .members: members = Members()
        case .upgrades: members.upgrade = 0
        case .levelThree: members.knownLevel = 2
        case .leases: (clients.leases, clients.slots, clients.keyClients) = (0, 0, 0)
        case .modes: clients.themes = []
        case .jobs: clients.hasJobs = false
        case .keys: clients.keyClients = 0
        // These are never drawn then.
        case .extremes: break
        case .sharing: clients.slots = 0
        case .echoes: network.hasEchoes = false
        case .rights: clients.identities = 0
        case .ambush: nemesis.ambushPermille = 0
        case .drift: areClocksDrifting = false
        case .slowTurns:
            turnDelayMilliseconds = 0...0
            maximumEntriesPerTurn = 4_096
        case .lostReplies: clients.lostReplyPermille = 0
        case .reconnects: clients.reconnectPermille = 0
        case .tinyLimits: limits = Limits()
        case .tinyRaft:
            let timeout = settings.electionTimeoutMilliseconds
            let heartbeat = settings.heartbeatIntervalMilliseconds
            settings = RaftSettings()
            settings.electionTimeoutMilliseconds = timeout
            settings.heartbeatIntervalMilliseconds = heartbeat
        case .snapshots: snapshotEveryEntries = 100_000
        case .tinyQueues:
            maximumPendingCalls = 1_000
            maximumSubscribers = 1_000
            maximumContenders = 1_000
            maximumRenewalsPerSecond = 30_000
            hasSlowWatches = false
            network.bufferedFrames = 400
        }
    }
}
