import Foundation
import LatchClient
import Synchronization

/// The Swift worker. `../README.md` has its commands and records.
@main
enum Worker {
    private static let client: Mutex<LatchCluster> = Mutex(connect())

    static var cluster: LatchCluster { client.withLock { $0 } }

    static func main() async {
        let (lines, reader) = AsyncStream<String>.makeStream()
        Thread.detachNewThread {
            while let line = readLine() { reader.yield(line) }
            reader.finish()
        }
        var jobs: [String: (job: Job, task: Task<Void, Never>)] = [:]
        for await line in lines {
            let words: [String] = line.split(separator: " ").map { String($0) }
            switch (words[0], jobs[words[1]]) {
            case ("program", _): return await Program(job: Job(words)).run()
            case ("check", let known?): known.job.check()
            case ("publish", let known?): Task { await known.job.publish(words[2]) }
            case ("cancel", let known?):
                known.task.cancel()
                Task {
                    await known.task.value
                    known.job.record("cancelled")
                }
            default:
                let job: Job = Job(words)
                let task: Task<Void, Never> = Task {
                    let count: Int? = await job.attempt { try await perform(job) }
                    job.record("done \(count ?? 0)")
                }
                jobs[job.name] = (job, task)
            }
        }
        for known in jobs.values { known.task.cancel() }
        for known in jobs.values { await known.task.value }
        await cluster.shutdown()
    }

    static func connect() -> LatchCluster {
        let environment: [String: String] = ProcessInfo.processInfo.environment
        var settings: LatchSettings = LatchSettings()
        settings.tls = environment["LATCHCTL_TLS"].flatMap { $0.isEmpty ? nil : $0 }
        // A test of a clean close must not race the time that a shutdown gives the node.
        if environment["WORKER_CLOSES_PATIENTLY"] != nil { settings.shutdownTime = .seconds(60) }
        do {
            return try LatchCluster(
                endpoints: [environment["LATCHCTL_ENDPOINTS"] ?? ""], settings: settings)
        } catch {
            fatalError("\(error)")
        }
    }

    /// Returns the number of calls or children that have succeeded.
    private static func perform(_ job: Job) async throws -> Int {
        switch job.verb {
        case "take", "lock", "elect": await job.takePart()
        case "get":
            do {
                job.show(try await cluster.latch(job.words[0]))
            } catch let error as LatchError where error.code == .notFound {
                job.show(nil)
            }
        case "observe":
            for try await news in try cluster.observe(job.words[0]) { job.show(news.latch) }
        case "close":
            let old: LatchCluster = cluster
            client.withLock { $0 = connect() }
            await old.shutdown()
        case "fork":
            return await atOnce(10) { _ in
                _ = try Process.run(URL(fileURLWithPath: "/bin/true"), arguments: [])
            }
        case "burst":
            let numbers: [Int] = job.words.compactMap { Int($0) }
            return await atOnce(numbers[0]) { index in
                try await cluster.withLatch(
                    "\(job.name)-\(index % numbers[1])", participant: job.name,
                    ttl: .milliseconds(numbers[2])
                ) { _ in }
            }
        default: job.record("crash the command \(job.verb) is not known")
        }
        return 0
    }

    private static func atOnce(
        _ calls: Int, _ call: @escaping @Sendable (Int) async throws -> Void
    ) async -> Int {
        await withTaskGroup(of: Int.self) { group in
            for index in 0..<calls { group.addTask { (try? await call(index)) == nil ? 0 : 1 } }
            return await group.reduce(0, +)
        }
    }
}
