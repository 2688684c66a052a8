import Foundation
import LocalMachine
import NIOCore
import NIOPosix
import Testing

/// The built `latchd` as a process. It is a new cluster of one node in a temporary folder.
final class LatchdProcess: Sendable {
    private let process = Process()
    private let folder: URL
    private let log: URL
    /// The port of its status site.
    let statusPort: Int

    /// - Parameters:
    ///   - environment: Variables to add to those of this process.
    ///   - output: The destination of its output and log. Nil: a file, see ``output``.
    ///   - before: A shell command to run before the node starts, such as `ulimit -n 64`.
    init(
        environment added: [String: String], output place: FileHandle? = nil, before: String = ":"
    ) throws {
        folder = FileManager.default.temporaryDirectory.appendingPathComponent(
            "latchd-test-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        let configuration = folder.appendingPathComponent("node.yaml")
        let (peer, client, status) = (FreePorts.takeOne(), FreePorts.takeOne(), FreePorts.takeOne())
        statusPort = status
        try """
        cluster: test
        node: 1
        data: data
        members:
          - {id: 1, peer: "127.0.0.1:\(peer)", client: "127.0.0.1:\(client)"}
        status: "127.0.0.1:\(status)"

        """.write(to: configuration, atomically: true, encoding: .utf8)
        log = folder.appendingPathComponent("log")
        try Data().write(to: log)
        let output = try place ?? FileHandle(forWritingTo: log)
        process.executableURL = URL(fileURLWithPath: "/bin/sh")
        process.arguments = [
            "-c", before + "; exec \"$0\" \"$@\"", BuiltPrograms.latchd.path,
            "--config", configuration.path, "--bootstrap",
        ]
        process.standardOutput = output
        process.standardError = output
        var environment = ProcessInfo.processInfo.environment
        environment["SWIFT_BACKTRACE"] = "enable=no"
        process.environment = environment.merging(added) { $1 }
        try process.run()
    }

    deinit { try? FileManager.default.removeItem(at: folder) }

    var output: String { (try? String(contentsOf: log, encoding: .utf8)) ?? "" }

    var isRunning: Bool { process.isRunning }

    /// Returns the first line of the answer of its site. Nil if there is none.
    func answer(to path: String) async -> String? {
        let viewer = try? await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: statusPort) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try NIOAsyncChannel<ByteBuffer, ByteBuffer>(
                        wrappingChannelSynchronously: channel)
                }
            }
        let text = try? await viewer?.executeThenClose { inbound, outbound in
            try await outbound.write(ByteBuffer(string: "GET \(path) HTTP/1.1\r\nhost: x\r\n\r\n"))
            var answer = ""
            for try await part in inbound {
                answer += String(buffer: part)
                if answer.contains("\r\n") { break }
            }
            return answer
        }
        return text?.components(separatedBy: "\r\n").first
    }

    /// Sends SIGTERM.
    func terminate() { process.terminate() }

    func send(_ signal: Int32) { Foundation.kill(process.processIdentifier, signal) }

    /// Waits for the end of the process, and returns its exit code.
    func exitCode() -> Int32 {
        process.waitUntilExit()
        return process.terminationStatus
    }

    /// Sends `kill -9` if the process still runs.
    func kill() {
        guard process.isRunning else { return }
        Foundation.kill(process.processIdentifier, SIGKILL)
        process.waitUntilExit()
    }
}
