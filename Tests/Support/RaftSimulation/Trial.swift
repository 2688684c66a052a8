import LatchNode
import RaftCore

/// A run with the default settings and one lasting fault, during which the cluster must work.
package struct Trial: Sendable {
    package enum Fault: CaseIterable, Sendable {
        case slowDisks, slowLinks, slowDisksAndLinks, stalledDisks
    }

    package let fault: Fault
    /// The longest time for a sync, or for a frame's way.
    let delayMilliseconds: UInt64
    /// Whether all servers are alike. Otherwise some are faster, or only a majority stands still.
    let isUniform: Bool

    static let leaseMilliseconds: UInt64 = 3_000

    /// Whether this seed is a trial.
    package static func takes(_ seed: UInt64) -> Bool { seed % 13 == 11 }
}

extension SwarmOptions {
    /// Makes promises frequent in some seeds with leases, and lets some upgrades bring them.
    mutating func drawPromises(for seed: UInt64) {
        var generator: SeededGenerator = SeededGenerator(seed: ~seed &* 11)
        guard clients.leases > 0 else { return }
        thresholds.lateCommitMilliseconds = generator.pick([1, 5, 20, 100, 100])
        nemesis.hasStalls = generator.happens(permille: 200)
        if nemesis.hasStalls {
            // Only a cluster that works has renewals to promise.
            faultMilliseconds += 600
            nemesis.pauseBetweenMilliseconds = 400...1_500
            network.lossPermille = min(network.lossPermille, 10)
        }
        if members.upgrade > 0, generator.happens(permille: 120) { members.olderLevel = 4 }
    }

    init(trialFrom generator: inout SeededGenerator) {
        self.init()
        let fault: Trial.Fault = generator.pick(Trial.Fault.allCases + [.slowDisks, .stalledDisks])
        let timeout: UInt64 = settings.electionTimeoutMilliseconds.upperBound
        let longest: UInt64 = timeout * generator.pick([1, 1, 1, 2, 3, 8])
        trial = Trial(
            fault: fault, delayMilliseconds: generator.draw(from: (longest / 4)...longest),
            isUniform: generator.happens(permille: 600))
        serverCount = generator.pick(
            fault == .stalledDisks ? [1, 2, 3, 3, 3, 5] : [3, 3, 3, 3, 5])
        (network.isStream, network.bufferedFrames, members.joinLimit) = (true, .max, 1)
        (clients.count, clients.lostReplyPermille) = (0, 0)
        clients.sessionTimeoutMilliseconds = Trial.leaseMilliseconds...Trial.leaseMilliseconds
        (requestTimeoutMilliseconds, snapshotEveryEntries, digestEveryEntries) = (5_000, 150, 64)
        settings.silenceBeforeSuccessionMilliseconds = 4 * timeout
        trueEvidencePermille = generator.pick([0, 1_000])
        areClocksDrifting = generator.happens(permille: 500)
    }
}
