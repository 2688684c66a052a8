import Foundation
import LatchClient

/// The README's program, with one long step.
struct Program: Sendable {
    private struct Failure: Error {}

    let job: Job

    private var ending: String { job.words[3] }

    func run() async {
        let (stops, stop) = AsyncStream<Void>.makeStream()
        let signals: [any DispatchSourceSignal] = [SIGINT, SIGTERM].map { number in
            signal(number, SIG_IGN)
            let source: any DispatchSourceSignal = DispatchSource.makeSignalSource(signal: number)
            source.setEventHandler { stop.finish() }
            source.resume()
            return source
        }
        Task {
            await wait(for: "close") {}
            job.record("closing")
            await Worker.cluster.shutdown()
        }
        await withTaskGroup(of: Void.self) { group in
            group.addTask { try? await takePart { stop.finish() } }
            group.addTask { for await _ in stops {} }
            await group.next()
            group.cancelAll()
        }
        await Worker.cluster.shutdown()
        for source in signals { source.cancel() }
    }

    private func takePart(cancel: @escaping @Sendable () -> Void) async throws {
        let options: LatchOptions = LatchOptions(
            participant: job.name, ttl: .milliseconds(Int(job.words[1]) ?? 0))
        let block: @Sendable (Grant) async throws -> Void = { grant in
            job.record("begin \(job.words[0]) \(grant.slot) \(grant.fencingToken)")
            // A timeout in Swift is a cancellation by another task of the group.
            if ending == "cancel" || ending == "timeout" { cancel() }
            await wait(for: "end") { job.record("work") }
            job.record("end")
            precondition(ending != "panic")
            if ending == "error" { throw Failure() }
            if ending == "timeout" { try Task.checkCancellation() }
        }
        guard job.words[2] == "elect" else {
            return try await Worker.cluster.withLatch(job.words[0], options: options, block)
        }
        try await Worker.cluster.elect(job.words[0], options: options, block)
    }

    /// No cancellation ends this wait.
    private func wait(for file: String, each: @escaping @Sendable () -> Void) async {
        await Task {
            while !FileManager.default.fileExists(atPath: "\(job.words[4])/\(file)") {
                each()
                try? await Task.sleep(for: .milliseconds(100))
            }
        }.value
    }
}
