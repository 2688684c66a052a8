import Foundation
import NIOCore
import NIOHTTP1
import NIOPosix
import RaftCore
import Sockets

/// The status of the other members, read from their sites. The site asks them at most once a
/// second, and only while the page is open somewhere.
enum PeerPages {
    /// The largest accepted answer. The status of a node is much smaller.
    private static let maximumBytes = 64 << 10

    /// Returns the status of each member. Members that do not answer are missing.
    static func read(
        _ members: [Member], _ group: any EventLoopGroup, _ settings: SiteSettings
    ) async -> [UInt16: NodePicture] {
        // With a longer wait, the page would call its own node's figures stale.
        let patience: TimeAmount = .milliseconds(
            Int64(min(max(settings.linkTimeoutMilliseconds, 700), 2_200)))
        return await withTaskGroup(of: NodePicture?.self) { tasks in
            for member in members {
                guard let page = Endpoint(member.status) else { continue }
                let id = member.id
                tasks.addTask {
                    let credentials = settings.credentials(for: page)
                    let bytes: Data? = try? await ClientBootstrap.ask(
                        page, on: group.next(), within: patience,
                        tls: {
                            credentials.map {
                                TLSHandler(diallingWith: $0, .http1, to: id.number, at: page)
                            }
                        },
                        { pipeline, promise in
                            try pipeline.addHTTPClientHandlers()
                            try pipeline.addHandler(
                                NIOHTTPClientResponseAggregator(maxContentLength: maximumBytes))
                            try pipeline.addHandler(Getter(page, promise))
                        })
                    guard let bytes,
                        let picture = try? JSONDecoder().decode(NodePicture.self, from: bytes),
                        picture.id == id.number
                    else { return nil }
                    return picture
                }
            }
            var pictures: [UInt16: NodePicture] = [:]
            for await picture in tasks {
                if let picture { pictures[picture.id] = picture }
            }
            return pictures
        }
    }
}

/// Requests the status of a node from one site.
private final class Getter: ChannelInboundHandler {
    typealias InboundIn = NIOHTTPClientResponseFull
    typealias OutboundOut = HTTPClientRequestPart

    private let page: Endpoint
    private let promise: EventLoopPromise<Data>

    init(_ page: Endpoint, _ promise: EventLoopPromise<Data>) {
        self.page = page
        self.promise = promise
    }

    func channelActive(context: ChannelHandlerContext) {
        let headers: HTTPHeaders = ["host": "\(page)", "connection": "close"]
        let head = HTTPRequestHead(
            version: .http1_1, method: .GET, uri: "/api/node", headers: headers)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let response = unwrapInboundIn(data)
        guard response.head.status == .ok, let body = response.body else {
            return promise.fail(ChannelError.eof)
        }
        promise.succeed(Data(body.readableBytesView))
    }
}
