package import Foundation

extension TestCluster {
    /// The properties of a cluster.
    package struct Settings: Sendable {
        package let size: Int
        package var timing: Timing
        /// The number of nodes that begin the cluster. The others join it when they are started.
        package var founders: Int
        package var name = "test"
        /// Nil: the program of this build.
        package var latchd: URL?
        package var security = Security.plaintext
        /// YAML lines to add to every node's file.
        package var extraConfiguration = ""
        /// Whether the nodes name client addresses at which no process listens, as behind a port
        /// forward.
        package var isBehindForward = false
        /// Whether all links go through a ``FaultNet``.
        package var hasNet = false
        /// Whether the nodes run with the ``Shim``.
        package var hasShim = false
        /// The size of a separate file system for the last node's data, in megabytes. Nil: the data
        /// is on the common one.
        package var smallDiskMegabytes: Int?

        package init(size: Int = 3, timing: Timing = .patient) {
            (self.size, self.timing, founders) = (size, timing, size)
        }

        /// A cluster for all kinds of faults. Its nodes often take and install snapshots.
        package static func chaos(latchd: URL? = nil, size: Int = 3) -> Settings {
            var settings = Settings(size: size, timing: .quick)
            (settings.name, settings.latchd) = ("chaos", latchd)
            (settings.hasNet, settings.hasShim) = (true, true)
            settings.extraConfiguration = "snapshot: {every_entries: 2000, keep_entries: 200}\n"
            return settings
        }
    }

    /// How soon the nodes give up on each other.
    package struct Timing: Hashable, Sendable {
        /// The time T in milliseconds. Nodes draw their election timeouts from [T, 2 T].
        package let electionTimeout: Int
        let lines: String

        /// No timeout of the nodes runs out during a test, however busy the machine is. The leader
        /// changes only if it hands over or if its process is gone.
        package static let patient = Timing(
            electionTimeout: 30_000,
            lines: """
                raft: {heartbeat: 200ms, election_timeout: 30s..60s, unreachable_leader_delay: 200ms}
                limits: {request_timeout: 2m}

                """)
        /// The defaults of latchd, for tests that need a timeout. An election may come at any time.
        package static let quick = Timing(electionTimeout: 300, lines: "")

        package static func electionTimeout(_ time: Int) -> Timing {
            Timing(
                electionTimeout: time,
                lines:
                    "raft: {heartbeat: \(time / 6)ms, election_timeout: \(time)ms..\(2 * time)ms}\n"
            )
        }
    }

    package enum Security: Sendable {
        case plaintext
        /// The node has certificates, but serves strangers too.
        case trial
        case certificates
    }
}
