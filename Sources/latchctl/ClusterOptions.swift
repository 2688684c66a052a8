import ArgumentParser
import CommandGuard
import Foundation
import LatchClient
import LatchConsole

/// The options for the addresses of the cluster and for the time limit.
struct ClusterOptions: ParsableArguments {
    static let variable: String = DefaultEndpoints.variable
    static let tlsVariable: String = DefaultEndpoints.tlsVariable
    static let defaultEndpoints: String = DefaultEndpoints.loopback

    @Option(
        help: ArgumentHelp(
            """
            The client addresses of some or all nodes. Default: $LATCHCTL_ENDPOINTS, else the file endpoints in the \
            directory of --tls, else \(defaultEndpoints).
            """,
            valueName: "host:port,…"))
    var endpoints: String?

    @Option(
        help: ArgumentHelp(
            "The directory with your certificate, for a cluster that wants one. Default: $LATCHCTL_TLS.",
            valueName: "directory"), completion: .directory)
    var tls: String?

    @Option(
        name: .customLong("timeout"),
        help: ArgumentHelp(
            "The time limit for an answer, for all nodes together. Default: 5s.",
            valueName: "duration"),
        transform: TimeSpan.parse)
    var givenTimeout: TimeSpan?

    var timeout: TimeSpan { givenTimeout ?? TimeSpan(.seconds(5)) }

    mutating func validate() throws {
        // An error in the environment variable is not a usage error. `makeCluster()` checks it.
        if endpoints != nil, let objection = Self.objection(to: Self.endpointTexts(endpoints)) {
            throw ValidationError("--endpoints: \(objection)")
        }
        guard timeout.duration > .zero else {
            throw ValidationError("--timeout must be more than zero, for example 5s.")
        }
    }

    /// Returns the addresses from the option, else from the environment, else the default ones.
    static func endpointTexts(
        _ option: String?, environment: [String: String] = ProcessInfo.processInfo.environment
    ) -> [String] {
        let fromEnvironment = environment[variable].flatMap { $0.isEmpty ? nil : $0 }
        return Endpoint.texts(inList: option ?? fromEnvironment ?? defaultEndpoints)
    }

    private var isListGiven: Bool { endpoints ?? DefaultEndpoints.value(of: Self.variable) != nil }

    /// Whether the option, the environment or the certificate's directory names addresses.
    var namesEndpoints: Bool {
        isListGiven || tlsDirectory.map { Issuer.exists("\($0)/endpoints") } == true
    }

    /// Returns the addresses to use. The certificate's directory goes before the default ones.
    ///
    /// - Throws: `RunFailure` if its file cannot be used.
    func addresses() throws -> [String] {
        do {
            let named: [String]? = try DefaultEndpoints.named(in: isListGiven ? nil : tlsDirectory)
            return named ?? Self.endpointTexts(endpoints)
        } catch {
            throw RunFailure(error.message)
        }
    }

    /// The directory from the option, else from the environment. It is absolute, because the
    /// command of `latchctl run` may change its own directory.
    var tlsDirectory: String? {
        let directory = tls ?? ProcessInfo.processInfo.environment[Self.tlsVariable]
        guard let directory, !directory.isEmpty else { return nil }
        return URL(fileURLWithPath: directory).path
    }

    func will() throws -> Will {
        Will(endpoints: try addresses().joined(separator: ","), tls: tlsDirectory ?? "")
    }

    /// Returns the status without the default addresses that belong to no node. An address that the
    /// user named stays.
    func relevant(_ status: ClusterStatus) -> ClusterStatus {
        let areDefaults =
            Self.endpointTexts(endpoints) == Self.endpointTexts(Self.defaultEndpoints)
        return areDefaults ? status.membersOnly : status
    }

    /// Returns the first mistake in the addresses, or nil.
    private static func objection(to texts: [String]) -> String? {
        guard !texts.isEmpty else { return "there is no address." }
        for text in texts {
            do { _ = try Endpoint(parsing: text, usualPort: 7401) } catch { return "\(error)" }
        }
        return nil
    }

    /// - Parameters:
    ///   - wait: The time to wait for a latch. A silent node must not use it up.
    ///   - workTime: The time from the last renewal to the end of the work.
    ///   - registers: Whether a `latchctl guard` hears of the leases. All work must then be done
    ///     by descendants, which is not so with `hold`.
    /// - Throws: `RunFailure` if the addresses cannot be used.
    func makeCluster(
        wait: Duration? = nil, workTime: Duration? = nil, registers: Bool = false
    ) throws -> LatchCluster {
        var settings = LatchSettings()
        if let wait { settings.patience = min(settings.patience, wait / 2) }
        // The commands report losses and waits themselves.
        settings.isLogged = false
        if !registers { settings.guardSocket = nil }
        settings.workTime = workTime
        settings.tls = tlsDirectory
        settings.timeout = timeout.duration
        // An Acquire just misses the sync after its lease, so it can take twice as long.
        settings.stretchesTimeout = givenTimeout == nil
        settings.attemptTimeout = min(settings.attemptTimeout, timeout.duration)
        let texts: [String] = try addresses()
        if let objection = Self.objection(to: texts) {
            throw RunFailure("\(Self.variable): \(objection)")
        }
        do {
            return try LatchCluster(endpoints: texts, settings: settings)
        } catch {
            throw RunFailure("\(error)")
        }
    }

    /// Runs `body` with the cluster, and closes it afterwards. Turns errors into a message and an
    /// exit code.
    func withCluster(_ body: (LatchCluster) async throws -> Void) async throws {
        let cluster: LatchCluster
        do {
            cluster = try makeCluster()
        } catch let failure as RunFailure {
            Console.complain("latchctl: \(failure.message)")
            throw Exit.failure
        }
        do {
            try await body(cluster)
            if let rivalry = cluster.rivalry { Console.complain(explain(rivalry)) }
        } catch let error as LatchError {
            await cluster.shutdown()
            Console.complain(explain(error))
            throw error.code == .notFound ? Exit.notFound : Exit.failure
        } catch {
            await cluster.shutdown()
            throw error
        }
        await cluster.shutdown()
    }
}

/// The name of a latch.
struct LatchOptions: ParsableArguments {
    @Argument(help: ArgumentHelp("The name of the latch.", valueName: "name"))
    var name: String

    @Option(help: "The namespace of the latch.")
    var namespace: String = LatchCluster.defaultNamespace
}

/// The options of the verbs that hold a latch.
struct HoldingOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The number of participants that may hold the latch at once, 1 to 1000. All must name the same number.",
            valueName: "count"))
    var slots: Int = 1

    @Option(
        help: ArgumentHelp(
            "A text to publish while this participant holds the latch, such as an address. At most 1024 bytes.",
            valueName: "text"))
    var publish: String?

    mutating func validate() throws {
        guard LatchCluster.slotCounts.contains(slots) else {
            throw ValidationError("--slots must be between 1 and 1000, not \(slots).")
        }
        if let publish, publish.utf8.count > 1_024 {
            throw ValidationError("--publish takes at most 1024 bytes, not \(publish.utf8.count).")
        }
    }
}

/// The option for the name of a participant.
struct ParticipantOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The name of this participant, for people to read. Default: host name, process id and four random digits.",
            valueName: "name"))
    var participant: String?

    mutating func validate() throws {
        if let participant, participant.isEmpty {
            throw ValidationError("--participant is empty.")
        }
    }

    /// Returns the given name, or a new one. The random digits are needed because a restarted
    /// container may have the same host name and process id.
    func makeName() -> String {
        if let participant { return participant }
        let process = ProcessInfo.processInfo
        return "\(process.hostName)-\(process.processIdentifier)-\(randomDigits())"
    }
}

/// Returns the error as text: the message, one line for each node, and advice.
func explain(_ error: LatchError) -> String {
    var lines = ["latchctl: \(error.message)"]
    lines += error.attempts.map { "  \($0.endpoint)  \($0.reason)" }
    if let advice = advice(for: error.code), !error.message.contains(advice.dropLast()) {
        lines.append(advice)
    }
    if error.reason == .slotsMismatch {
        lines.append(
            "All participants must name the same --slots: latchctl queue shows who takes part.")
    }
    return lines.joined(separator: "\n")
}

private func advice(for code: LatchError.Code) -> String? {
    switch code {
    case .unreachable:
        """
        Check that the nodes run and that --endpoints (or LATCHCTL_ENDPOINTS) names their client addresses.
        A node that does not answer in time may be waiting for a leader: latchctl status shows it.
        """
    case .noLeader:
        "A leader needs a majority of the nodes: latchctl status shows which are up."
    case .overloaded:
        "The cluster is at one of its limits; try again later."
    case .outcomeUnknown:
        "Look at the latch with latchctl history and latchctl queue before you repeat it."
    case .notFound:
        "latchctl list shows all latches."
    case .tokenMoved:
        "The latch has changed hands in the meantime: latchctl get shows its holder."
    case .mixedClusters:
        """
        Name only nodes of one cluster in --endpoints or LATCHCTL_ENDPOINTS.
        If they should be one, keep one cluster and let the other nodes join it: \(Installation.waysToRejoin)
        """
    case .invalidArgument, .sessionLost, .denied, .refused, .grantLost, .waitedTooLong, .shutDown:
        nil
    }
}
