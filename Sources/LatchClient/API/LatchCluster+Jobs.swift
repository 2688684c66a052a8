import GRPCCore
import LatchAPI
import SwiftProtobuf

/// A latch with an expectation or a pause, as a node has judged it. The latch need not exist.
package struct LatchJob: Sendable {
    /// The limits within which a latch is healthy. Nil stands for no such limit.
    package typealias Expectation = (
        successEvery: Duration?, maxHeld: Duration?, maxVacant: Duration?, maxFailures: UInt32?
    )

    package let namespace: String
    package let name: String
    package let expectation: Expectation?
    package let pause: LatchPause?
    package let holders: UInt32
    package let waiters: UInt32
    /// The node's wall clock, as the time since 1970. The next two moments count likewise.
    package let now: Duration
    package let heldSince: Duration?
    package let lastSuccess: Duration?
    package let lastExitStatus: UInt32?
    package let isLastTermCrashed: Bool
    /// Whether the cluster knows no term of this name.
    package let isUnused: Bool
    package let violations: [(kind: String, text: String)]

    init(_ job: Latchd_V1_Job, now: Duration) {
        func time(_ count: UInt64) -> Duration? { count == 0 ? nil : .milliseconds(count) }
        let limits: Latchd_V1_Expectation = job.expectation
        (namespace, name, self.now) = (job.latch.namespace, job.latch.name, now)
        expectation =
            job.hasExpectation
            ? (
                time(limits.successEveryMs), time(limits.maxHeldMs), time(limits.maxVacantMs),
                limits.hasMaxFailures ? limits.maxFailures : nil
            ) : nil
        pause = job.hasPause ? LatchPause(job.pause) : nil
        (holders, waiters) = (job.holders, job.waiters)
        (heldSince, lastSuccess) = (time(job.heldSinceMs), time(job.lastSuccessMs))
        lastExitStatus = job.hasLastExitStatus ? job.lastExitStatus : nil
        (isUnused, isLastTermCrashed) = (job.unused, job.lastCrashed)
        violations = job.violations.map { ($0.kind, $0.text) }
    }
}

// Below cluster version 4 these calls throw a `LatchError` with the reason `upgradeNeeded`.
extension LatchCluster {
    /// Replaces the expectation of a latch. Nil drops it.
    package func expect(_ limits: LatchJob.Expectation?, of name: String, namespace: String)
        async throws
    {
        let request: Latchd_V1_ExpectRequest = try .with {
            $0.latch = try LatchName(checking: name, namespace: namespace).wire
            guard let limits else { return }
            $0.expectation.successEveryMs = wire(limits.successEvery)
            $0.expectation.maxHeldMs = wire(limits.maxHeld)
            $0.expectation.maxVacantMs = wire(limits.maxVacant)
            if let most: UInt32 = limits.maxFailures { $0.expectation.maxFailures = most }
        }
        if limits?.maxFailures != nil { try await require(level: 5, for: "a limit of failures") }
        try await performForJobs {
            try await calls.call(ClusterMethod.Expect.descriptor, request, in: $0)
        }
    }

    /// Stops new grants of a latch. Without a `time` the pause lasts until it is resumed.
    package func pause(
        _ name: String, namespace: String, reason: String, by author: String, for time: Duration?
    ) async throws {
        let request: Latchd_V1_PauseRequest = try .with {
            $0.latch = try LatchName(checking: name, namespace: namespace).wire
            ($0.reason, $0.by, $0.forMs) = (reason, author, wire(time))
        }
        try await performForJobs {
            try await calls.call(ClusterMethod.Pause.descriptor, request, in: $0)
        }
    }

    package func resume(_ name: String, namespace: String) async throws {
        let request: Latchd_V1_ResumeRequest = try .with {
            $0.latch = try LatchName(checking: name, namespace: namespace).wire
        }
        try await performForJobs {
            try await calls.call(ClusterMethod.Resume.descriptor, request, in: $0)
        }
    }

    /// Reads the jobs that the caller may see, page by page, until it has `enough`.
    package func jobs(namespace: String?, prefix: String = "", enough: Int = .max) async throws
        -> [LatchJob]
    {
        var jobs: [LatchJob] = []
        var request: Latchd_V1_ListLatchesRequest = try .init(
            namespace: namespace, prefix: prefix, pageSize: enough, pageToken: nil)
        repeat {
            let page: Latchd_V1_ListJobsResponse = try await performForJobs { [request] in
                try await $0.cluster.listJobs(request, options: $0.options)
            }
            jobs += page.jobs.map { LatchJob($0, now: .milliseconds(page.nowMs)) }
            request.pageToken = page.nextPageToken
        } while !request.pageToken.isEmpty && jobs.count < enough
        return jobs
    }

    package func job(_ name: String, namespace: String) async throws -> LatchJob? {
        _ = try LatchName(checking: name, namespace: namespace)
        // A name comes before all that begin with it.
        return try await jobs(namespace: namespace, prefix: name, enough: 1)
            .first { haveSameBytes([$0.name], [name]) }
    }

    /// Throws unless all nodes know this level. An older node would ignore a new field.
    package func require(level: UInt32, for feature: String) async throws {
        if try await nodeStatus().level >= level { return }
        // That node may be behind, or its cluster may be new.
        let found: UInt32 = try await calls.perform(calls.plan) {
            try await $0.cluster.status(.with { $0.write = true }, options: $0.options).node.level
        }
        guard found >= level else { throw Self.tooOld("\(feature) needs", level: level) }
    }

    private static func tooOld(_ subject: String, level: UInt32) -> LatchError {
        LatchError(
            .refused,
            "\(subject) cluster version \(level): upgrade all nodes, and then run latchctl upgrade --finish",
            reason: .upgradeNeeded)
    }

    private func wire(_ time: Duration?) -> UInt64 { UInt64(clamping: milliseconds(time ?? .zero)) }

    @discardableResult
    private func performForJobs<Result: Sendable>(
        _ body: @Sendable (Calls.Attempt) async throws -> Result
    ) async throws -> Result {
        try await calls.perform(calls.plan) {
            do {
                return try await body($0)
            } catch let error as RPCError
                where error.code == .unimplemented
                || Refusal(trailers: error.metadata)?.reason == .upgradeNeeded
            {
                // A cluster with an old node has no jobs, so no other node is asked.
                throw Self.tooOld("expectations and pauses need", level: 4)
            }
        }
    }
}
