import LatchClient
import LatchConsole

extension LatchInfo {
    var json: JSONObject { json(with: nil) }

    func json(with job: LatchJob?) -> JSONObject {
        [
            "namespace": namespace, "name": name, "term": term, "holder": holder,
            "participants": participants, "fencing_token": fencingToken.map { String($0) },
            "value": value.isEmpty ? nil : value, "index": index,
            "slots": slots > 1 ? slots : nil, "holders": slots > 1 ? holders.map(\.json) : nil,
            "shared": isShared ? true : nil, "modes": modesJSON, "drains": drainsJSON,
            "priority_pause_ms": priorityPause > .zero ? milliseconds(priorityPause) : nil,
            "held_ms": heldFor.map(milliseconds), "pause": pause?.json, "job": job?.json,
        ]
    }
}

extension LatchInfo.Holder {
    var json: JSONObject {
        [
            "slot": slot, "name": name, "session_id": sessionID.map { String($0) },
            "fencing_token": String(fencingToken), "term": term,
            "value": value.isEmpty ? nil : value,
        ]
    }
}

extension ClusterStatus {
    var json: JSONObject {
        let (word, leader): (String, UInt32?) =
            switch health {
            case .healthy(let leader): ("healthy", leader)
            case .noQuorum(let leader, _, _): ("no-quorum", leader)
            case .noLeader: ("no-leader", nil)
            case .unreachable: ("unreachable", nil)
            }
        return [
            "cluster": cluster, "health": word, "leader_id": leader, "current_term": currentTerm,
            "nodes": nodes.map(report), "write_failure": trial?.failure,
        ]
    }

    /// `reachable` means from this machine. `linked_from` has the nodes that answered and have a
    /// link to the node.
    private func report(on node: Node) -> JSONObject {
        let own = node.status
        let trusted: [String]? = own?.certificate?.trustedAuthorities?.map { hexadecimal($0) }
        return [
            "id": node.id, "address": node.endpoint?.description, "reachable": own != nil,
            "linked_from": links(to: node), "failure": node.failure, "version": own?.version,
            "level": own?.level, "known_level": own?.knownLevel,
            "role": own?.role.rawValue, "ready": own?.isReady,
            "uptime_ms": own.map { milliseconds($0.uptime) }, "current_term": own?.currentTerm,
            "leader_id": own?.leaderID, "commit_index": own?.commitIndex,
            "last_applied": own?.lastApplied, "last_log_index": own?.lastLogIndex,
            "snapshot_index": own?.snapshotIndex, "lag": lag(of: node),
            "sessions": own?.sessions, "latches": own?.latches,
            "state_digest": own.map { hexadecimal($0.stateDigest) },
            "certificate_seconds": own?.certificate?.timeLeft.components.seconds,
            "certificate_warnings": own?.certificate?.warnings, "trusted_cas": trusted,
            "certificate_problem": own?.certificate?.problem, "insecure": own?.isInsecure,
            "configuration_age_ms": own.map { milliseconds($0.sinceConfiguration) },
            "configuration_problem": own?.configurationProblem,
            "replication": replication(of: node)?.json, "durable_index": own?.durableIndex,
            "problems": (node.id.map(problems(of:)) ?? []).map(\.json),
        ]
    }
}

extension ClusterStatus.Problem {
    var json: JSONObject { ["kind": kind, "text": text] }
}

extension MemberStatus.Replication {
    fileprivate var json: JSONObject {
        [
            "match_index": matchIndex, "next_index": nextIndex, "state": pace.rawValue,
            "last_heard_ms": sinceHeard.map(milliseconds),
        ]
    }
}

/// Returns four hexadecimal digits, which make a name unique.
func randomDigits() -> Substring { hexadecimal(UInt64.random(in: .min ... .max)).suffix(4) }
