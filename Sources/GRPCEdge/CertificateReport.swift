package import Sockets

/// The certificate of a server, and the clients that need a new one before an old authority may go.
package struct CertificateReport: Sendable {
    /// The time until the server's certificate ends, or an authority that it stands on.
    package let secondsLeft: Int
    /// A sentence for each certificate that is near its end.
    package let warnings: [String]
    /// The number of the authority that has issued it.
    package let authority: UInt64
    /// A digest of each authority that the server trusts.
    package let trustedAuthorities: [UInt64]
    /// Whether it trusts both authorities of a rotation.
    package let trustsOldAuthority: Bool
    /// Some of the clients that show the certificate of another authority, with their addresses.
    package let outdatedClients: [String]
    /// The reason why its newest files cannot be used. Nil if they are in use.
    package let problem: TLSFailure?
}

extension ConnectionShard {
    private static let longestList = 20

    /// Nil if the server has no certificates.
    var certificates: CertificateReport? {
        guard let credentials = shared.settings.credentials else { return nil }
        let own = credentials.current
        // Every new client asks for the status, so this looks at all connections only if it must.
        let outdated =
            own.isRotating
            ? members.values.lazy.compactMap { $0.outdatedClient(of: own) }
                .prefix(Self.longestList) + credentials.outdatedReaders : []
        return CertificateReport(
            secondsLeft: own.secondsLeft, warnings: own.nearEnds.map(\.warning),
            authority: own.authority, trustedAuthorities: own.trustedAuthorities,
            trustsOldAuthority: own.trustsOldAuthority,
            outdatedClients: Set(outdated).sorted(), problem: credentials.problem)
    }
}

extension Connection {
    /// Whether the client still shows the certificate of the authority that goes.
    func isOutdated(beside own: Credentials) -> Bool {
        guard own.isRotating, case .known = caller else { return false }
        return tls?.authority != own.authority
    }

    fileprivate func outdatedClient(of own: Credentials) -> String? {
        guard isOutdated(beside: own), case .known(let identity) = caller else { return nil }
        return "\(identity.name) at \(client.ip ?? address)"
    }
}
