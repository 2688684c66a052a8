import LatchClient
import LatchConsole

/// Returns nil if the cluster is too old for the question, and so has no jobs.
func unlessTooOld<Value>(_ read: () async throws -> Value?) async throws -> Value? {
    do {
        return try await read()
    } catch let error as LatchError where error.reason == .upgradeNeeded {
        return nil
    }
}

/// Returns the job of each latch.
func match(_ jobs: [LatchJob], to latches: [LatchInfo]) -> [LatchJob?] {
    var table: [[[UInt8]]: LatchJob] = [:]
    for job in jobs { table[[Array(job.namespace.utf8), Array(job.name.utf8)]] = job }
    return latches.map { table[[Array($0.namespace.utf8), Array($0.name.utf8)]] }
}

func expectationText(_ limits: LatchJob.Expectation) -> String {
    let failures: [String] =
        limits.maxFailures.map {
            [$0 == 0 ? "no failure" : "at most \(counted(Int($0), "failure", "failures")) in a row"]
        } ?? []
    let times: [String] = [
        ("a success every", limits.successEvery), ("held for at most", limits.maxHeld),
        ("vacant for at most", limits.maxVacant),
    ].compactMap { words, time in time.map { "\(words) \(TimeSpan($0))" } }
    return (times + failures).joined(separator: ", ")
}

func expectationJSON(_ limits: LatchJob.Expectation) -> JSONObject {
    [
        "success_every_ms": limits.successEvery.map(milliseconds),
        "max_held_ms": limits.maxHeld.map(milliseconds),
        "max_vacant_ms": limits.maxVacant.map(milliseconds), "max_failures": limits.maxFailures,
    ]
}

extension LatchJob {
    var isViolated: Bool { !violations.isEmpty }
    var cells: [String] { [namespace.isEmpty ? "\"\"" : namespace, name] }

    private var faults: [String] { violations.map { printable("\($0.kind): \($0.text)") } }

    private var success: String? {
        guard expectation?.successEvery != nil else { return nil }
        return lastSuccess.map { "last success \(readable(now - $0)) ago" } ?? "no success yet"
    }

    /// The line of `check`.
    var summary: String {
        let use: String = heldSince.map { "held for \(readable(now - $0))" } ?? "no holder"
        let status: String? = lastExitStatus.flatMap { $0 == 0 ? nil : "last exit status \($0)" }
        let failure: String? = isLastTermCrashed ? "the last holder crashed" : status
        let facts: [String?] = isViolated ? faults : isUnused ? ["no term yet"] : [use, success]
        return (facts + [failure, pause?.description]).compactMap { $0 }.joined(separator: "; ")
    }

    /// The lines of `get` and `why` about the expectation.
    var notes: [(title: String, text: String)] {
        let facts: [String] = [expectation.map(expectationText), success].compactMap { $0 }
        return (facts.isEmpty ? [] : [("Expected", facts.joined(separator: "; "))])
            + faults.map { ("Violated", $0) }
    }

    var json: JSONObject {
        let crashed: Bool? = isLastTermCrashed ? true : nil
        return [
            "namespace": namespace, "name": name, "expectation": expectation.map(expectationJSON),
            "pause": pause?.json, "holders": holders, "waiters": waiters,
            "held_since_ms": heldSince.map(milliseconds),
            "last_success_ms": lastSuccess.map(milliseconds), "last_exit_status": lastExitStatus,
            "unused": isUnused ? true : nil, "last_crashed": crashed,
            "violations": violations.map { ["kind": $0.kind, "text": $0.text] },
        ]
    }
}

extension LatchPause {
    var json: JSONObject {
        [
            "by": by, "reason": reason, "since_ms": milliseconds(since),
            "until_ms": until.map(milliseconds),
        ]
    }
}

extension LatchPause.Change {
    var json: JSONObject {
        [
            "kind": kind, "by": by.isEmpty ? nil : by, "wall_time_ms": milliseconds(wallTime),
            "reason": reason.isEmpty ? nil : reason, "for_ms": length.map(milliseconds),
        ]
    }
}
