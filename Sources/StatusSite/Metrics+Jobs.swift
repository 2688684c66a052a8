import LatchMachine
import LatchNode

extension Metrics {
    private typealias NamedJob = (labels: String, view: JobView)

    /// The metrics of the latches with an expectation or a pause. A node that is behind gives no
    /// samples, so an alert can take the maximum over all nodes.
    static func jobs(_ state: LocalState, mayName: (PrimitiveName) -> Bool) -> String {
        var named: [NamedJob] = []
        var verdicts: [(String, UInt64)] = []
        var unnamed: [JobViolation.Kind: Double] = [:]
        for view: JobView in state.isCurrent ? state.machine.jobs() : [] {
            let kinds: [JobViolation.Kind] = state.violations(of: view).map(\.kind)
            guard mayName(view.name) else {
                for kind: JobViolation.Kind in kinds { unnamed[kind, default: 0] += 1 }
                continue
            }
            // Prometheus and Kubernetes give each target the labels `job` and `namespace`.
            let labels: String = Exposition.written([
                "latch_namespace": view.name.namespace, "latch": view.name.name,
            ])
            named.append((labels, view))
            for kind: JobViolation.Kind in JobViolation.Kind.allCases where view.job.risks(kind) {
                let verdict: UInt64 = kinds.contains(kind) ? 1 : 0
                verdicts.append(("\(labels),kind=\"\(kind.rawValue)\"", verdict))
            }
        }
        var page: Exposition = Exposition()
        page.gauges(
            "latchd_unnamed_job_violations",
            "Violations of the latches that this reader may not observe.",
            (state.isCurrent ? JobViolation.Kind.allCases : [])
                .map { (["kind": $0.rawValue], unnamed[$0] ?? 0) })
        page.gauges(
            "latchd_job_violated",
            "1 if the latch has the violation: late, hung, vacant, paused, failed or unused.",
            written: verdicts)
        facts(of: named, &page)
        return page.text
    }

    private static func facts(of jobs: [NamedJob], _ page: inout Exposition) {
        func add(_ name: String, _ help: String, _ value: (JobView) -> UInt64?) {
            page.gauges(
                name, help,
                written: jobs.compactMap { job in value(job.view).map { (job.labels, $0) } })
        }
        add("latchd_job_holders", "Holders of the latch.") { UInt64($0.latch?.holderCount ?? 0) }
        add("latchd_job_waiters", "Waiters of the latch.") { UInt64($0.latch?.waiterCount ?? 0) }
        add("latchd_job_paused", "1 if the latch is paused.") { $0.job.pause == nil ? 0 : 1 }
        add(
            "latchd_job_held_since_timestamp_seconds",
            "When the oldest open term began; absent without a holder."
        ) { $0.latch?.heldSince.map { $0.wallMilliseconds / 1_000 } }
        add(
            "latchd_job_last_success_timestamp_seconds",
            "When a holder last succeeded; absent before the first success."
        ) { $0.job.lastSuccess.map { $0.wallMilliseconds / 1_000 } }
        add(
            "latchd_job_last_exit_status",
            "Exit status of the last term; absent if it failed without one."
        ) { $0.job.lastExitStatus.map { UInt64($0) } }
    }
}

extension Job {
    /// Whether it has a limit of this kind.
    fileprivate func risks(_ kind: JobViolation.Kind) -> Bool {
        switch kind {
        case .late: (expectation?.successEveryMilliseconds ?? 0) > 0
        case .hung: (expectation?.maxHeldMilliseconds ?? 0) > 0
        case .vacant: (expectation?.maxVacantMilliseconds ?? 0) > 0
        case .paused: pause != nil
        case .failed: expectation?.maxFailures != nil
        case .unused: expectation?.needsTerms ?? false
        }
    }
}
