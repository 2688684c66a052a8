import ArgumentParser
import Foundation
import LatchFiles
import LatchNode
import Logging
import Sockets
import Synchronization

/// `latchd --dev`: the real node as a cluster of one, for a laptop and for tests.
final class DevelopmentNode: Sendable {
    /// The first ports that clients and the manual use by default.
    static let clientPort = 7401
    static let pagePort = 7501

    private let configuration: NodeConfiguration
    private let page: Endpoint
    private let printsJSON: Bool
    private let endsWithInput: Bool
    private let isAnnounced = Atomic<Bool>(false)

    /// Runs a node until a signal.
    static func run(_ options: DevelopmentOptions) async throws {
        // All other signals keep their effect, so the node ends with its terminal.
        signal(SIGPIPE, SIG_IGN)
        do {
            let node = try DevelopmentNode(options)
            defer { node.unlinkData() }
            var server = Server(
                file: "", configuration: node.configuration, bootstrap: true,
                logger: node.configuration.tuning.log.logger(label: "latchd", sink: .standardError))
            server.development = node
            try await server.runUntilSignal()
            LogSink.standardError.flush()
        } catch let failure as StartFailure {
            LogSink.standardError.flush()
            let advice =
                failure.status == .addressUnavailable
                ? "\nDoes another node run? latchd --dev --free-ports takes other ports." : ""
            Terminal.complain("latchd: \(failure)\(advice)")
            throw ExitCode(failure.status.rawValue)
        }
    }

    private init(_ options: DevelopmentOptions) throws {
        func address(_ given: Endpoint?, usually port: Int) throws -> Endpoint {
            if let given { return given }
            return options.freePorts
                ? try DevelopmentNode.reservePort() : Endpoint.loopback(port: port)
        }
        let given = try options.addresses()
        let client = try address(given.listen, usually: DevelopmentNode.clientPort)
        let page = try address(given.page, usually: DevelopmentNode.pagePort)
        let peer = try DevelopmentNode.reservePort()
        let member = NodeConfiguration.Member(
            id: 1, peer: peer, client: given.advertise ?? client, status: page)
        var configuration = NodeConfiguration(
            cluster: "dev", node: 1, dataDirectory: try DevelopmentNode.makeFolder(),
            peerListen: peer,
            clientListen: client, members: [member], statusListen: page)
        configuration.tuning.log.level = .warning
        self.configuration = configuration
        self.page = page
        printsJSON = options.json
        endsWithInput = options.untilEOF
    }

    /// Removes the names of the data. The storage works on with its open files, and the system
    /// frees them however the process ends.
    func unlinkData() {
        try? FileManager.default.removeItem(atPath: configuration.dataDirectory)
    }

    /// Prints the addresses as soon as `node` decides calls. Call this after the ports are open.
    func announce(_ node: LatchNode) {
        node.observeReadiness { [self] readiness in
            guard readiness == .ready, !isAnnounced.exchange(true, ordering: .relaxed) else {
                return
            }
            // The output and the input may block, and the node's loop must not.
            Thread.detachNewThread { [self] in
                Terminal.say(printsJSON ? json : greeting)
                guard endsWithInput else { return }
                while (try? FileBytes.read("-", atMost: 4_096))?.count == 4_096 {}
                kill(getpid(), SIGTERM)
            }
        }
    }

    private var json: String {
        """
        {"endpoint":"\(configuration.clientListen)","page":"http://\(page)/","pid":\(getpid()),\
        "version":"\(latchdVersion)"}
        """
    }

    private var greeting: String {
        let client = configuration.clientListen
        let isFound =
            client == Endpoint.loopback(port: Self.clientPort)
            && ProcessInfo.processInfo.environment["LATCHCTL_ENDPOINTS", default: ""].isEmpty
        let export = isFound ? "" : "  export LATCHCTL_ENDPOINTS=\(shellWord("\(client)"))\n"
        return """
            latchd \(latchdVersion) serves \(client). It is a single node, and its data is gone when it ends (Ctrl-C).

            Try this in another terminal:
            \(export)  latchctl run report -- date    # runs a command while it holds the latch "report"
              latchctl why report            # who held it, and why that ended

            The page: http://\(page)/
            """
    }

    private static func makeFolder() throws(StartFailure) -> String {
        let wanted = ProcessInfo.processInfo.environment["TMPDIR", default: ""]
        let parent = wanted.isEmpty ? "/tmp" : wanted
        var path = Array("\(parent)/latchd-dev-XXXXXX".utf8CString)
        guard mkdtemp(&path) != nil else {
            let reason = String(cString: strerror(errno))
            throw StartFailure(
                .cannotCreateData,
                "cannot make a directory in \(quoted(parent)): \(reason). Name another one in TMPDIR."
            )
        }
        return String(decoding: path.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// Returns a free address on loopback. The members must be known before the node listens, so a
    /// socket that never listens keeps the port: the system then gives it to nobody who asks for a
    /// free one, and the node can still listen on it.
    private static func reservePort() throws(StartFailure) -> Endpoint {
        #if canImport(Glibc)
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        #else
        let descriptor = socket(AF_INET, SOCK_STREAM, 0)
        #endif
        var isOn: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isOn, 4)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
        var size = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isBound = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { general in
                bind(descriptor, general, size) == 0 && getsockname(descriptor, general, &size) == 0
            }
        }
        guard isBound else {
            let reason = String(cString: strerror(errno))
            throw StartFailure(.systemError, "no port of 127.0.0.1 is to be had: \(reason)")
        }
        return Endpoint.loopback(port: Int(UInt16(bigEndian: address.sin_port)))
    }
}
