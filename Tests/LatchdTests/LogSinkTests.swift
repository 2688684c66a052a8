import Foundation
import LatchCertificates
import LocalMachine
import Logging
import Sockets
import Testing

@testable import latchd

@Suite("The output of the log")
struct LogSinkTests {
    private func sink(_ pipe: Pipe, maximumBytes: Int = 1 << 20) -> LogSink {
        LogSink(descriptor: pipe.fileHandleForWriting.fileDescriptor, maximumBytes: maximumBytes)
    }

    /// Waits for the lines of the sink, and returns them.
    private func output(of sink: LogSink, in pipe: Pipe) throws -> String {
        #expect(sink.flush(atMost: 60))
        sink.close()
        try pipe.fileHandleForWriting.close()
        return String(decoding: pipe.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
    }

    @Test("the watch of the certificates logs one that is near its end")
    func nearEnd() async throws {
        let path = FileManager.default.temporaryDirectory.path + "/latchd-log-\(UUID())"
        try "".write(toFile: path, atomically: false, encoding: .utf8)
        defer { try? FileManager.default.removeItem(atPath: path) }
        let file = try #require(FileHandle(forWritingAtPath: path))
        let sink = LogSink(descriptor: file.fileDescriptor)
        let logger = NodeConfiguration.Log().logger(label: "test", sink: sink)
        let life: Range<Int> = -7_776_000..<300_000
        let own = try credentials(.node(1), by: Authority(cluster: "demo"), lasting: life)
        let watch = Task { await CertificateWatch(credentials: own, logger: logger).run() }
        let isLogged = try await comesTrue {
            try String(contentsOfFile: path, encoding: .utf8).contains("node 1 ends in 3 days")
        }
        watch.cancel()
        await watch.value
        #expect(isLogged && sink.flush(atMost: 60))
        sink.close()
        try file.close()
    }

    @Test("lines come out in order, and flush waits for them")
    func order() throws {
        let pipe = Pipe()
        let sink = sink(pipe)
        for number in 1...100 { sink.write("line \(number)") }
        let text = try output(of: sink, in: pipe)
        #expect(text == (1...100).map { "line \($0)\n" }.joined())
    }

    /// Returns the number of whole lines in the output, and the number of lines that it reports as
    /// lost.
    private func accounted(_ output: String) -> (lines: Int, told: Int) {
        let whole = output.split(separator: "\n", omittingEmptySubsequences: false).dropLast()
        let notices = whole.filter { $0.hasPrefix("{") }
        let told = notices.compactMap { notice -> Int? in
            guard let object = try? JSONSerialization.jsonObject(with: Data(notice.utf8)),
                let fields = (object as? [String: Any])?["fields"] as? [String: String]
            else { return nil }
            return fields["lines"].flatMap { Int($0) }
        }
        return (whole.count - notices.count, told.reduce(0, +))
    }

    @Test("a pipe without a reader blocks no writer, and lost lines are counted and reported (P10)")
    func fullPipe() throws {
        let pipe = Pipe()
        let sink = sink(pipe, maximumBytes: 256 << 10)
        sink.settings.format = .json
        let line = String(repeating: "x", count: 999)
        // Nobody reads before all calls have returned.
        for _ in 0..<2_000 { sink.write(line) }
        #expect(!sink.flush(atMost: 0.01))
        // A pipe holds 64 KiB. One batch of 256 KiB is being written, and one waits. So most of the
        // 2 MB is lost.
        let dropped = sink.droppedCount
        #expect(dropped > 1_000)
        var output = ""
        let deadline = ContinuousClock.now + .seconds(60)
        // The notice may be in the middle, because waiting lines can follow it.
        while accounted(output).told + accounted(output).lines < 2_000,
            ContinuousClock.now < deadline
        {
            output += String(decoding: pipe.fileHandleForReading.availableData, as: UTF8.self)
        }
        #expect(accounted(output).told == dropped)
        #expect(accounted(output).lines == 2_000 - dropped)
        sink.close()
        #expect(sink.flush(atMost: 60))
        withExtendedLifetime(pipe) {}
    }

    @Test("the reason for the end is the last line, also after dropped lines and before later ones")
    func lastLine() throws {
        let pipe = Pipe()
        let sink = sink(pipe, maximumBytes: 10)
        sink.write("too long for the buffer")
        sink.end(with: "halted", ["reason": "disk"])
        sink.write("started")
        sink.end(with: "another reason")
        let text = try output(of: sink, in: pipe)
        #expect(
            text.split(separator: "\n").map { $0.dropFirst(25) } == [
                "warning  log lines were dropped: nobody read them in time lines=1",
                "critical halted reason=disk",
            ])
    }

    @Test("the handler merges its own fields with the event's; the event's win")
    func handler() throws {
        let pipe = Pipe()
        let sink = sink(pipe)
        var settings = NodeConfiguration.Log()
        settings.level = .notice
        var logger = settings.logger(label: "latchd", sink: sink)
        logger[metadataKey: "server"] = "1"
        logger[metadataKey: "term"] = "1"
        logger.info("not shown")
        logger.notice("became leader", metadata: ["term": "2"])
        let text = try output(of: sink, in: pipe)
        #expect(text.dropFirst(24) == " notice   became leader server=1 term=2\n")
    }
}
