extension RunSession.Plan {
    var guardTiming: GuardTiming {
        var timing: GuardTiming = rules.budget.timing
        timing.maxTime = rules.maxTime
        timing.sparesChildren = rules.sparesChildren
        return timing
    }

    /// Returns a guard that waits for the grant: `old` if it still fits, and else a new one.
    func readyGuard(
        _ old: GuardLink?, ticket: String, sharesGroup: Bool, deadlineFile: String?
    ) throws(RunFailure) -> GuardLink {
        if let old, old.ticket == ticket, old.sharesGroup == sharesGroup, old.isListening {
            return old
        }
        old?.end()
        inherited.closeOthersOnExec()
        return try GuardLink(
            timing: guardTiming, deadline: GuardProcess.Setup.noGrant, sharesGroup: sharesGroup,
            jeopardyCommand: jeopardyCommand, command: command,
            environment: variables(nil, deadlineFile: deadlineFile), signals: .inherited,
            ticket: ticket)
    }
}
