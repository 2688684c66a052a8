import ConsoleOutput
import LatchClient

extension RunSession.Plan {
    /// Reports the result of an attempt, and what follows it.
    func tell(_ end: RunEnd, _ next: String?) {
        switch end {
        case .ended(.exited): break
        case .ended(.signaled(let number)): say("the command was ended by signal \(number)")
        case .lost(let reason):
            warn("the latch was lost: \(reason)" + (next.map { "; \($0)" } ?? ""))
        case .busy(let holder):
            let name = holder.map(printable) ?? "somebody else"
            let slots = rules.slots
            say(slots > 1 ? "all \(slots) slots are held, the first by \(name)" : "held by \(name)")
        case .skipped(let since):
            say(
                "skipped: a term began \(readable(since)) ago, and --min-interval is "
                    + "\(TimeSpan(rules.minimumInterval))"
                    + (next.map { "; \($0) after it" } ?? ""))
        case .notInTime: say("the latch was not granted in time")
        case .interrupted(let number): say("ended by signal \(number)")
        case .refused(let reason, _):
            // The reason has several lines, and the last one is advice.
            Console.mention(reason)
            if let next { warn(next) }
        case .failed(let reason): warn(reason)
        case .notExecuted(let obstacle): warn(obstacle.message(for: String(cString: command[0])))
        }
    }

    func say(_ text: String) {
        if !isQuiet { warn(text) }
    }

    /// Reports something even with `--quiet`.
    func warn(_ text: String) { Console.mention("latchctl: \(text)") }
}

/// Returns the place of a waiting participant as one line.
/// - Parameter position: The place among all participants, of which the holders come first.
package func waitingText(position: Int, holder: String?) -> String {
    guard let holder else {
        return "waiting, behind \(counted(max(1, position - 1), "participant", "participants"))"
    }
    let others = position > 2 ? " and \(counted(position - 2, "other", "others"))" : ""
    return "waiting, behind \(printable(holder))\(others)"
}
