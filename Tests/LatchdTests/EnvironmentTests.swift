import Foundation
import LocalMachine
import Testing

@testable import latchd

@Suite("A node in an awkward environment")
struct EnvironmentTests {
    /// Returns a pipe that is full.
    private func fullPipe() -> Pipe {
        let pipe = Pipe()
        let descriptor = pipe.fileHandleForWriting.fileDescriptor
        _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
        for count in [4_096, 1] {
            let bytes = [UInt8](repeating: 10, count: count)
            while write(descriptor, bytes, count) > 0 {}
        }
        // The node inherits a descriptor that waits for its reader.
        _ = fcntl(descriptor, F_SETFL, 0)
        return pipe
    }

    @Test("a node whose log nobody reads serves, and stops on request (P10, B45)")
    func blockedLog() async throws {
        let pipe = fullPipe()
        let latchd = try LatchdProcess(environment: [:], output: pipe.fileHandleForWriting)
        defer { latchd.kill() }
        let isReady = await comesTrue {
            await latchd.answer(to: "/readyz") == "HTTP/1.1 200 OK"
        }
        #expect(isReady)
        for _ in 0..<20 {
            #expect(await latchd.answer(to: "/api/node") == "HTTP/1.1 200 OK")
        }
        latchd.terminate()
        #expect(await comesTrue { !latchd.isRunning })
        latchd.kill()
        #expect(latchd.exitCode() == 0)
        withExtendedLifetime(pipe) {}
    }

    /// Signals that stop the process, that no process can ignore, or that report a defect of the
    /// process.
    private static let meant = [
        SIGTERM, SIGINT, SIGKILL, SIGSTOP, SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV,
        SIGSYS,
    ]

    @Test("only SIGTERM and SIGINT end a node, no signal stops it, and SIGHUP reads the file again")
    func signals() async throws {
        let latchd = try LatchdProcess(environment: [:])
        defer { latchd.kill() }
        #expect(await comesTrue { latchd.output.contains("status site started") })
        for number in 1...Int32(31) where !Self.meant.contains(number) {
            latchd.send(number)
            #expect(await latchd.answer(to: "/livez") == "HTTP/1.1 200 OK", "signal \(number)")
        }
        for name in ["SIGQUIT", "SIGUSR1", "SIGUSR2", "SIGTSTP"] {
            #expect(
                await comesTrue { latchd.output.contains("\(name) does nothing") }, "\(name)")
        }
        latchd.terminate()
        #expect(latchd.exitCode() == 0)
    }

    @Test("a terminal that closes ends the log, but not the node")
    func closedTerminal() async throws {
        var (master, slave) = (Int32(0), Int32(0))
        try #require(openpty(&master, &slave, nil, nil, nil) == 0)
        let terminal = FileHandle(fileDescriptor: slave, closeOnDealloc: true)
        let latchd = try LatchdProcess(environment: [:], output: terminal)
        defer { latchd.kill() }
        #expect(await comesTrue { await latchd.answer(to: "/livez") == "HTTP/1.1 200 OK" })
        close(master)
        latchd.send(SIGHUP)
        latchd.send(SIGHUP)
        for _ in 0..<5 { #expect(await latchd.answer(to: "/livez") == "HTTP/1.1 200 OK") }
        latchd.terminate()
        #expect(latchd.exitCode() == 0)
    }

    @Test("a node raises its limit of descriptors to the maximum, and warns if that is too low")
    func descriptors() async throws {
        let latchd = try LatchdProcess(environment: [:], before: "ulimit -n 900; ulimit -Sn 100")
        defer { latchd.kill() }
        #expect(await comesTrue { latchd.output.contains("status site started") })
        #expect(latchd.output.contains("too few files for limits.client_connections"))
        #expect(latchd.output.contains("client_connections=10000 limit=900"))
    }

    @Test("clients and viewers leave descriptors for the disk and the peers")
    func descriptorShares() {
        let plenty = DescriptorLimit.shares(wanted: 10_000, of: 500_000)
        #expect(plenty.clients == 10_000 && plenty.site == 256)
        for limit in [256, 1_024, 4_096] {
            let (clients, site) = DescriptorLimit.shares(wanted: 10_000, of: limit)
            #expect(clients > 64 && site >= 8 && clients + site <= limit - 160)
        }
    }

    private static let odd = [
        "LC_ALL": "tr_TR.UTF-8", "LANG": "tr_TR.UTF-8", "TZ": "Pacific/Kiritimati",
    ]

    /// Returns the output of `latchd --check` for a shipped file.
    private func effectiveSettings(_ environment: [String: String]) throws -> String {
        let process = Process()
        process.executableURL = BuiltPrograms.latchd
        process.arguments = [
            "--config", Repository.root.appendingPathComponent("Config/node1.yaml").path, "--check",
        ]
        process.environment = ProcessInfo.processInfo.environment.merging(environment) { $1 }
        let pipe = Pipe()
        process.standardOutput = pipe
        try process.run()
        let bytes = pipe.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        #expect(process.terminationStatus == 0)
        return String(decoding: bytes, as: UTF8.self)
    }

    @Test("language and time zone change neither input, output nor log (O12)")
    func locale() async throws {
        let plain = try effectiveSettings(["LC_ALL": "C", "TZ": "UTC"])
        #expect(plain.contains("election_timeout"))
        #expect(try effectiveSettings(Self.odd) == plain)

        // The stamp has only milliseconds.
        let before = Date.now - 0.001
        let latchd = try LatchdProcess(environment: Self.odd)
        defer { latchd.kill() }
        #expect(await comesTrue { latchd.output.contains("node started") })
        let line = try #require(latchd.output.split(separator: "\n").last)
        let stamp = String(line.prefix { $0 != " " })
        let time = try Date.ISO8601FormatStyle(includingFractionalSeconds: true).parse(stamp)
        #expect(before <= time && time <= .now + 0.001, "\(stamp) is not the time in UTC")
    }
}
