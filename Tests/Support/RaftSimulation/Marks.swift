/// Counts of the rare and important states that the runs reached. A simulation that never reaches
/// them proves nothing.
package struct Marks: Sendable {
    /// The number of occurrences of each ``Mark``.
    private var counts = [Int](repeating: 0, count: Mark.allCases.count)
    /// The number of seeds that reached each ``Mark``.
    private var seeds = [Int](repeating: 0, count: Mark.allCases.count)
    /// The numbers of events in virtual time, turns of nodes and committed entries.
    package var events = 0
    package var turns = 0
    package var commits = 0
    package var operations = 0
    /// The number of latches in the clients' histories, of those that the checker searched as a
    /// whole, and of those with a searched beginning.
    package var latches = 0
    package var searchedLatches = 0
    package var searchedBeginnings = 0
    /// The number of histories, or beginnings, that the checker could not decide within its budget.
    package var undecidedHistories = 0
    /// The number of seeds that left a part of their run in memory.
    package var leakedSeeds: Int = 0

    package init() {}

    package func count(_ mark: Mark) -> Int { counts[mark.position] }
    package func seedCount(_ mark: Mark) -> Int { seeds[mark.position] }

    mutating func note(_ mark: Mark, _ count: Int = 1) {
        counts[mark.position] += count
        if count > 0 { seeds[mark.position] = 1 }
    }

    package mutating func add(_ other: Marks) {
        for position in counts.indices {
            counts[position] += other.counts[position]
            seeds[position] += other.seeds[position]
        }
        events += other.events
        turns += other.turns
        commits += other.commits
        operations += other.operations
        latches += other.latches
        searchedLatches += other.searchedLatches
        searchedBeginnings += other.searchedBeginnings
        undecidedHistories += other.undecidedHistories
        leakedSeeds += other.leakedSeeds
    }

    /// The marks that no seed reached.
    package var unreached: [Mark] { Mark.allCases.filter { count($0) == 0 } }

    /// Returns why `count` seeds without a violation prove less than they should, or nil.
    ///
    /// The limits are one undecided history in two hundred and one unreached mark in twenty.
    /// No seed may stay in memory. Fewer than 10,000 seeds are not judged.
    package func weakness(of count: Int) -> String? {
        guard count >= 10_000 else { return nil }
        if leakedSeeds > 0 { return "\(leakedSeeds) seeds stay in memory" }
        if undecidedHistories * 200 >= latches {
            return "of the histories of \(latches) latches \(undecidedHistories) are undecided"
        }
        guard unreached.count * 20 > Mark.allCases.count else { return nil }
        return "\(unreached.count) of \(Mark.allCases.count) marks are not reached"
    }
}
