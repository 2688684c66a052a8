import LatchMachine
import LatchNode
import MachineModel
import RaftCore

// The draws that take a seed to the limits of a node.
extension SwarmOptions {
    /// Makes the thresholds of some seeds small, lets others dwell on rights, and lets some
    /// upgrades begin at level 2.
    mutating func drawExtremes(for seed: UInt64) {
        var generator = SeededGenerator(seed: ~seed)
        hasAmbushes = generator.happens(permille: 400)
        if generator.happens(permille: 200) { shrinkThresholds(&generator) }
        var own = generator
        if members.upgrade > 0, own.happens(permille: members.olderLevel == 1 ? 250 : 600) {
            members.olderLevel = 2
            if clients.leases > 0, clients.slots == 0 {
                (clients.leases, clients.keyClients) = (1, 2)
            }
        }
        shrinkSizes(for: seed)
        shrinkKeyEffort(for: seed)
        drawModes(for: seed)
        clients.hasJobs = clients.leases > 0 && seed.isMultiple(of: 5)
        if clients.hasJobs, members.upgrade > 0, seed.isMultiple(of: 2) { members.olderLevel = 3 }
        drawPromises(for: seed)
        let hasKeys = clients.keyClients > 0
        guard clients.leases > 0, generator.happens(permille: hasKeys ? 350 : 150) else { return }
        // A right can be lost only by a client that has come as far as using it.
        clients.identities = max(clients.identities, 1)
        clients.latchNames = 3
        requestTimeoutMilliseconds = 1_500
        faultMilliseconds += 800
        nemesis.pauseBetweenMilliseconds = 400...1_500
        network.lossPermille = min(network.lossPermille, 10)
        (hasAmbushes, clients.losesUsedRights) = (true, !hasKeys)
        guard hasKeys else { return }
        (hasSlowWatches, clients.hasCrowdedWatches, thresholds.fewWatches) = (true, true, 1)
        thresholds.shortPast = generator.pick([1, thresholds.shortPast])
        thresholds.smallKeyEffort = generator.pick([0, thresholds.smallKeyEffort])
        maximumWaitingKeyEffort = generator.pick([1, maximumWaitingKeyEffort])
        if generator.happens(permille: 250) { maximumKeyWatches = 6 }
    }

    /// Lets clients with leases use the modes in some seeds, in place of clients with sessions.
    private mutating func drawModes(for seed: UInt64) {
        var generator = SeededGenerator(seed: ~seed &* 5)
        guard clients.leases > 0, clients.keyClients == 0, generator.happens(permille: 350) else {
            return
        }
        clients.themes = Theme.allCases.filter { _ in generator.happens(permille: 650) }
        if clients.themes.isEmpty { clients.themes = Theme.allCases }
        // The rules of the modes change between levels 3 and 4.
        if members.upgrade > 0, !seed.isMultiple(of: 3) { members.olderLevel = 3 }
        (clients.count, clients.leases) = (max(1, clients.count - 2), max(2, clients.leases))
        clients.pauseMilliseconds = 2...20
    }

    private mutating func shrinkThresholds(_ generator: inout SeededGenerator) {
        let small: [(WritableKeyPath<Self, Int>, ClosedRange<UInt64>)] = [
            (\.thresholds.callsPerTurn, 2...4), (\.thresholds.bytesPerFrame, 1...100),
            (\.thresholds.callsInFlight, 2...4), (\.thresholds.stalePlaces, 0...0),
            (\.thresholds.renewalsPerEntry, 1...3), (\.thresholds.fewRenewals, 0...2),
            (\.thresholds.smallLease, 0...1), (\.thresholds.smallKeyEffort, 0...2),
            (\.thresholds.namesOfRead, 1...2), (\.thresholds.largeSnapshotBytes, 0...500),
            (\.maximumKeyWatches, 1...3), (\.maximumWaitingKeyEffort, 1...20),
            (\.settings.maximumWaitingReads, 1...3), (\.settings.maximumQueuedBatches, 1...4),
        ]
        for (threshold, range) in small where generator.happens(permille: 500) {
            self[keyPath: threshold] = Int(generator.draw(from: range))
        }
        // An inbox that is smaller than a turn leaves nothing for the next one.
        if maximumPendingCalls < 100 { thresholds.callsPerTurn = Thresholds().callsPerTurn }
        longestQueueMilliseconds = generator.pick([10, 50, longestQueueMilliseconds])
        guard generator.happens(permille: 500) else { return }
        (thresholds.stuckMilliseconds, thresholds.handOverMilliseconds) = (0, 20)
        nemesis.hasHangs = true
        settings.maximumUncommittedBytes = generator.pick([400, settings.maximumUncommittedBytes])
    }

    /// Makes the limits in bytes and the portions of some seeds small.
    private mutating func shrinkSizes(for seed: UInt64) {
        var generator = SeededGenerator(seed: ~seed &* 3)
        guard generator.happens(permille: 200) else { return }
        let small: [(WritableKeyPath<Self, Int>, ClosedRange<UInt64>)] = [
            (\.snapshotEveryBytes, 200...1_000), (\.settings.bytesKeptBehindSnapshot, 0...300),
            (\.thresholds.bytesInFlight, 60...200), (\.thresholds.pendingBytes, 60...300),
            (\.thresholds.unappliedBytes, 1...200), (\.thresholds.newsPerTurn, 1...3),
            (\.thresholds.deliveriesUnderWay, 1...3),
        ]
        for (limit, range) in small where generator.happens(permille: 500) {
            self[keyPath: limit] = Int(generator.draw(from: range))
        }
        if hasSmallRoom { thresholds.smallRequestBytes = 0 }
        if hasSmallTurns, maximumPendingCalls < 100 {
            thresholds.deliveriesUnderWay = Thresholds().deliveriesUnderWay
        }
    }

    /// Lets another thread do the transactions and the reads of keys in some seeds.
    private mutating func shrinkKeyEffort(for seed: UInt64) {
        var generator = SeededGenerator(seed: ~seed &* 7)
        guard clients.keyClients > 0, generator.happens(permille: 200) else { return }
        thresholds.keyEffortOnLoop = generator.pick([0, 10])
        backgroundMilliseconds = 0...1
    }
}
