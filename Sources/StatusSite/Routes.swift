import Foundation
import LatchMachine
import LatchNode
import NIOCore
import NIOHTTP1
import Sockets

/// Answers the requests for all paths. The site only reads.
struct Routes: Sendable {
    let settings: SiteSettings
    let node: LatchNode
    let readings: Shared<Reading>
    let peers: Shared<[UInt16: NodePicture]>
    let latches: LatchPictures
    let search: LaneSearch
    /// Has its own thread, so that no search delays an alert.
    let scrapes: StateReader
    let viewers: Viewers

    /// The parts of the page's script. They come as one file, so a viewer needs few connections.
    static let script: [UInt8] = Array(
        [
            PackageResources.text_js, PackageResources.address_js, PackageResources.nodes_js,
            PackageResources.axis_js, PackageResources.story_js, PackageResources.lanes_js,
            PackageResources.tables_js, PackageResources.tip_js, PackageResources.page_js,
        ].joined())

    func answer(_ request: PageRequest, for caller: Caller) async -> PageAnswer {
        switch request.path {
        case "/": file(PackageResources.index_html, "text/html; charset=utf-8")
        case "/page.css": file(PackageResources.page_css, "text/css; charset=utf-8")
        case "/page.js": file(Self.script, "text/javascript; charset=utf-8")
        case "/livez": await livez()
        case "/readyz": await readyz(request)
        case "/metrics": await metrics(request, for: caller)
        case "/api/node": await json { await ownPicture().picture }
        case "/api/overview": await viewed { await overview() }
        case "/api/lanes": await viewed { await lanes(request) }
        case "/api/latches": await viewed { await page(request) }
        case "/api/latch": await viewed { await detail(request) }
        default:  // default: open set (paths)
            plain(.notFound, "there is no such page; / shows the cluster\n")
        }
    }

    /// Returns the answer to a caller that may not see this page, or nil if it may. Health checks
    /// are for everybody.
    func refusal(of request: PageRequest, by caller: Caller) -> PageAnswer? {
        guard var name = caller.name, !["/livez", "/readyz"].contains(request.path) else {
            return nil
        }
        let text: String
        if case .known(let identity) = caller {
            guard case .client = identity.role, request.path != "/metrics",
                !node.access.allows(name, .observe, on: nil)
            else { return nil }
            let command = latchctlCommand("access allow", [name, "observe", "*"], namespace: "*")
            text =
                "\(name) may not observe all latches. An administrator can change that:\n"
                + "  \(command ?? "latchctl access")\n"
        } else {
            // No rule opens the site to strangers, so the log must not suggest one for them.
            name = "a reader of the status site without a certificate"
            text =
                "this page is for clients of the cluster: use https and a certificate "
                + "(latchctl cert client NAME makes one)\n"
        }
        guard settings.servesStrangers else { return plain(.forbidden, text) }
        let denial = Denial(caller: name, right: .observe, latch: nil)
        node.loop.execute { [node] in node.report(denial) }
        return nil
    }

    // MARK: Health and metrics

    private func health(_ reading: Reading) -> Health {
        Health(reading.node)
    }

    private func livez() async -> PageAnswer {
        let loop = node.loop
        let answers =
            await Reading.inTime(settings.patience) { try await loop.submit {}.get() } != nil
        return plain(
            answers ? .ok : .serviceUnavailable, answers ? "alive\n" : Health.silence + "\n")
    }

    private func readyz(_ request: PageRequest) async -> PageAnswer {
        let health = health(await readings.current())
        let isVerbose = request.query["verbose"] != nil
        return plain(
            health.takesClients ? .ok : .serviceUnavailable, health.text(verbose: isVerbose))
    }

    private func metrics(_ request: PageRequest, for caller: Caller) async -> PageAnswer {
        // Nodes, and strangers in a trial, see the page without a right. So they see all names.
        let reader: String? =
            if case .known(let identity) = caller, case .node = identity.role {
                nil
            } else {
                settings.servesStrangers ? nil : caller.name
            }
        async let jobs: String? = scrapes.read { state, _ in
            let access: AccessRules = state.machine.access
            return Metrics.jobs(state) { name in
                !request.isForeign && reader.map { access.allows($0, .observe, on: name) } ?? true
            }
        }
        let reading = await readings.current()
        let text = Metrics.text(
            reading, health: health(reading), settings: settings, node: node.settings)
        return answer(.ok, Exposition.contentType, ByteBuffer(string: await (jobs ?? "") + text))
    }

    // MARK: JSON

    private func ownPicture() async -> (reading: Reading, picture: NodePicture) {
        let reading = await readings.current()
        return (reading, NodePicture(reading, health(reading), settings, node.settings))
    }

    private func overview() async -> Overview? {
        async let others = peers.current()
        let own = await ownPicture()
        return Overview(
            own.reading, own: own.picture, others: await others, settings, node.settings)
    }

    private func lanes(_ request: PageRequest) async -> Lanes? {
        let query = request.query
        if let name = query["name"] {
            return await search.answer(
                .latch(PrimitiveName(namespace: query["namespace"] ?? "", name: name)))
        }
        let skip = query["skip"].flatMap { Int($0) } ?? 0
        return await search.answer(
            .list(
                words: String((query["q"] ?? "").prefix(256)),
                skip: min(max(skip, 0), LaneSearch.deepest)))
    }

    private static let rowsShown = 1...200

    private func page(_ request: PageRequest) async -> LatchPage? {
        let query = request.query
        let limit = query["limit"].flatMap { Int($0) } ?? 50
        return await latches.page(
            search: String((query["q"] ?? "").prefix(256)),
            after: query["after"].flatMap { PrimitiveName(pageToken: $0) },
            limit: min(max(limit, Self.rowsShown.lowerBound), Self.rowsShown.upperBound))
    }

    private func detail(_ request: PageRequest) async -> LatchDetail? {
        let query = request.query
        return await latches.detail(
            PrimitiveName(
                namespace: query["namespace"] ?? "", name: query["name"] ?? ""))
    }

    /// Answers a request of the page, unless too many viewers are connected.
    private func viewed(_ make: () async -> (some Encodable)?) async -> PageAnswer {
        guard !viewers.areTooMany else {
            var response = plain(.serviceUnavailable, "too many browsers show this page\n")
            response.headers.add(name: "connection", value: "close")
            return response
        }
        return await json(make)
    }

    private func json(_ make: () async -> (some Encodable)?) async -> PageAnswer {
        let encoder = JSONEncoder()
        // Sorted keys give equal text for equal data, so the page does not draw it again.
        encoder.outputFormatting = .sortedKeys
        guard let value = await make(), let bytes = try? encoder.encode(value) else {
            return plain(.serviceUnavailable, "the node did not answer\n")
        }
        return answer(.ok, "application/json", ByteBuffer(string: printableJSON(bytes)))
    }

    // MARK: Answers

    private func file(_ bytes: [UInt8], _ type: String) -> PageAnswer {
        answer(.ok, type, ByteBuffer(bytes: bytes))
    }

    func plain(_ status: HTTPResponseStatus, _ text: String) -> PageAnswer {
        answer(status, "text/plain; charset=utf-8", ByteBuffer(string: text))
    }

    /// The security headers. The name of a latch may be an attack. So only the site's own script
    /// runs, the page loads nothing from other sites, and other sites cannot read or frame it.
    private static let security = [
        (
            "Content-Security-Policy",
            "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
                + "img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        ),
        ("X-Content-Type-Options", "nosniff"),
        ("Referrer-Policy", "no-referrer"),
        ("Cross-Origin-Resource-Policy", "same-origin"),
        ("Cache-Control", "no-store"),
    ]

    private func answer(
        _ status: HTTPResponseStatus, _ type: String, _ body: ByteBuffer
    ) -> PageAnswer {
        PageAnswer(
            status: status, headers: HTTPHeaders([("Content-Type", type)] + Self.security),
            body: body)
    }
}
