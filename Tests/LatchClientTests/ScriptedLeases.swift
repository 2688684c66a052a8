import ClusterHarness
import GRPCEdge
import LatchAPI
import LocalMachine
import NIOCore
import SwiftProtobuf
import Synchronization
import Testing

@testable import LatchClient

/// The calls for leases of a ``ScriptedNode``. Leases count from 1, and live for ever.
final class ScriptedLeases: Sendable {
    /// The node's answer to an Acquire.
    enum Answer: Sendable {
        /// Without an index, the token is also the index.
        case holding(token: UInt64, index: UInt64? = nil)
        /// A group holds all its latches.
        case group(tokens: [UInt64])
        case queued(position: UInt32, index: UInt64)
        /// The participant is queued, and then the node loses its leader.
        case interrupted
        case busy
        case skipped(sinceMilliseconds: UInt64)
        case out
        /// The stream stays open without a response.
        case silent
        case refused(GRPCStatusCode, reason: String?)
    }

    struct State {
        var grantRefusal: (code: GRPCStatusCode, reason: String?)?
        var grantCalls = 0
        var ttls: [UInt64] = []
        var acquires: [Latchd_V1_AcquireRequest] = []
        /// Whether the node serves AcquireInMode and Drain.
        var hasModes = true
        var callsInMode = 0
        var drains: [Latchd_V1_DrainState] = []
        var drainRequests: [Latchd_V1_DrainRequest] = []
        var openAcquires: [Call] = []
        var isReleaseRefused = false
        var areReleasesUnanswered = false
        var refusedReleases = 0
        var releases: [(requestID: UInt64, at: ContinuousClock.Instant)] = []
        var exitStatuses: [UInt32?] = []
        /// The requests whose Release has claimed a success while no lease was revoked.
        var successes: Set<UInt64> = []
        var revoked: [UInt64] = []
        var watchesOfLease: [UInt64: [Call]] = [:]
        var renewals: [Latchd_V1_LeaseRenewal] = []
        /// The leases whose renewals get the answer that the cluster cannot decide.
        var undecided: Set<UInt64> = []
        /// Whether the answers to beats leave out all leases.
        var omitsLeases = false
        /// The losses of every lease, and how many of the oldest the node has forgotten.
        var losses: [Latchd_V1_Loss] = []
        var forgotten = 0
        var index: UInt64 = 0

        var watches: [Call] { Array(watchesOfLease.values.joined()) }
        var released: [UInt64] { releases.map(\.requestID) }
    }

    private let state = Mutex(State())
    private let script: @Sendable (Int) -> Answer
    private let time: (any TimeSource)?

    /// - Parameter script: Returns the answer to an Acquire. They count from 1.
    init(time: (any TimeSource)? = nil, _ script: @escaping @Sendable (Int) -> Answer) {
        (self.time, self.script) = (time, script)
    }

    /// Runs `body` with a node that has leases, and a client of it.
    static func with(
        settings: LatchSettings = .patient(),
        _ script: @escaping @Sendable (Int) -> Answer = { .holding(token: UInt64($0) * 10) },
        _ body: (ScriptedLeases, ScriptedNode, LatchCluster) async throws -> Void
    ) async throws {
        let leases = ScriptedLeases(time: settings.time, script)
        let node = ScriptedNode(leases: leases)
        try await ScriptedNode.run([node], settings: settings) { try await body(leases, node, $0) }
    }

    var seen: State { state.withLock { $0 } }

    func change(_ change: @Sendable (inout State) -> Void) {
        state.withLock { change(&$0) }
    }

    /// Records a loss. The next renewal reports it.
    func lose(_ requestID: UInt64, token: UInt64, _ cause: Latchd_V1_Cause) {
        change { state in
            state.index = max(state.index, token + 1)
            state.losses.append(
                .with {
                    ($0.requestID, $0.fencingToken) = (requestID, token)
                    ($0.cause, $0.index) = (cause, token + 1)
                })
        }
    }

    /// Asks a holder to drain, and reports it at once.
    func drain(
        _ requestID: UInt64, token: UInt64, _ kind: Latchd_V1_DrainKind,
        within time: UInt64 = 3_600_000
    ) async throws {
        change { state in
            state.drains = [
                .with {
                    ($0.requestID, $0.fencingToken, $0.kind) = (requestID, token, kind)
                    ($0.remainingMs, $0.successor) = (time, "next")
                }
            ]
        }
        try await tellWatches()
    }

    /// Reports the losses after `known` on every WatchLease stream, and waits for one to exist.
    func tellWatches(after known: UInt64 = 0) async throws {
        // A new watch reports the losses by itself, and that may cancel the caller.
        try await Task { try await until("a watch is open") { !seen.watches.isEmpty } }.value
        let news = seen.news(of: 1, after: known)
        for call in seen.watches { call.loop.execute { ScriptedNode.send(news, on: call) } }
    }

    /// Lets the time pass, and expects one Release exactly at `moment`. `kept` must stay held.
    func expectRelease(
        of requestID: UInt64, at moment: ContinuousClock.Instant, in time: ClientTime,
        renewing kept: LatchHold? = nil
    ) async throws {
        while let kept, time.now + kept.ttl / 2 < moment { try await time.renew(kept) }
        try await time.awaitTimer(at: moment)
        try await until("it is released") { !seen.releases.isEmpty }
        #expect(seen.released == [requestID] && seen.releases[0].at == moment)
        if let kept { #expect(kept.grant != nil) }
    }

    /// Gives every open Acquire a further answer.
    func answerOpen(_ answer: Answer) {
        let calls = state.withLock { state in
            defer { state.openAcquires = [] }
            return state.openAcquires
        }
        for call in calls { call.loop.execute { self.give(answer, on: call) } }
    }

    func renew(_ renewal: Latchd_V1_LeaseRenewal) -> Latchd_V1_LeaseState? {
        state.withLock { state in
            state.renewals.append(renewal)
            if state.omitsLeases { return nil }
            var news = state.news(of: renewal.leaseID, after: renewal.knownLosses)
            news.validForMs = state.ttls[Int(renewal.leaseID) - 1]
            if state.undecided.contains(renewal.leaseID) { news.state = .jeopardy }
            return news
        }
    }

    // MARK: Methods

    var methods: [Method] {
        [
            method("GrantLease", .unary, grant), method("Acquire", .serverStreaming, acquire),
            method("AcquireInMode", .serverStreaming) { (call, request: Latchd_V1_AcquireRequest) in
                self.change { $0.callsInMode += 1 }
                guard self.seen.hasModes else { return call.finish(GRPCStatus(.unimplemented)) }
                self.acquire(call, request)
            },
            method("Drain", .unary) { (call, request: Latchd_V1_DrainRequest) in
                guard self.seen.hasModes else { return call.finish(GRPCStatus(.unimplemented)) }
                self.change { $0.drainRequests.append(request) }
                reply(Latchd_V1_DrainResponse(), on: call)
            },
            method("Release", .unary, release),
            method("RevokeLease", .unary) { (call, request: Latchd_V1_RevokeLeaseRequest) in
                self.change { $0.revoked.append(request.leaseID) }
                reply(Latchd_V1_RevokeLeaseResponse(), on: call)
                for watch in self.seen.watchesOfLease[request.leaseID] ?? [] { Self.end(watch) }
            },
            method("WatchLease", .serverStreaming) { (call, request: Latchd_V1_WatchLeaseRequest) in
                let news = self.state.withLock { state -> Latchd_V1_LeaseState? in
                    // The stream may come after the revocation, on another connection.
                    guard !state.revoked.contains(request.leaseID) else { return nil }
                    state.watchesOfLease[request.leaseID, default: []].append(call)
                    return state.news(of: request.leaseID, after: request.knownLosses)
                }
                if let news { ScriptedNode.send(news, on: call) } else { Self.end(call) }
            },
        ]
    }

    private static func end(_ watch: Call) {
        watch.loop.execute {
            reply(Latchd_V1_LeaseState.with { $0.state = .lost }, on: watch)
        }
    }

    private func method<Request: SwiftProtobuf.Message>(
        _ name: String, _ kind: Method.Kind, _ body: @escaping @Sendable (Call, Request) -> Void
    ) -> Method {
        Method("/latchd.v1.LatchService/" + name, kind: kind) { call, bytes in
            guard let request = try? Request(serializedBytes: Array(bytes)) else {
                return call.finish(GRPCStatus(.invalidArgument))
            }
            body(call, request)
        }
    }

    private func grant(_ call: Call, _ request: Latchd_V1_GrantLeaseRequest) {
        let (refusal, id) = state.withLock { state in
            state.grantCalls += 1
            if state.grantRefusal == nil { state.ttls.append(request.ttlMs) }
            return (state.grantRefusal, UInt64(state.ttls.count))
        }
        if let refusal { return ScriptedNode.refuse(call, refusal.code, refusal.reason) }
        let response = Latchd_V1_GrantLeaseResponse.with {
            ($0.leaseID, $0.validForMs) = (id, request.ttlMs)
        }
        reply(response, on: call)
    }

    private func acquire(_ call: Call, _ request: Latchd_V1_AcquireRequest) {
        let number = state.withLock { state in
            state.acquires.append(request)
            return state.acquires.count
        }
        give(script(number), on: call)
    }

    private func give(_ answer: Answer, on call: Call) {
        var response = Latchd_V1_AcquireResponse()
        switch answer {
        case .holding(let token, let index):
            (response.state, response.sessionID, response.term) = (.holding, 77, 1)
            (response.fencingToken, response.index) = (token, index ?? token)
        case .group(let tokens):
            (response.state, response.sessionID, response.term) = (.holding, 77, 1)
            (response.fencingToken, response.index) = (tokens[0], tokens[0])
            response.grants = tokens.map { token in .with { $0.fencingToken = token } }
        case .queued(let position, let index):
            (response.state, response.sessionID, response.holder) = (.queued, 77, "other")
            (response.position, response.index) = (position, index)
        case .interrupted:
            give(.queued(position: 1, index: 5), on: call)
            return ScriptedNode.refuse(call, .unavailable, "no-leader")
        case .busy: (response.state, response.holder) = (.busy, "other")
        case .skipped(let since): (response.state, response.sinceLastTermMs) = (.skipped, since)
        case .out: response.state = .out
        case .silent: return change { $0.openAcquires.append(call) }
        case .refused(let code, let reason): return ScriptedNode.refuse(call, code, reason)
        }
        if response.state == .queued { change { $0.openAcquires.append(call) } }
        ScriptedNode.send(response, on: call)
        if response.state != .queued { call.finish() }
    }

    private func release(_ call: Call, _ request: Latchd_V1_ReleaseRequest) {
        let isRefused = state.withLock { state in
            if state.isReleaseRefused {
                state.refusedReleases += 1
            } else {
                state.releases.append((request.requestID, time?.now ?? .now))
                state.exitStatuses.append(request.hasExitStatus ? request.exitStatus : nil)
                if !request.abandoned, state.revoked.isEmpty {
                    state.successes.insert(request.requestID)
                }
            }
            return state.isReleaseRefused
        }
        if isRefused { return ScriptedNode.refuse(call, .invalidArgument, "invalid") }
        if seen.areReleasesUnanswered { return }
        reply(Latchd_V1_ReleaseResponse(), on: call)
    }
}

extension ScriptedLeases.State {
    fileprivate func news(of leaseID: UInt64, after known: UInt64) -> Latchd_V1_LeaseState {
        .with {
            ($0.leaseID, $0.state, $0.index) = (leaseID, .alive, index)
            $0.lossCount = UInt64(losses.count)
            $0.losses = Array(losses.dropFirst(max(Int(known), forgotten)))
            $0.reset = forgotten > known
            $0.drains = drains
        }
    }
}
