import LatchClient

extension RunSession.Plan {
    /// Starts a guard that waits for the grant.
    func makeGuard(sharesGroup: Bool, rehearses: Bool, deadlineFile: String?) throws(RunFailure)
        -> GuardLink
    {
        var timing: GuardTiming = rules.budget.timing
        (timing.maxTime, timing.sparesChildren) = (rules.maxTime, rules.sparesChildren)
        // The environment must have room for the longest tokens.
        var grant: RunGrant = RunGrant(fencingToken: .max, term: 1, deadline: .now)
        grant.also = rules.mode.also.flatMap { [grant] _ in grant.parts }
        inherited.closeOthersOnExec()
        var setup: GuardSetup = GuardSetup(timing: timing, signals: .inherited)
        (setup.sharesGroup, setup.rehearses) = (sharesGroup, rehearses)
        return try GuardLink(
            setup, command: command, jeopardyCommand: jeopardyCommand,
            environment: variables(grant, deadlineFile: deadlineFile))
    }
}

extension GuardLink {
    /// Waits for the guard's rehearsal, so that a machine that cannot run the command begins no
    /// term. Returns the result that a real start would have instead of the command's, or nil.
    static func obstacle(in reading: Reading) async -> RunEnd? {
        let timer: Task<Void, any Error> = Task {
            try await Task.sleep(for: .seconds(30))
            // It may come after `ready`, and an attempt ignores this report.
            reading.output.yield(.ending(.told))
        }
        defer { timer.cancel() }
        var obstacle: RunEnd?
        for await report in reading.reports {
            switch report {
            case .failed(let need, let number): obstacle = .failed(need.failure(errno: number))
            case .notExecuted(let reason): obstacle = .notExecuted(reason)
            case .ending: return .failed("the files of the command could not be read within 30 s")
            case .ready, .gone: return obstacle
            case .started, .blind, .jeopardy, .told, .late, .leftBehind, .exited: continue
            }
        }
        return .failed(RunCore.earlyDeath)
    }
}
