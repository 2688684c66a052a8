import LatchClient

/// The judgement of a TTL from the measurements. Pure.
struct Diagnosis: Hashable {
    enum Level: String, Hashable {
        case good = "ok"
        case warning
        case bad
    }

    struct Finding: Hashable {
        let level: Level
        let text: String
    }

    private(set) var findings: [Finding] = []
    private let ttl: Duration

    /// The defaults of a node's configuration.
    private static let electionTimeout: Duration = .milliseconds(600)
    private static let grace: Duration = .seconds(2)
    private static let tick: Duration = .milliseconds(100)

    /// The longest time from the last acknowledged renewal of a dead holder to the next grant, if
    /// the leader stays alive.
    var takeoverBound: Duration { ttl + Self.tick }
    /// The same time if the leader dies too.
    var takeoverBoundWithElection: Duration {
        takeoverBound + Self.electionTimeout * 2 + Self.grace
    }

    var worst: Level {
        let levels = findings.map(\.level)
        return levels.contains(.bad) ? .bad : levels.contains(.warning) ? .warning : .good
    }

    /// - Parameters:
    ///   - ttl: The TTL to judge.
    ///   - renewal: The time of a write through the leader to the disks of a majority.
    ///   - sync: The time of a sync on the slowest voter. Nil: no node reports it.
    ///   - disk: The time of an fsync on this machine. Nil: not measured.
    ///   - unreached: The number of endpoints, of `total`, that did not answer.
    ///   - troubles: The sentences about nodes that cannot do their part.
    init(
        ttl: Duration, renewal: Spread?, sync: Duration? = nil, disk: Spread?, unreached: Int = 0,
        of total: Int = 0,
        troubles: [(text: String, tone: Tone)] = []
    ) {
        self.ttl = ttl
        for (text, tone) in troubles { add(tone == .bad ? .bad : .warning, text) }
        if unreached > 0 {
            add(
                .warning,
                """
                \(unreached) of the \(total) endpoints cannot be reached from this machine. Its clients have only the \
                others. latchctl status shows whether the nodes are up.
                """)
        }
        // A write may wait for one other sync before its own. More than that is a slow network.
        let write: Duration = .microseconds(renewal?.p50Us ?? 0)
        judge(sync: sync.map { max($0, write / 2) } ?? write)
        if let disk { judge(disk: disk) }
    }

    private mutating func add(_ level: Level, _ text: String) {
        findings.append(Finding(level: level, text: text))
    }

    private mutating func judge(sync: Duration) {
        let safe: Duration = KeepAliveSchedule.safeTTL(sync: sync)
        let rule: String =
            "with syncs of \(readable(sync)), a TTL of \(readable(safe)) or more outlasts an election."
        guard ttl < safe else { return add(.good, rule) }
        add(.warning, "\(rule) With \(readable(ttl)), the leader's death can end healthy work.")
    }

    private mutating func judge(disk: Spread) {
        let time = "fsync takes \(Spread.text(disk.p99Us)) at p99"
        if Duration.microseconds(disk.p99Us) > Self.electionTimeout / 10 {
            add(
                .bad,
                """
                \(time), more than a tenth of the election timeout: the disk is too slow or too busy for a node.
                """)
        } else {
            add(.good, "\(time), which is fast enough.")
        }
    }
}
