import ArgumentParser
import Sockets

/// The command line of `latchd --dev`.
struct DevelopmentOptions: ParsableArguments {
    @Flag(help: "Run a single node on loopback, without a file. Its data is gone at the end.")
    var dev = false

    @Option(help: .init("The address for clients. (default: 127.0.0.1:7401)", valueName: "address"))
    var listen: String?

    @Option(help: .init("The address of the page. (default: 127.0.0.1:7501)", valueName: "address"))
    var page: String?

    @Option(
        help: .init(
            "The address that clients are told, if a proxy stands before the node.",
            valueName: "address"))
    var advertise: String?

    @Flag(help: "Take free ports instead of the default ones.")
    var freePorts = false

    @Flag(help: "Print one line of JSON when the node serves: endpoint, page, pid and version.")
    var json = false

    @Flag(
        name: .customLong("until-eof"),
        help: "End when standard input ends, so that the node cannot outlive a test.")
    var untilEOF = false

    func validate() throws {
        let given: KeyValuePairs<String, Bool> = [
            "--listen": listen != nil, "--page": page != nil, "--advertise": advertise != nil,
            "--free-ports": freePorts, "--json": json, "--until-eof": untilEOF,
        ]
        if !dev, let option = given.first(where: { $0.value }) {
            throw ValidationError("\(option.key) has a meaning only with --dev.")
        }
        _ = try addresses()
    }

    /// Returns the addresses that the options name.
    func addresses() throws -> (listen: Endpoint?, page: Endpoint?, advertise: Endpoint?) {
        try (
            Self.loopback(listen, of: "--listen", usualPort: DevelopmentNode.clientPort),
            Self.loopback(page, of: "--page", usualPort: DevelopmentNode.pagePort),
            Self.loopback(advertise, of: "--advertise", usualPort: DevelopmentNode.clientPort)
        )
    }

    private static func loopback(
        _ text: String?, of option: String, usualPort: Int
    ) throws -> Endpoint? {
        guard let text else { return nil }
        // The parser's own examples are addresses of other machines, which would be refused next.
        guard let endpoint = try? Endpoint(parsing: text, usualPort: usualPort) else {
            throw ValidationError(
                "\(option) takes a loopback address with a port, such as 127.0.0.1:\(usualPort), not \(quoted(text))."
            )
        }
        guard endpoint.isLoopback else {
            throw ValidationError(
                """
                \(option): \(endpoint) is no loopback address. A node of --dev has no certificates and keeps no \
                data, so it serves only this machine. Other machines need a node with --config.
                """)
        }
        // A name could lead anywhere.
        return Endpoint(host: endpoint.machine, port: endpoint.port)
    }
}
