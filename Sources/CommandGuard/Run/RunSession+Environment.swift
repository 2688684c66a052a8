import Foundation
import LatchClient
import LatchConsole

extension RunGrant {
    /// The command's variables that depend on the grant.
    var variables: [String: String] {
        let tokens: String = parts.map { String($0.fencingToken) }.joined(separator: " ")
        return [
            "LATCHD_FENCING_TOKEN": String(fencingToken), "LATCHD_FENCING_TOKENS": tokens,
            "LATCHD_TERM": String(term), "LATCHD_SLOT": String(slot),
        ]
    }
}

extension RunSession.Plan {
    /// Returns the variables that the command gets. All are always set, because a `latchctl run`
    /// around this one may have set them too.
    func variables(_ grant: RunGrant, deadlineFile: String?) -> [String: String] {
        let slots = rules.mode.isShared ? LatchCluster.slotCounts.upperBound : rules.slots
        return grant.variables.merging([
            DefaultEndpoints.variable: will.endpoints, DefaultEndpoints.tlsVariable: will.tls,
            "LATCHD_LATCH": name, "LATCHD_NAMESPACE": namespace, "LATCHD_PARTICIPANT": participant,
            "LATCHD_MODE": rules.mode.isShared ? "shared" : "exclusive",
            "LATCHD_SLOTS": String(slots), DeadlineFile.variable: deadlineFile ?? "",
        ]) { $1 }
    }

    /// Returns the contents of the deadline file.
    func deadlineJSON(_ grant: RunGrant) -> JSONObject {
        let left = milliseconds(grant.deadline - .now)
        let unix = Int64(Date().timeIntervalSince1970 * 1_000) + left
        // `deadline_boottime_ns` is on CLOCK_BOOTTIME, which also runs while the machine sleeps.
        // `deadline_unix_ms` is the same moment on the wall clock, which may be changed.
        return [
            "namespace": namespace, "latch": name, "participant": participant,
            "fencing_token": String(grant.fencingToken), "term": grant.term, "slot": grant.slot,
            "deadline_boottime_ns": grant.deadline.nanoseconds, "deadline_unix_ms": unix,
            "latches": groupJSON(grant.parts, names: [name] + rules.mode.also),
        ]
    }
}
