public import Logging
package import Sockets

/// The time limits of a ``LatchCluster``, and the name of its cluster. The defaults suit a LAN.
///
/// ```swift
/// var settings = LatchSettings()
/// settings.cluster = "production"
/// let cluster = try LatchCluster(endpoints: endpoints, settings: settings)
/// ```
public struct LatchSettings: Sendable {
    /// The expected name of the cluster. The client does not use a cluster of another name. Nil:
    /// the client accepts the first cluster that answers.
    public var cluster: String?
    /// The directory with this program's certificate: `ca.crt`, `tls.crt` and `tls.key`. The client
    /// reads it again for each connection. Nil: the client speaks plaintext. With a directory it
    /// never does.
    public var tls: String?
    /// The time limit of a call with all its attempts.
    public var timeout: Duration = .seconds(10)
    /// The time limit of one attempt. After it the client asks the next node, but a late answer to
    /// a write still counts. A participant that has its place waits longer while its renewals are
    /// slower.
    public var attemptTimeout: Duration = .seconds(2)
    /// The pause after all nodes have failed once. It doubles with every further round, with
    /// jitter.
    public var initialBackoff: Duration = .milliseconds(50)
    /// The longest pause between two rounds, or between two attempts to connect to one node.
    public var maximumBackoff: Duration = .seconds(1)

    /// How long the stream of a latch may be silent before the client goes to another node. The
    /// servers send a sign of life every 5 s.
    public var streamPatience: Duration = .seconds(12)

    /// The logger for losses, dropped holds and long waits. The client calls it on a thread of its
    /// own, so it may block. Nil: a logger with the label `latchd`.
    public var logger: Logger?

    /// Whether the client logs. A program that reports every state itself turns this off.
    package var isLogged: Bool = true

    /// The socket that hears of each lease. Nil if the death of this process proves nothing.
    package var guardSocket: String? = GuardSocket.inherited
    /// The certificate of ``tls``, if it was prepared before the client.
    package var certificate: OwnCertificate?

    /// Whether a call may take three times as long as the last write, if that exceeds ``timeout``.
    package var stretchesTimeout: Bool = false

    /// The time after which a wait without a limit is logged.
    package var silentWait: Duration = .seconds(10)

    /// The longest time for which a call waits for silent endpoints to tell their cluster.
    package var patience: Duration = .seconds(1)

    /// The longest delay of a shutdown by a cluster that does not answer.
    package var shutdownTime: Duration = .milliseconds(250)

    /// How long the program works without a renewal, if it stops before the end of its grant.
    package var workTime: Duration?

    /// The longest time between two renewals. Only tests shorten it.
    var longestPeriod: Duration = KeepAliveSchedule.longest

    /// Looks up the names of nodes. Only tests replace it.
    package var names = HostNames.system

    /// Nil: `ContinuousClock`.
    package var time: (any TimeSource)?

    /// Creates the default settings.
    public init() {}

    var backoff: Backoff { Backoff(initial: initialBackoff, maximum: maximumBackoff) }

    func schedule(for ttl: Duration) -> KeepAliveSchedule {
        var schedule: KeepAliveSchedule = KeepAliveSchedule(
            ttl: ttl, longestAttempt: attemptTimeout, longestPeriod: longestPeriod)
        if let workTime { schedule.work = workTime }
        return schedule
    }
}
