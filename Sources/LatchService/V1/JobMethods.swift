import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import SwiftProtobuf

// `latchd.v1.Cluster`: expectations and pauses.
extension LatchService {
    /// With the longest names and reasons, so many jobs take 2 MiB.
    private static let jobsPerPage: Int = 500

    @Sendable func expect(_ call: Call, _ request: Latchd_V1_ExpectRequest) throws(Failure) {
        let limits: Expectation = Expectation(
            successEvery: request.expectation.successEveryMs,
            maxHeld: request.expectation.maxHeldMs, maxVacant: request.expectation.maxVacantMs,
            maxFailures: request.expectation.hasMaxFailures ? request.expectation.maxFailures : nil)
        guard limits.isValid || !request.hasExpectation else {
            throw .invalid("an expectation needs at least one limit, and none above 400 days")
        }
        submit(
            .expect(request.hasExpectation ? limits : nil),
            for: try LatchRequest.name(request.latch, isPresent: request.hasLatch), call)
    }

    @Sendable func pause(_ call: Call, _ request: Latchd_V1_PauseRequest) throws(Failure) {
        try LatchRequest.check(request.reason, "reason")
        try LatchRequest.check(request.by, "by")
        try LatchRequest.check(request.forMs, "for_ms", upTo: Limits.maximumIntervalMilliseconds)
        submit(
            .pause(reason: request.reason, by: request.by, milliseconds: request.forMs),
            for: try LatchRequest.name(request.latch, isPresent: request.hasLatch), call)
    }

    @Sendable func resume(_ call: Call, _ request: Latchd_V1_ResumeRequest) throws(Failure) {
        submit(
            .resume, for: try LatchRequest.name(request.latch, isPresent: request.hasLatch), call)
    }

    private func submit(_ order: JobOrder, for name: PrimitiveName, _ call: Call) {
        let sink: any ReplySink = call.sink(about: Subject(name: name)) { result in
            guard case .answer(.applied(let index), _) = result else { return nil }
            return Latchd_V1_JobChange.with { $0.index = index }
        }
        node.submit(.command(.job(name, order), sink), from: call.caller)
    }

    @Sendable func listJobs(_ call: Call, _ request: Latchd_V1_ListLatchesRequest) throws(Failure) {
        let (after, size): (PrimitiveName?, Int) = try LatchRequest.page(
            request, atMost: Self.jobsPerPage)
        let sink: any ReplySink = call.sink { [node] result in
            guard case .jobs(let rows) = result else { return nil }
            let now: UInt64 = node.settings.wallClock()
            return Latchd_V1_ListJobsResponse.with {
                $0.jobs = rows.prefix(size).map { Latchd_V1_Job($0, atWallTime: now) }
                $0.nowMs = now
                if rows.count > size { $0.nextPageToken = rows[size - 1].name.pageToken }
            }
        }
        let query: ReadQuery = .jobs(
            namespace: request.hasNamespace ? request.namespace : nil, prefix: request.prefix,
            after: after, limit: size + 1)
        node.submit(.read(query, sink), from: call.caller)
    }
}

extension Latchd_V1_Job {
    fileprivate init(_ view: JobView, atWallTime now: UInt64) {
        self.init()
        (latch.namespace, latch.name) = (view.name.namespace, view.name.name)
        if let limits: Expectation = view.job.expectation {
            expectation.successEveryMs = limits.successEveryMilliseconds
            expectation.maxHeldMs = limits.maxHeldMilliseconds
            expectation.maxVacantMs = limits.maxVacantMilliseconds
            if let most: UInt32 = limits.maxFailures { expectation.maxFailures = most }
        }
        if let pause: Pause = view.job.pause { self.pause = Latchd_V1_PauseState(pause) }
        holders = UInt32(view.latch?.holderCount ?? 0)
        waiters = UInt32(view.latch?.waiterCount ?? 0)
        if let since: Stamp = view.latch?.heldSince { heldSinceMs = since.wallMilliseconds }
        if let success: Stamp = view.job.lastSuccess { lastSuccessMs = success.wallMilliseconds }
        if let status: UInt8 = view.job.lastExitStatus { lastExitStatus = UInt32(status) }
        lastCrashed = view.isLastTermCrashed
        unused = view.isUnused
        violations = view.violations(atWallTime: now).map { violation in
            .with { ($0.kind, $0.text) = (violation.kind.rawValue, violation.description) }
        }
    }
}

extension Latchd_V1_PauseState {
    init(_ pause: Pause) {
        self.init()
        (by, reason, sinceMs) = (pause.author, pause.reason, pause.since.wallMilliseconds)
        if let end: Stamp = pause.end { untilMs = end.wallMilliseconds }
    }
}

extension Latchd_V1_PauseChange {
    init(_ change: PauseChange) {
        self.init()
        kind =
            switch change.kind {
            case .paused: "paused"
            case .resumed: "resumed"
            case .expired: "expired"
            }
        (by, wallTimeMs) = (change.author, change.wallMilliseconds)
        (reason, forMs) = (change.reason, change.milliseconds)
    }
}
