import Foundation
import LocalMachine
import NIOCore
import NIOPosix
import Testing

@Suite("A node that is asked to stop")
struct StopTests {
    @Test("after SIGTERM with an open page the node exits with 0, and logs nothing above info")
    func silence() async throws {
        let latchd = try LatchdProcess(environment: [:])
        defer { latchd.kill() }
        // A ready node has no write under way, so it cannot warn of a slow disk.
        try #require(
            await comesTrue { await latchd.answer(to: "/readyz") == "HTTP/1.1 200 OK" })
        // Like a browser, keep the connection open between two requests.
        let viewer = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: latchd.statusPort) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try NIOAsyncChannel<ByteBuffer, ByteBuffer>(
                        wrappingChannelSynchronously: channel)
                }
            }
        try await viewer.executeThenClose { inbound, outbound in
            try await outbound.write(
                ByteBuffer(string: "GET /api/overview HTTP/1.1\r\nhost: x\r\n\r\n"))
            var (parts, answer) = (inbound.makeAsyncIterator(), "")
            while !answer.contains("\"members\""), let part = try await parts.next() {
                answer += String(buffer: part)
            }
            #expect(answer.hasPrefix("HTTP/1.1 200"))
            latchd.terminate()
            #expect(latchd.exitCode() == 0)
            // The connection ends with the node.
            while let _ = try? await parts.next() {}
        }
        // Ignore the lines from the start, which may warn about a cluster of one node.
        let output = latchd.output
        let stopping = try #require(output.range(of: "stopping: handing leadership over"))
        #expect(output[stopping.upperBound...].contains("stopped"))
        let loud = output[stopping.upperBound...].split(separator: "\n").filter { line in
            let level = line.split(separator: " ").dropFirst().first
            return level != "info" && level != "notice"
        }
        #expect(loud == [])
    }
}
