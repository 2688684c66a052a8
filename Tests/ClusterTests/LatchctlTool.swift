import ClusterHarness
import Foundation
import LocalMachine

/// `latchctl` with the endpoints of a cluster, in its folder.
struct Tool {
    let cluster: TestCluster
    let endpoints: [String]
    private let timeout: String?

    /// - Parameter timeout: The `--timeout` of the calls that name none. Nil: that of latchctl.
    init(_ cluster: TestCluster, endpoints: [String]? = nil, timeout: String? = "1m") {
        self.cluster = cluster
        self.endpoints = endpoints ?? cluster.endpoints
        self.timeout = timeout
    }

    /// Starts latchctl.
    ///
    /// - Parameter identity: The directory with its certificate. Nil: none.
    func start(_ arguments: [String], as identity: String? = nil) throws -> NodeProcess {
        var words = arguments
        if let timeout, !words.contains("--timeout"), !["cert", "config"].contains(words[0]) {
            words.insert(
                contentsOf: ["--timeout", timeout], at: words.firstIndex(of: "--") ?? words.count)
        }
        return try NodeProcess(
            [BuiltPrograms.latchctl.path] + words, in: cluster.folder,
            environment: [
                "LATCHCTL_ENDPOINTS": endpoints.joined(separator: ","),
                "LATCHCTL_TLS": identity ?? "",
            ])
    }

    func run(_ arguments: [String]) async throws -> (code: Int32, text: String) {
        try await start(arguments).result()
    }
}
