import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import SwiftProtobuf

// `latchd.v1.LatchService`: linearizable reads of the ledger.
extension LatchService {
    @Sendable func history(_ call: Call, _ request: Latchd_V1_HistoryRequest) throws(Failure) {
        let name = try LatchRequest.name(request.latch, isPresent: request.hasLatch)
        let after = request.afterToken
        let subject = Subject(name: name)
        let sink = call.sink(about: subject) { result throws(Failure) in
            guard case .history(let past) = result else { return nil }
            guard past.latch != nil || request.evenIfMissing else {
                throw past.deletedBy.map(subject.deleted) ?? subject.noSuchLatch
            }
            let ledgers: [[TermRecord]] = past.latch?.ledgers ?? []
            let terms: [TermRecord] = ledgers.merged()
            return Latchd_V1_HistoryResponse.with {
                $0.terms = terms.filter { $0.fencingToken > after }.map(Latchd_V1_Term.init)
                $0.truncated = ledgers.lackTerms(after: after)
                $0.index = past.index
                $0.logTimeMs = past.logTimeMilliseconds
                $0.deletedBy = past.deletedBy ?? ""
                $0.overlapUntilMs = max(
                    past.overlapUntilMilliseconds,
                    past.latch?.overlapUntilMilliseconds(in: terms) ?? 0)
                $0.pauses = past.pauses.map { Latchd_V1_PauseChange($0) }
            }
        }
        node.submit(.read(.history(name), sink), from: call.caller)
    }

    @Sendable func checkToken(
        _ call: Call, _ request: Latchd_V1_CheckTokenRequest
    ) throws(Failure) {
        let name = try LatchRequest.name(request.latch, isPresent: request.hasLatch)
        let slot = try LatchRequest.slot(request.slot)
        let sink = call.sink(about: Subject(name: name)) { result in
            guard case .view(let view, let index) = result else { return nil }
            return Latchd_V1_CheckTokenResponse.with {
                $0.verdict = view?.verdict(on: request.fencingToken, in: slot) ?? .unknown
                $0.currentToken = view?.newestTerm(of: slot)?.fencingToken ?? 0
                $0.index = index
            }
        }
        node.submit(.read(.view(name), sink), from: call.caller)
    }
}

extension [[TermRecord]] {
    /// Returns whether a ledger has lost terms between this token and its first record.
    func lackTerms(after token: UInt64) -> Bool {
        contains { ledger in
            guard let first = ledger.first, first.slot == 0 || !first.beginsLedger else {
                return false
            }
            return first.isFar(from: token) && first.term > 1
        }
    }
}

extension LatchView {
    /// Returns whether a token is current, outdated or unknown.
    func verdict(on token: UInt64, in slot: Int = 0) -> Latchd_V1_TokenVerdict {
        let ledger = ledger(of: slot)
        guard let newest = ledger.last, token != 0, token <= newest.fencingToken else {
            return .unknown
        }
        if token == newest.fencingToken { return hasLiveHolder(in: slot) ? .current : .outdated }
        if ledger.contains(where: { $0.fencingToken == token }) { return .outdated }
        // The token is older than the ledger. Whether it was granted or not, it is not current.
        let isOlder = ledger.first.map { token < $0.fencingToken && $0.term > 1 } ?? true
        return isOlder ? .outdated : .unknown
    }
}
