import LatchNode
import RaftCore

/// A wish about the members that waits for its answer.
final class GivenWish {
    let request: MemberRequest
    let call: GivenCall
    /// The configurations that the node has had since.
    private(set) var seen: [ClusterConfiguration] = []
    /// Whether the node was unable to change the members at some moment since.
    private(set) var sawBusy = false
    /// Whether the node has led since, and then lost that office.
    private(set) var wasDeposed: Bool = false
    private var ledTerm: Term?
    /// The members that had no entry from the node, and the levels that its links showed.
    private(set) var unmatched: Set<ServerID> = []
    private(set) var levels: [(number: UInt16, level: UInt8?)] = []
    /// The node's timers when the wish came.
    let timers: RaftTimers
    /// Whether the node has made a change that only this wish explains.
    var isFulfilled = false

    init(_ request: MemberRequest, _ call: GivenCall, to raft: Raft) {
        (self.request, self.call, timers) = (request, call, call.record.timers)
        note(raft)
    }

    func note(_ raft: Raft) {
        if seen.last != raft.configuration { seen.append(raft.configuration) }
        let term = raft.role == .leader ? raft.currentTerm : nil
        (wasDeposed, ledTerm) = (wasDeposed || ledTerm != nil && ledTerm != term, term)
        for id in raft.configuration.members.map(\.id) {
            if id != raft.id, raft.matchIndex(of: id) == .zero { unmatched.insert(id) }
            let level = id == raft.id ? call.process.level : call.process.links?.level(of: id)
            levels.append((id.number, level))
        }
        sawBusy =
            sawBusy || !raft.isReadyToServe || raft.isTransferring
            || raft.log.configurationIndex > raft.commitIndex
    }
}

// I46: each change of the members has a wish or a documented rule behind it, and each answer to a
// wish is true.
extension Simulation {
    /// Checks a change when the leader makes it.
    func checkReasons(
        for next: ClusterConfiguration, after before: ClusterConfiguration,
        by leader: SimulatedProcess
    ) throws(Violation) {
        func isWished(_ matches: (MemberRequest) -> Bool) -> Bool {
            let wishes = leader.record.wishes.filter { matches($0.request) }
            if wishes.count == 1 { wishes[0].isFulfilled = true }
            return !wishes.isEmpty
        }
        func expect(_ condition: Bool, _ text: @autoclosure () -> String) throws(Violation) {
            try require(
                condition, "I46 wishes", "\(leader.id) makes \(next) of \(before): \(text())")
        }
        try expect(
            next.wantedVoters == before.wantedVoters
                || isWished { if case .resize(next.wantedVoters) = $0 { true } else { false } },
            "nobody wants \(next.wantedVoters) voters")
        try expect(
            next.level == before.level || before[leader.id]?.disk == 0
                || isWished { if case .raise(next.level) = $0 { true } else { false } },
            "nobody wants that level")
        for member in next.members {
            guard let old = before[member.id] else {
                try expect(
                    isWished { admits(member, as: $0, to: before, by: leader) },
                    "nobody may join as \(member)")
                continue
            }
            try expect(old.disk == 0 || old.disk == member.disk, "\(old.id) gets another disk")
            try expect(
                old.kind == member.kind || member.kind == .voter && mayVote(old, in: before),
                "\(old.id) must stay a \(old.kind)")
            try expect(
                old.departure == member.departure
                    || isWished { dismisses(member, as: $0, from: before, by: leader) },
                "\(old.id) must not leave as \(member.departure)")
        }
        for old in before.members where next[old.id] == nil {
            try expect(mayRemove(old, from: before, for: next, by: leader), "\(old.id) must stay")
        }
    }

    /// The longest time for which the leader can have had no message from a member.
    private func silence(of id: ServerID, at leader: SimulatedProcess) -> UInt64 {
        guard id != leader.id else { return 0 }
        let timers = leader.record.timers
        return leader.clock - max(timers.heardAt[id] ?? 0, timers.electedAt)
    }

    private func admits(
        _ member: Member, as request: MemberRequest, to before: ClusterConfiguration,
        by leader: SimulatedProcess
    ) -> Bool {
        guard case .join(let wish) = request, wish.disk == member.disk else { return false }
        let namesakes = before.members.filter { $0.id.number == wish.id.number }
        let staysObserver = !namesakes.isEmpty && namesakes.allSatisfy { $0.kind == .observer }
        let timeout = options.settings.electionTimeoutMilliseconds.upperBound
        return member.id.number == wish.id.number && member.departure == .stays
            && member.kind == (staysObserver ? .observer : wish.kind)
            && namesakes.allSatisfy { old in
                old.disk != wish.disk && silence(of: old.id, at: leader) > timeout
                    && (old.kind != .voter || wish.kind != .observer)
            }
    }

    private func dismisses(
        _ member: Member, as request: MemberRequest, from before: ClusterConfiguration,
        by leader: SimulatedProcess
    ) -> Bool {
        guard case .remove(member.id.number, let isForced) = request,
            member.departure == (isForced ? .forced : .wanted)
        else { return false }
        let rest = before.members.count {
            $0.id != member.id && $0.kind != .observer && $0.departure == .stays
        }
        if before.voters == [member.id] { return rest > 0 }
        // Fewer than three voters stand no loss.
        return isForced || member.kind != .voter || rest >= 3
            || before[member.id]?.departure == .forced || isLongSilent(member.id, at: leader)
    }

    private func isLongSilent(_ id: ServerID, at leader: SimulatedProcess) -> Bool {
        silence(of: id, at: leader) >= options.settings.silenceBeforeSuccessionMilliseconds
    }

    private func mayVote(_ member: Member, in before: ClusterConfiguration) -> Bool {
        let learners = before.members.count { $0.kind == .learner && $0.departure == .stays }
        let missing = min((before.voters.count + 1) | 1, before.wantedVoters) - before.voters.count
        let isVoterLeaving = before.members.contains { $0.kind == .voter && $0.departure != .stays }
        return member.kind == .learner && member.departure == .stays
            && before.members.count { $0.id.number == member.id.number } == 1
            && (isVoterLeaving || missing > 0 && learners >= missing)
    }

    /// A member goes on an order, or because another one has its number.
    private func mayRemove(
        _ member: Member, from before: ClusterConfiguration, for next: ClusterConfiguration,
        by leader: SimulatedProcess
    ) -> Bool {
        member.departure != .stays
            || next.members.contains { other in
                guard other.id.number == member.id.number else { return false }
                let isLost = other.id > member.id && isLongSilent(member.id, at: leader)
                guard member.kind != .voter else { return isLost && other.kind != .observer }
                return isLost || other.id < member.id || before[other.id] == nil
            }
    }

    // MARK: Answers

    func judge(_ result: Result<MemberAnswer, NodeFailure>, of wish: GivenWish) {
        let call = wish.call
        call.record.wishes.removeAll { $0 === wish }
        var isTrue = !wish.isFulfilled
        switch result {
        case .failure(let failure):
            call.judge(failure)
            if failure == .outcomeUnknown { isTrue = wish.wasDeposed || call.record.isShutDown }
        case .success(let answer):
            call.judgeService()
            call.end()
            switch answer {
            case .done(let configuration):
                isTrue =
                    members.wasInForce(configuration, since: call.applied)
                    && configuration.fulfils(wish.request)
            case .refused(let refusal):
                isTrue = isTrue && wish.seen.contains { holds(refusal, of: wish, under: $0) }
            }
        }
        guard !isTrue else { return }
        let detail = "\(call.process.id) answers \(wish.request) with \(result) under \(wish.seen)"
        fail(Violation("I46 wishes", detail))
    }

    /// A member that the leader heard a moment before the wish is not silent.
    private func maySeemSilent(_ id: ServerID, to wish: GivenWish) -> Bool {
        let (node, heardAt) = (wish.call.process, wish.timers.heardAt[id] ?? 0)
        return id != node.id
            && (wish.sawBusy || heardAt <= wish.timers.electedAt
                || node.clock - heardAt > options.settings.electionTimeoutMilliseconds.upperBound
                || node.record.timers.evidenceAt[id] != nil || observer.commitIndex.rawValue > 900)
    }

    private func holds(
        _ refusal: MemberRefusal, of wish: GivenWish, under members: ClusterConfiguration
    ) -> Bool {
        let node = wish.call.process
        func namesakes(_ number: UInt16) -> [Member] {
            members.members.filter { $0.id.number == number }
        }
        switch (refusal, wish.request) {
        case (.notNow(let leader), _) where wish.sawBusy: return leader != node.id
        case (.notNow(nil), .join(let new)):
            return namesakes(new.id.number).contains { wish.unmatched.contains($0.id) }
        case (.notNow(nil), .raise):
            return members.members.contains { namesakes($0.id.number).count > 1 }
        case (.numberInUse(let member, _), .join(let new)):
            let timeout = options.settings.electionTimeoutMilliseconds.upperBound
            let heardAt = node.record.timers.heardAt[member.id] ?? 0
            return namesakes(new.id.number).contains(member) && member.disk != new.disk
                && (member.id == node.id || heardAt + timeout >= wish.call.givenAt)
        case (.needsVoter(let number), .join(let new)):
            return number == new.id.number && new.kind == .observer
                && namesakes(number).contains { $0.kind == .voter }
        case (.noSuchMember(let number), .remove(let asked, _)):
            return number == asked && namesakes(number).isEmpty
        case (.unsafe(.fragile(let voters, let silent)), .remove(let number, let isForced)):
            let staying = members.members.filter { $0.kind == .voter && $0.departure == .stays }
            return namesakes(number).contains { $0.kind == .voter }
                && voters == staying.map(\.id).filter { $0.number != number }
                && (!isForced || members.voters.count == 1)
                && silent.allSatisfy { maySeemSilent($0, to: wish) }
                && voters.count - silent.count <= voters.count / 2 + 1
        case (.outdated(let number, let level, let wanted), .raise(let asked)):
            return wanted == asked && level ?? 0 < asked
                && wish.levels.contains { $0 == (number, level) }
        // default: open set (all other pairs)
        default: return false
        }
    }
}

extension ClusterConfiguration {
    fileprivate func fulfils(_ request: MemberRequest) -> Bool {
        switch request {
        case .join(let wish):
            members.contains { $0.disk == wish.disk && $0.id.number == wish.id.number }
        case .remove(let number, let isForced):
            members.allSatisfy {
                $0.id.number != number || $0.departure == (isForced ? .forced : .wanted)
            }
        case .resize(let count): wantedVoters == count
        case .raise(let wanted): level >= wanted
        }
    }
}
