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
    ///   - disk: The time of an fsync on this machine. Nil: not measured.
    ///   - unreached: The number of endpoints, of `total`, that did not answer.
    ///   - troubles: The sentences about nodes that cannot do their part.
    init(
        ttl: Duration, renewal: Spread?, disk: Spread?, unreached: Int = 0, of total: Int = 0,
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
        if let renewal { judge(renewal) }
        if ttl < Self.electionTimeout * 2 + Self.grace {
            add(
                .warning,
                """
                an election may take \(readable(Self.electionTimeout * 2)), and no renewal is acknowledged meanwhile. \
                With a TTL of \(readable(ttl)), holders go into jeopardy then and may stop, although the cluster would \
                wait for them.
                """)
        }
        if let disk { judge(disk: disk) }
    }

    private mutating func add(_ level: Level, _ text: String) {
        findings.append(Finding(level: level, text: text))
    }

    /// The next renewal is due within a third of the TTL, and one more attempt must fit before the
    /// deadline. Each of them may take as long as the longest write.
    private mutating func judge(_ renewal: Spread) {
        let period = ttl / 3
        let longest = Duration.microseconds(renewal.maxUs)
        if longest > period {
            add(
                .bad,
                """
                the longest write took \(readable(longest)), more than a third of the TTL (\(readable(period))). \
                Holders will lose latches without a fault. Use a TTL of at least \(readable(longest * 9)).
                """)
        } else if longest > period / 3 {
            add(
                .warning,
                """
                the longest write took \(readable(longest)), more than a ninth of the TTL. One more lost packet makes \
                a renewal late. A TTL of \(readable(longest * 9)) is safe.
                """)
        } else {
            let due: Duration = KeepAliveSchedule(ttl: ttl, longestAttempt: ttl).period
            add(
                .good,
                """
                a renewal is due every \(readable(due)), and the longest write took \(readable(longest)): \
                \(Int(period / longest)) times as fast as necessary.
                """)
        }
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
