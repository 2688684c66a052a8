import NIOCore
package import Sockets

/// The settings of a status site.
package struct SiteSettings: Sendable {
    /// The address to listen on.
    package var endpoint: Endpoint
    /// The name of the cluster.
    package var cluster: String
    /// The version of this program.
    package var version: String
    /// The certificates for everything but loopback. Nil: the site speaks plain HTTP.
    package var credentials: LiveCredentials?
    /// Whether callers without a certificate see everything.
    package var servesStrangers = false
    /// The number of connections that may be open at once.
    package var maximumConnections: Int = 256
    /// That of the links between the nodes. Over slow ones, the other sites get more time.
    package var linkTimeoutMilliseconds: UInt64 = 0
    /// The time in which the node's loop must answer. Tests raise it.
    var patience: TimeAmount = Health.patience

    /// Returns the address of the page at `site` for a browser.
    package func page(at site: Endpoint) -> String {
        "\(credentials(for: site) == nil ? "http" : "https")://\(site)/"
    }

    /// Returns the certificates for a connection to or at `site`.
    func credentials(for site: Endpoint) -> Credentials? {
        site.isLoopback ? nil : credentials?.current
    }

    package init(endpoint: Endpoint, cluster: String, version: String) {
        self.endpoint = endpoint
        self.cluster = cluster
        self.version = version
    }
}
