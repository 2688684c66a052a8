import LatchNode
import NIOCore
import RaftCore

// I47: a process stops as on SIGTERM, with calls in flight. It hands leadership over, ends every
// call and stream, and keeps all its writes.
extension Simulation {
    func retire(_ process: SimulatedProcess) {
        guard process.isRunning, !process.isRetiring, let node = process.node,
            let loop = process.loop
        else { return }
        let wasLeader = isLeader(process)
        mark(wasLeader ? .retiredLeader : .retiredFollower)
        trace.note("\(process.id) is told to stop")
        process.isRetiring = true
        process.record.turnsBeforeStop = process.record.turns
        if wasLeader, options.nemesis.hold > 0, generator.happens(permille: 600) {
            beginHold(at: process, isFarewell: true)
        }
        let limit: UInt64 = generator.pick([2, 30, 300, 300])
        let (record, end) = (process.record, process.clock + limit)
        let promise = loop.makePromise(of: Void.self)
        process.retirement = promise
        promise.futureResult.whenComplete { [self] _ in
            guard process.record === record, process.isAlive else { return }
            record.wasCutShort = process.clock >= end
            let canHandOver =
                isLeader(process) && process.node?.raft.configuration.voters.count != 1
                && record.longestCommitWait(at: process.clock)
                    <= options.thresholds.slowSyncMilliseconds
            if canHandOver, !record.wasCutShort {
                fail(Violation("I47 clean stop", "\(process.id) leads, and does not wait"))
            }
            if wasLeader, !isLeader(process) { mark(.transferCompleted) }
            time.after(generator.draw(from: 0...20)) { [self] in
                loop.run { [self] in shutDown(process) }
            }
        }
        node.retire(within: .milliseconds(Int64(limit)), completing: promise)
        loop.execute { record.isStopping = true }
        after(limit * 106 / 100 + 20 + 2 * Self.deliveryDelay, ifUndisturbed: process) { [self] in
            fail(Violation("I47 clean stop", "\(process.id) runs on after its \(limit) ms"))
        }
    }

    private func shutDown(_ process: SimulatedProcess) {
        guard process.isAlive else { return }
        let record = process.record
        trace.note("\(process.id) shuts down")
        if record.begun != record.ended { mark(.stoppedUnderCalls) }
        record.isShutDown = true
        process.node?.stopOnLoop()
        // Calls still arrive for a moment. Then the answers have time to reach their connections.
        time.after(5) {
            if process.record === record, process.node != nil { process.isHalted = true }
        }
        time.after(5 + Self.deliveryDelay) { [self] in
            guard process.record === record, process.node != nil else { return }
            for room in GivenCall.Room.allCases
            where record.begun[room.rawValue] > record.ended[room.rawValue] {
                fail(Violation("I47 clean stop", "\(process.id) ends, and leaves a \(room) open"))
            }
            crash(process, survivors: process.disk.queue.count)
        }
    }
}
