import LatchMachine
package import NIOCore
import RaftCore

/// Whether a node runs or prepares its stop, and when it has read its configuration.
struct Life {
    let onHalt: @Sendable (LatchNode.HaltReason) -> Void
    var file: FileStatus
    var isRunning = false
    /// Whether the node will soon be gone, and takes no more calls.
    var isStopping = false
    /// Whether the node has led or followed a leader since its start.
    var hasKnownLeader = false
    /// Completed when the open calls are finished; nil if nobody waits for that.
    var retirement: EventLoopPromise<Void>?
}

// The start and the stop of a node.
extension LatchNode {
    /// Binds the peer port, starts the disk's thread and the first election timeout.
    package func start() async throws {
        startDisk()
        try await transport.start()
        try await loop.submit { [self] in begin() }.get()
    }

    /// Starts a node whose links need no start. Call it on `loop`.
    package func startOnLoop() {
        startDisk()
        begin()
    }

    private func begin() {
        life.isRunning = true
        beginLookout()
        turn()
    }

    private func startDisk() {
        storage.start(
            onPersisted: { [weak self] id in
                guard let self else { return }
                if self.inbox.persisted(id, at: self.loop.now) { self.wake() }
            },
            onFailure: { [weak self] failure in
                guard let self else { return }
                if self.inbox.complete({ $0.storageFailure = failure }) { self.wake() }
            })
    }

    /// Prepares the stop. The node reports that it is stopping, hands leadership to the most
    /// up-to-date member if it leads, and finishes its open calls. Returns when this is done, or
    /// after `limit`.
    package func retire(within limit: TimeAmount) async {
        let promise = loop.makePromise(of: Void.self)
        retire(within: limit, completing: promise)
        try? await promise.futureResult.get()
    }

    /// Like ``retire(within:)``, but completes `promise` at the end.
    package func retire(within limit: TimeAmount, completing promise: EventLoopPromise<Void>) {
        loop.execute { [self] in
            guard life.isRunning else { return promise.succeed() }
            life.isStopping = true
            life.retirement = promise
            continueRetirement()
            turn()
            loop.scheduleTask(in: limit) { [self] in finishRetirement() }
        }
    }

    /// Repeats a leadership transfer that was aborted. Ends the retirement when no call is open.
    func continueRetirement() {
        guard life.retirement != nil else { return }
        // A transfer refuses renewals until the successor has stored the log. On slow disks, the
        // election after this node's end is the shorter gap.
        let isFast: Bool =
            max(raft.commitMilliseconds, commitWait(at: now))
            <= settings.thresholds.slowSyncMilliseconds
        let canHandOver = raft.role == .leader && raft.configuration.voters.count > 1 && isFast
        if canHandOver, !raft.isTransferring {
            peers.arrivals.inputs.append(.transferLeadership(to: nil))
        }
        if !canHandOver, requests.isEmpty { finishRetirement() }
    }

    func finishRetirement() {
        life.retirement?.succeed()
        life.retirement = nil
    }

    /// Answers all waiting callers, then closes the links and the disk.
    package func stop() async {
        try? await loop.submit { [self] in stopOnLoop() }.get()
        await transport.shutdown()
        storage.close()
    }

    /// Answers all waiting callers, and leaves the links and the disk open. Call it on `loop`.
    package func stopOnLoop() {
        inbox.close()
        let wasRunning = life.isRunning
        life.isRunning = false
        schedule.cancelWakeUp()
        finishRetirement()
        // After a halt, the node answers no caller.
        guard wasRunning else { return }
        accept(inbox.drain().requests, at: now)
        failEverything()
    }

    /// Stops the node at once, and reports the reason. The node sends and answers nothing
    /// afterwards.
    func halt(_ reason: HaltReason) {
        guard life.isRunning else { return }
        life.isRunning = false
        effects = Effects()
        schedule.cancelWakeUp()
        life.onHalt(reason)
    }
}

// MARK: - Changes of the settings

extension LatchNode {
    /// Takes over the part of `new` that may change while the node runs.
    package func reload(_ new: NodeSettings) {
        loop.execute { [self] in
            tuning = new.tuning
            inbox.resize(to: tuning.maximumPendingCalls)
            duties.firstCommand = .leaderElected(graceMilliseconds: tuning.graceMilliseconds)
            raft.reload(new.raft)
            peers.introductions.hasNewAddresses = true
            life.file = FileStatus(readAt: now)
            queueTurn()
        }
    }

    /// Notes that the file has a mistake, so that the settings stay.
    package func refuseReload(_ reason: String) {
        loop.execute { [self] in life.file.refusal = reason }
    }
}
