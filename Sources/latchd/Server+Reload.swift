import GRPCEdge
import LatchFiles
import LatchNode
import Logging
import NIOPosix
import RaftStorage
import Sockets

extension Server {
    /// Reads the file again after each SIGHUP, until the task is cancelled.
    func reload(_ node: LatchNode, _ edge: GRPCServer, _ storage: RaftStorage) async {
        var running = self
        var watch = watchCertificates()
        defer { watch?.cancel() }
        for await _ in hangups {
            // A new watch looks at the certificates at once.
            watch?.cancel()
            watch = watchCertificates()
            let last = running.configuration
            do throws(ConfigurationFailure) {
                let next = try await readAgain()
                for warning in next.warnings where !warning.isForNewCluster {
                    logger.warning("configuration: \(warning.line(file: file))")
                }
                running.configuration = next.configuration
            } catch {
                for problem in error.problems {
                    logger.error("configuration refused: \(problem.line(file: file))")
                }
                node.refuseReload(error.problems.first.map { $0.line(file: file) } ?? "")
                continue
            }
            let next = running.configuration
            LogSink.standardError.settings = next.tuning.log
            node.reload(running.nodeSettings(of: storage))
            DescriptorLimit.raise(toServe: next.tuning.limits.clientConnections, logger)
            edge.reload(running.edgeSettings(of: node, storage.identity))
            logger.notice(
                "\(ConfigurationChange(started: configuration, last: last, next: next))")
        }
    }

    /// Reads the file as at the start of the process.
    private func readAgain() async throws(ConfigurationFailure) -> LoadedConfiguration {
        guard !FileBytes.isStream(file) else {
            throw refusal("", "it came from a stream, which cannot be read again.", at: .start)
        }
        // A file may block, so a thread for such work reads it.
        let result = try? await NIOThreadPool.singleton.runIfActive { [self] in
            Result { () throws(ConfigurationFailure) in
                var loaded = try ConfigurationLoader.load(path: file)
                try refuseOtherNode(loaded)
                _ = try loaded.readCredentials(file: file)
                return loaded
            }
        }
        guard let result else {
            throw refusal("", "it cannot be read while the node stops.", at: .start)
        }
        return try result.get()
    }

    /// Throws if the file belongs to another node. Its addresses would be wrong here.
    private func refuseOtherNode(_ next: LoadedConfiguration) throws(ConfigurationFailure) {
        let (own, other) = (configuration, next.configuration)
        guard own.cluster != other.cluster || own.node != other.node else { return }
        let key = own.cluster != other.cluster ? "cluster" : "node"
        throw refusal(
            key, "this is node \(own.node) of \(own.cluster), and stays it.",
            at: next.places[key] ?? .start)
    }

    private func refusal(
        _ key: String, _ message: String, at position: Position
    ) -> ConfigurationFailure {
        let problem = ConfigurationProblem(position: position, path: key, message: message)
        return ConfigurationFailure(file: file, problems: [problem])
    }

    private func watchCertificates() -> Task<Void, Never>? {
        credentials.map { credentials in
            Task { [logger] in
                await CertificateWatch(credentials: credentials, logger: logger).run()
            }
        }
    }
}
