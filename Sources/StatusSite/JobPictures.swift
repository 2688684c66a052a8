import LatchMachine
import LatchNode

/// The expectation and the pause of a latch in `/api/lanes`. Times are milliseconds since 1970.
struct JobPicture: Codable, Sendable {
    struct Violation: Codable, Sendable {
        var kind: String
        var text: String
    }

    var namespace: String
    var name: String
    /// These three are 0 without such a limit.
    var successEveryMs: UInt64
    var maxHeldMs: UInt64
    var maxVacantMs: UInt64
    var maxFailures: UInt32?
    /// True if no term of this name is known, else nil.
    var unused: Bool?
    /// The holder with the oldest grant.
    var holder: String?
    var holderCount: Int
    var lastSuccess: UInt64?
    var lastExitStatus: UInt8?
    var lastCrashed: Bool?
    var pause: PausePicture?
    var violations: [Violation]

    init(_ view: JobView, in state: LocalState) {
        let limits: Expectation = view.job.expectation ?? Expectation()
        namespace = view.name.namespace
        name = view.name.name
        successEveryMs = limits.successEveryMilliseconds
        maxHeldMs = limits.maxHeldMilliseconds
        maxVacantMs = limits.maxVacantMilliseconds
        maxFailures = limits.maxFailures
        unused = view.isUnused ? true : nil
        holder = view.latch?.holders.min(by: { $0.fencingToken < $1.fencingToken })?.name
        holderCount = view.latch?.holderCount ?? 0
        lastSuccess = view.job.lastSuccess?.wallMilliseconds
        lastExitStatus = view.job.lastExitStatus
        lastCrashed = view.isLastTermCrashed ? true : nil
        pause = view.job.pause.map(PausePicture.init)
        violations = state.violations(of: view).map {
            Violation(kind: $0.kind.rawValue, text: $0.description)
        }
    }
}

struct PausePicture: Codable, Sendable {
    var by: String
    var reason: String
    var since: UInt64
    var until: UInt64?

    init(_ pause: Pause) {
        by = pause.author
        reason = pause.reason
        since = pause.since.wallMilliseconds
        until = pause.end?.wallMilliseconds
    }
}

/// The first jobs of a list, and the number of all.
struct JobList: Codable, Sendable {
    private static let shown: Int = 25

    var found: Int = 0
    var jobs: [JobPicture] = []

    mutating func add(_ view: JobView, in state: LocalState) {
        found += 1
        if found <= Self.shown { jobs.append(JobPicture(view, in: state)) }
    }
}
