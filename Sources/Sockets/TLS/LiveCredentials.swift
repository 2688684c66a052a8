import Synchronization

/// The credentials in a directory. They change while the process runs, when their files do.
package final class LiveCredentials: Sendable {
    /// The result of a look at the files.
    package enum News: Equatable, Sendable {
        case unchanged
        case replaced
        /// The files do not fit together. The old credentials stay in use.
        case unusable(TLSFailure)
    }

    private struct State {
        var credentials: Credentials
        var problem: TLSFailure?
        /// When a reader of the status site last showed the certificate of the authority that goes.
        var outdatedReaders: [String: ContinuousClock.Instant] = [:]
    }

    private let directory: String
    private let owner: PeerIdentity?
    private let dials: Bool
    private let state: Mutex<State>

    /// Reads the directory.
    ///
    /// - Parameters:
    ///   - owner: The node that listens with the certificate. Nil: anybody, who only dials.
    ///   - dials: Whether the certificate must be able to open connections.
    package init(
        directory: String, of owner: PeerIdentity? = nil, dials: Bool = true
    ) throws(TLSFailure) {
        self.directory = directory
        self.owner = owner
        self.dials = dials
        let files: Credentials.Files = try Credentials.Files(directory: directory)
        state = Mutex(State(credentials: try Self.read(files, owner, dials)))
    }

    private static func read(
        _ files: Credentials.Files, _ owner: PeerIdentity?, _ dials: Bool,
        replacing old: Credentials? = nil
    ) throws(TLSFailure) -> Credentials {
        let credentials = try Credentials(files, replacing: old)
        guard credentials.identity == owner ?? credentials.identity else {
            throw TLSFailure(
                "tls.crt is for \(credentials.identity), not for \(owner ?? credentials.identity)")
        }
        let rehearsal: Rehearsal = try Rehearsal(credentials)
        if case .node? = owner?.role, let failure = rehearsal.asListener { throw failure }
        if dials, let failure = rehearsal.asDialler { throw failure }
        return credentials
    }

    /// The credentials for a new connection.
    package var current: Credentials { state.withLock { $0.credentials } }

    /// The reason why the newest files cannot be used. Nil if they are in use.
    package var problem: TLSFailure? { state.withLock { $0.problem } }

    /// The readers of the status site that still need the authority that goes.
    package var outdatedReaders: [String] {
        state.withLock { state in
            state.outdatedReaders.filter { $0.value + Credentials.memory > .now }.keys.sorted()
        }
    }

    /// Notes which authority a reader of the status site needs.
    ///
    /// - Parameter authority: The number of the authority of its certificate.
    package func note(_ reader: String, of authority: UInt64) {
        state.withLock { state in
            guard state.credentials.isRotating, authority != state.credentials.authority else {
                state.outdatedReaders[reader] = nil
                return
            }
            state.outdatedReaders = state.outdatedReaders.filter {
                $0.key != reader && $0.value + Credentials.memory > .now
            }
            if state.outdatedReaders.count < Credentials.mostClients {
                state.outdatedReaders[reader] = .now
            }
        }
    }

    /// Reads the files again. Copying several files takes a moment, so a wrong set often becomes
    /// right by itself. This blocks: call it on no event loop.
    package func refresh() -> News {
        do throws(TLSFailure) {
            let files = try Credentials.Files(directory: directory)
            let old = current
            guard files != old.files else {
                state.withLock { $0.problem = nil }
                return .unchanged
            }
            let new = try Self.read(files, owner, dials, replacing: old)
            state.withLock { $0 = State(credentials: new) }
            return .replaced
        } catch {
            state.withLock { $0.problem = error }
            return .unusable(error)
        }
    }
}
