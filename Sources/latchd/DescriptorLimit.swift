import Foundation
import Logging
import NIOCore

/// The limit on open files and connections of this process.
enum DescriptorLimit {
    /// The descriptors that no client may take: for files, event loops, peers, unfinished
    /// handshakes of the peer port, and connections that are being refused.
    private static let own: Int = 160 + 3 * System.coreCount
    /// The most connections of the status site.
    private static let viewers: Int = 256

    /// Returns how many connections the client port and the status site may have, so that the
    /// disk and the peers always get their descriptors.
    ///
    /// - Parameter connections: The number that the configuration allows the client port.
    static func shares(
        wanted connections: Int, of limit: Int = current
    ) -> (clients: Int, site: Int) {
        let rest = max(limit - own, limit / 3)
        let site = min(viewers, max(rest / 8, rest - connections))
        return (min(connections, rest - site), site)
    }

    static var current: Int {
        var limit = rlimit()
        return getrlimit(resource, &limit) == 0 ? Int(clamping: limit.rlim_cur) : .max
    }

    /// Raises the limit to the system's maximum. Many systems start a process with only 1,024, for
    /// the sake of old programs. Logs a warning if `connections` still do not fit.
    static func raise(toServe connections: Int, _ logger: Logger) {
        var limit = rlimit()
        guard getrlimit(resource, &limit) == 0 else { return }
        let most = limit.rlim_max
        limit.rlim_cur = most
        #if canImport(Darwin)
        // macOS refuses a higher value.
        limit.rlim_cur = min(most, rlim_t(OPEN_MAX))
        #endif
        setrlimit(resource, &limit)
        let served = shares(wanted: connections).clients
        guard served < connections else { return }
        logger.warning(
            """
            this process may open too few files for limits.client_connections: raise its limit \
            (LimitNOFILE, ulimit -n), or lower that one
            """,
            metadata: [
                "limit": "\(current)", "client_connections": "\(connections)",
                "served": "\(served)",
            ])
    }

    #if canImport(Glibc)
    private static let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    #else
    private static let resource = RLIMIT_NOFILE
    #endif
}
