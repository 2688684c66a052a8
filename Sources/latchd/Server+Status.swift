import GRPCEdge
import LatchNode
import Logging
import NIOCore
import RaftCore
import Sockets
import StatusSite

extension Server {
    /// Starts the site if the configuration has an address for it.
    ///
    /// - Throws: `StartFailure`, after it has stopped the node and the client port.
    func startSite(
        _ node: LatchNode, _ edge: GRPCServer, _ terms: TermMeter
    ) async throws -> StatusSite? {
        guard let settings = siteSettings else { return nil }
        let site = StatusSite(settings: settings, node: node, terms: terms, edge: edge)
        do {
            _ = try await site.start()
            logger.info(
                "status site started",
                metadata: ["page": "\(settings.page(at: settings.endpoint))"])
            return site
        } catch {
            await site.shutdown()
            await edge.shutdown(drainTimeout: .zero)
            await node.stop()
            throw StartFailure(.addressUnavailable, "status port: \(error)")
        }
    }

    private var siteSettings: SiteSettings? {
        guard let address = configuration.statusListen else { return nil }
        var settings = SiteSettings(
            endpoint: address, cluster: configuration.cluster, version: latchdVersion)
        settings.linkTimeoutMilliseconds = configuration.linkTimeoutMilliseconds
        let clients = configuration.tuning.limits.clientConnections
        settings.maximumConnections = DescriptorLimit.shares(wanted: clients).site
        settings.credentials = credentials
        settings.servesStrangers = configuration.isInsecure
        return settings
    }
}
