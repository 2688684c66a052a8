import ArgumentParser
import Foundation
import LatchClient
import LatchConsole

/// `latchctl why`.
struct Why: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Explains who holds a latch, since when, and why.",
        discussion: """
            The answer comes from the history of the latch, which latchctl history shows in full. A latch \
            with several slots gets one paragraph for each. A pause and an expectation are shown even if their \
            latch does not exist.

            Examples:
              latchctl why nightly-report

            Exit status: 0 explained, 4 there is no such latch, 1 no answer.
            """)

    @OptionGroup var latch: LatchOptions
    @OptionGroup var cluster: ClusterOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let job: LatchJob? = try await unlessTooOld {
                try await cluster.job(latch.name, namespace: latch.namespace)
            }
            defer {
                if let pause: LatchPause = job?.pause { Console.say("It is \(pause).") }
                for note in job?.notes ?? [] { Console.say("\(note.title): \(note.text).") }
            }
            let history: LatchHistory
            do {
                history = try await cluster.history(latch.name, namespace: latch.namespace)
            } catch let error as LatchError where error.code == .notFound && job != nil {
                return Console.say("Nobody holds \(printable(latch.name)): \(error.message).")
            }
            let info = try await cluster.visibleLatch(latch.name, namespace: latch.namespace)
            Console.say(whyText(latch.name, history, info, now: .now))
            if history.mayOverlap { Console.say("A holder that was forced out may still act.") }
            if let note = info?.revisionNote { Console.say(note) }
            // The terms of several slots end in another order than they began.
            let ended = history.terms.filter { $0.ended != nil }
            guard let term = ended.max(by: { $0.ended?.index ?? 0 < $1.ended?.index ?? 0 }),
                let access = try? await cluster.access(), access.caller != nil,
                let text = withdrawalText(
                    latch.name, namespace: latch.namespace, during: term, access.changes)
            else { return }
            Console.say(text)
        }
    }
}

/// Returns sentences that say which participant holds the latch, and why.
func whyText(
    _ name: String, _ history: LatchHistory, _ latch: LatchInfo?, now: Date
) -> String {
    let title = printable(name)
    let slots = latch?.slots ?? 1
    let queue = latch.flatMap { latch -> String? in
        guard history.terms.contains(where: { $0.ended == nil }) || !latch.waiting.isEmpty else {
            return nil
        }
        let line =
            latch.waiting.isEmpty
            ? "Nobody waits." : "Next in line: " + latch.waitingLabels.joined(separator: ", ") + "."
        return (modeSentences(latch) + [line]).joined(separator: "\n")
    }
    if history.terms.contains(where: \.isShared), slots == 1 || latch?.isShared == true {
        return [readersText(title, history, now: now), queue].compactMap { $0 }
            .joined(separator: "\n")
    }
    // The ledger may still have the terms of slots that the latch had earlier.
    let isHeld = latch?.holder != nil
    let shown = Set(history.terms.map(\.slot)).filter { !isHeld || $0 < slots }.sorted()
    guard let newest = history.terms.last, slots > 1 || !isHeld && newest.slot > 0 else {
        return [slotText(title, history.only(slot: 0), now: now), queue].compactMap { $0 }
            .joined(separator: "\n")
    }
    let count = latch.flatMap { latch in
        isHeld
            ? "\(title) has \(slots) slots, and \(counted(latch.holders.count, "holder", "holders"))."
            : nil
    }
    let paragraphs = shown.map {
        slotText("slot \($0) of \(title)", history.only(slot: $0), now: now)
    }
    return ([count].compactMap { $0 } + paragraphs + [queue].compactMap { $0 })
        .joined(separator: "\n\n")
}

/// Returns sentences about the modes of the holders, and about running drains.
private func modeSentences(_ latch: LatchInfo) -> [String] {
    let holders = latch.holders.enumerated().compactMap { place, holder -> String? in
        let (name, mode) = (printable(holder.name), latch.mode(at: place))
        if mode.groupSize > 0 {
            let lack: String? = latch.lackingLatch(at: place)
            return "\(name) takes it in a group of \(mode.groupSize) latches"
                + (lack.map { ", and does not work yet: it waits for \($0)." } ?? ".")
        }
        return mode.priority == 0 ? nil : "\(name) has priority \(mode.priority)."
    }
    return holders + latch.modeNotes.map { "Note: \($0)." }
}

/// Returns sentences about a latch that has had readers. Their slots mean nothing to people.
private func readersText(_ title: String, _ history: LatchHistory, now: Date) -> String {
    let open = history.terms.filter { $0.ended == nil }
    guard open.first?.isShared != true else {
        let lines = open.flatMap { term -> [String] in
            ["  \(printable(term.holder))\(since(term.began, now)), token \(term.fencingToken)"]
                + termSentences(term).map { "    " + $0 }
        }
        return (["\(counted(open.count, "reader holds", "readers hold")) \(title):"] + lines)
            .joined(separator: "\n")
    }
    let ended = history.terms.filter { $0.ended != nil }
        .sorted { $0.ended?.index ?? 0 < $1.ended?.index ?? 0 }
    return slotText(title, history, terms: ended + open, now: now)
}

/// Returns sentences about the holder of one slot.
/// - Parameter terms: The terms in the order of their ends. Nil: all terms of `history`.
private func slotText(
    _ title: String, _ history: LatchHistory, terms: [LatchTerm]? = nil, now: Date
) -> String {
    let terms = terms ?? history.terms
    let before = terms.dropLast().last
    var sentences: [String] = []
    if before == nil, let deleter = history.deletedBy {
        sentences.append("An earlier latch of this name was deleted by \(printable(deleter)).")
    }
    guard let last = terms.last else {
        return (sentences + ["Nobody has held \(title) yet."]).joined(separator: "\n")
    }
    if let ended = last.ended {
        sentences.append("Nobody holds \(title)\(since(ended, now)).")
        sentences.append(
            "\(printable(last.holder)) held it last, with token \(last.fencingToken); "
                + "that ended because \(reason(ended.cause, of: last)).")
    } else {
        let why = before.flatMap { explanation(last, after: $0) } ?? beginning(last)
        sentences.append(
            "\(printable(last.holder)) holds \(title)\(since(last.began, now)) "
                + "(\(readable(history.length(of: last)))), "
                + "token \(last.fencingToken), because \(why).")
    }
    if before != nil, last.gap > .zero {
        sentences.append(
            "Before that, nobody held it for \(readable(last.gap)) of the cluster's time.")
    }
    if last.overlapBound > .zero, let before {
        // The reader that was removed need not be the last one that has left.
        let former = before.isShared ? "A holder that was removed" : printable(before.holder)
        sentences.append(
            "\(former) learned of this only later: it may have continued to act for up to "
                + "\(readable(last.overlapBound)). Only the fencing token protects your data in that time."
        )
    }
    if let before, let ended = before.ended, ended.raftTerm > before.began.raftTerm {
        let changes = ended.raftTerm - before.began.raftTerm
        sentences.append(
            "While \(printable(before.holder)) held it, the cluster elected a new leader"
                + (changes == 1 ? "." : " (the Raft term rose by \(changes))."))
    }
    if last.ended == nil, let before { sentences += termSentences(before) }
    sentences += termSentences(last)
    return sentences.joined(separator: "\n")
}

/// Returns sentences about the requests to drain in a term, and about a term without work.
private func termSentences(_ term: LatchTerm) -> [String] {
    let name: String = printable(term.holder)
    let asked: [String] = term.drains.map { drain in
        let heir: String? = drain.kind == .handOver ? drain.participant : nil
        let aim: String = heir.map { " for \(printable($0))" } ?? ""
        let time: String = readable(drain.logTime - term.began.logTime)
        return "After \(time) of term \(term.term), \(drain.asker) asked \(name) to drain\(aim)"
            + (drain.isCalledOff ? "; that was called off." : ".")
    }
    guard term.isIncomplete else { return asked }
    return asked + ["\(name) did no work: its group never had all its latches."]
}

/// Returns a sentence about a right to the latch that was withdrawn during a term, and not given
/// back. The ledger does not know of rights, and only an administrator sees the changes.
private func withdrawalText(
    _ name: String, namespace: String, during term: LatchTerm, _ changes: [AccessRules.Change]
) -> String? {
    guard let began = term.began.wallTime, let end = term.ended, let ended = end.wallTime,
        end.cause == .expired || end.cause == .closed, !term.isCrashed
    else { return nil }
    var gone: [(rule: AccessRules.Rule, by: String)] = []
    for change in changes where began <= change.wallTime && change.wallTime <= ended {
        gone += change.removed.filter { $0.letsHold(name, in: namespace) }.map {
            (rule: $0, by: change.by)
        }
        let added = change.added.filter { $0.letsHold(name, in: namespace) }.map(\.identity)
        gone.removeAll { added.contains($0.rule.identity) || added.contains("*") }
    }
    guard let (rule, author) = gone.last else { return nil }
    return
        "While \(printable(term.holder)) held it, the right of \(printable(rule.identity)) to hold it was "
        + "withdrawn\(author.isEmpty ? "" : " by " + printable(author)). A holder without its right "
        + "is not renewed."
}

extension AccessRules.Rule {
    fileprivate func letsHold(_ name: String, in namespace: String) -> Bool {
        guard right != .observe else { return false }
        guard self.namespace.utf8.elementsEqual(namespace.utf8) else {
            return self.namespace == "*"
        }
        return latch.utf8.last == UInt8(ascii: "*")
            ? name.utf8.starts(with: latch.utf8.dropLast()) : name.utf8.elementsEqual(latch.utf8)
    }
}

/// Returns ` since 12:03:07`, or an empty text if the time is not known.
private func since(_ edge: LatchTerm.Edge, _ now: Date) -> String {
    edge.clock(seenAt: now).map { " since \($0)" } ?? ""
}

private func explanation(_ term: LatchTerm, after before: LatchTerm) -> String? {
    if let ended = before.ended, before.drainEnd != nil, ended.index == term.began.index {
        return reason(ended.cause, of: before)
    }
    switch term.began.cause {
    case .joined:
        guard let ended = before.ended else { return nil }
        return "the latch was free, and it was the first in line: "
            + reason(ended.cause, of: before)
    case .handedOver:
        return before.endedBy.map { "the operator \(printable($0)) handed it over" }
            ?? "\(printable(before.holder)) handed it over, or an operator did"
    case .resigned, .closed, .expired, .evicted, .deleted, .restored, .unknown:
        return "it was the next in line, and " + reason(term.began.cause, of: before)
    }
}

private func beginning(_ term: LatchTerm) -> String {
    term.began.cause == .joined
        ? "the latch was free, and it was the first in line"
        : reason(term.began.cause, ofHolder: "the holder before")
}

/// Returns the reason for the end of a holder's term.
private func reason(_ cause: LatchTerm.Cause, of term: LatchTerm) -> String {
    let status = term.exitStatus.map { status in
        let isAsked =
            (term.drainEnd != nil || !term.drains.isEmpty) && Int32(status) == 128 + SIGTERM
        let failure: String = term.isOutOfTime ? "was ended by --max-time" : "FAILED"
        let how = status == 0 ? "succeeded" : isAsked ? "ended at SIGTERM" : failure
        return " (its command \(how), exit status \(status))"
    }
    let plain: String =
        term.isCrashed
        ? "\(printable(term.holder)) crashed"
        : reason(cause, ofHolder: term.holder, by: term.endedBy)
    if term.isUnfinished { return plain + " (its work failed or was cut short)" }
    guard let end = term.drainEnd else { return plain + (status ?? "") }
    let name = printable(term.holder)
    let author = term.endedBy.map(printable) ?? "an operator"
    let asked =
        "\(term.isPreempted ? "a waiter of higher priority" : author) asked \(name) to drain"
    let result =
        if end == .forced {
            "the time ran out, so the change was forced"
        } else {
            cause == .closed || cause == .resigned ? "\(name) released it in time" : plain
        }
    return "\(asked), and \(result)" + (status ?? "")
}

/// - Parameter author: The name of the operator that ended the term. Nil if it is not known.
private func reason(
    _ cause: LatchTerm.Cause, ofHolder holder: String, by author: String? = nil
) -> String {
    let name = printable(holder)
    switch cause {
    case .joined: return "\(name) joined"
    case .resigned: return "\(name) left"
    case .closed: return "\(name) released it"
    case .expired: return "\(name)'s lease was not renewed in time"
    case .evicted:
        return author.map { "\(name) was evicted by \(printable($0))" }
            ?? "an operator took \(name) out"
    case .handedOver:
        return author.map { "\(printable($0)) handed it over" }
            ?? "\(name) passed it on, or an operator did"
    case .deleted: return "the latch was deleted"
    case .restored: return "the cluster was restored from a backup, which ends every lease"
    case .unknown: return "something happened that this version of latchctl does not know"
    }
}
