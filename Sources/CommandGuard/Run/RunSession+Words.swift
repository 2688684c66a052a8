import LatchClient
import LatchConsole

extension RunSession.Plan {
    /// Reports the result of an attempt, and what follows it.
    func tell(_ end: RunEnd, _ next: String?) {
        switch end {
        case .ended(.exited), .overtime: break
        case .ended(.signaled(let number)): say("the command was ended by signal \(number)")
        case .lost(let reason):
            warn("the latch was lost: \(reason)" + (next.map { "; \($0)" } ?? ""))
        case .drained:
            let text = "drained: the latch was given up on request"
            if let next { say("\(text); \(next)") } else { warn(text) }
        case .busy(_, let pause?):
            decline("\(rules.mode.also.isEmpty ? "the latch" : "one of the latches") is \(pause)")
        case .busy where rules.mode.isShared:
            decline("a writer holds or waits, or 1,000 readers hold")
        case .busy(let holder, _) where !rules.mode.also.isEmpty:
            decline("one of the latches is held by \(holder.map(printable) ?? "somebody else")")
        case .busy(let holder, _):
            let name = holder.map(printable) ?? "somebody else"
            let slots = rules.slots
            decline(
                slots > 1 ? "all \(slots) slots are held, the first by \(name)" : "held by \(name)")
        case .skipped(let since):
            say(
                "skipped: a term began \(readable(since)) ago, and --min-interval is "
                    + "\(TimeSpan(rules.minimumInterval))"
                    + (next.map { "; \($0) after it" } ?? ""))
        case .notInTime: decline("the latch was not granted in time")
        case .interrupted(let number): say("ended by signal \(number)")
        case .refused(let reason, _):
            // The reason has several lines, and the last one is advice.
            Console.mention(reason)
            if let next { warn(next) }
        case .failed(let reason): warn(reason)
        case .notExecuted(let obstacle): warn(obstacle.message(for: String(cString: command[0])))
        }
    }

    /// An extra run has the options of its cron line, but no other machine stands in for it.
    private func decline(_ reason: String) {
        if rules.mode.isExtra {
            warn("the extra run did not start: \(reason)")
        } else {
            say(reason)
        }
    }

    func say(_ text: String) {
        if !isQuiet { warn(text) }
    }

    /// Reports something even with `--quiet`.
    func warn(_ text: String) { Console.mention("latchctl: \(text)") }
}
