import Foundation
import LatchClient
import Synchronization

/// The Swift worker of `Tools/Holders`. `workers.py` there has its commands, and `checker.py` its
/// records.
final class HolderWorker: Sendable {
    /// Ends a job whose term has had all its steps.
    private struct Finished: Error {}

    private let cluster: Mutex<LatchCluster>

    init() throws {
        cluster = Mutex(try Self.connect())
    }

    private static func connect() throws -> LatchCluster {
        let environment: [String: String] = ProcessInfo.processInfo.environment
        var settings: LatchSettings = LatchSettings()
        settings.tls = environment["LATCHCTL_TLS"].flatMap { $0.isEmpty ? nil : $0 }
        return try LatchCluster(
            endpoints: [environment["LATCHCTL_ENDPOINTS"] ?? ""], settings: settings)
    }

    func run() async {
        let (lines, reader) = AsyncStream<String>.makeStream()
        Thread.detachNewThread {
            while let line = readLine() { reader.yield(line) }
            exit(0)
        }
        var jobs: [String: Task<Void, Never>] = [:]
        for await line in lines {
            let words: [String] = line.split(separator: " ").map { String($0) }
            let job: String = words[1]
            if words[0] == "cancel" {
                jobs.removeValue(forKey: job)?.cancel()
                continue
            }
            jobs[job] = Task {
                do {
                    let count: Int = try await perform(words[0], job, Array(words[2...]))
                    record(job, "done \(count)")
                } catch {
                    record(job, "crash \(error)")
                }
            }
        }
    }

    /// Returns the number of calls or children that have succeeded.
    private func perform(_ verb: String, _ job: String, _ words: [String]) async throws -> Int {
        let numbers: [Int] = words.compactMap { Int($0) }
        switch verb {
        case "take":
            let options: Options = Options(words.dropFirst(6))
            let plan: Latch.Configuration = options.configuration(
                of: job, ttl: numbers[1], slots: numbers[0])
            try await take(job, words[0], plan, options, isElection: words[3] == "elect") {
                try await self.work(
                    job, [words[0]] + options.also, $0, numbers[2], checks: words[5] == "checks")
            }
            return 0
        case "close":
            let new: LatchCluster = try Self.connect()
            await cluster.withLock { exchange(&$0, with: new) }.shutdown()
            return 0
        case "fork":
            return await atOnce(10) { _ in
                _ = try Process.run(URL(fileURLWithPath: "/bin/true"), arguments: [])
            }
        default:
            let cluster: LatchCluster = cluster.withLock { $0 }
            return await atOnce(numbers[0]) { index in
                try await cluster.withLatch(
                    "\(job)-\(index % numbers[1])", participant: job, ttl: .milliseconds(numbers[2])
                ) { _ in }
            }
        }
    }

    private func atOnce(
        _ calls: Int, _ call: @escaping @Sendable (Int) async throws -> Void
    ) async -> Int {
        await withTaskGroup(of: Int.self) { group in
            for index in 0..<calls { group.addTask { (try? await call(index)) == nil ? 0 : 1 } }
            return await group.reduce(0, +)
        }
    }

    private func take(
        _ job: String, _ name: String, _ configuration: Latch.Configuration, _ options: Options,
        isElection: Bool, _ work: @escaping @Sendable ([Grant]) async throws -> Void
    ) async throws {
        while !Task.isCancelled {
            let cluster: LatchCluster = cluster.withLock { $0 }
            defer { record(job, "released") }
            do {
                if isElection {
                    let latch: Latch = try Latch(name, on: cluster, configuration: configuration) {
                        try await work([$0])
                    }
                    try await latch.run()
                } else {
                    try await options.take(name, on: cluster, as: configuration, wait: nil, work)
                }
            } catch let error as LatchError {
                record(job, "error \(error)")
                try? await Task.sleep(for: .milliseconds(50))
            } catch  where error is Finished || error is CancellationError {
                return
            }
        }
    }

    private func work(
        _ job: String, _ latches: [String], _ grants: [Grant], _ steps: Int, checks: Bool
    ) async throws {
        let terms: [String] = zip(latches, grants).map { "\($0) \($1.slot) \($1.fencingToken)" }
        let grant: Grant = grants[grants.count - 1]
        record(job, "begin " + terms.joined(separator: " "))
        defer { record(job, "end") }
        for step in 0..<steps {
            let time: Int = now()
            if Task.isCancelled || grant.isDraining {
                record(job, grant.isDraining ? "draining" : "lost")
                // The last step takes its time, although the work is cancelled.
                await Task { try? await Task.sleep(for: .milliseconds(200)) }.value
                return try Task.checkCancellation()
            }
            if step == 0 || checks, grant.isValid {
                record(job, "step \(time + Int(grant.remaining / .nanoseconds(1)))", at: time)
            } else {
                record(job, "work", at: time)
            }
            try? await Task.sleep(for: .milliseconds(50))
        }
        throw Finished()
    }

    private func now() -> Int {
        var time: timespec = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return time.tv_sec * 1_000_000_000 + time.tv_nsec
    }

    private func record(_ job: String, _ text: String, at time: Int? = nil) {
        let line: String = "\(time ?? now()) \(job) \(text.replacing("\n", with: " "))\n"
        FileHandle.standardOutput.write(Data(line.utf8))
    }
}
