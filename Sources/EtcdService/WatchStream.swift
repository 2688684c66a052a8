import Foundation
import GRPCEdge
import LatchMachine
import LatchNode
import NIOCore
import SwiftProtobuf

/// One Watch call, with any number of watches. A half-close ends none of them.
///
/// Go's client resumes its watches after UNAVAILABLE. After most other ends a waiter gives up, and
/// leaves its key in the queue.
final class WatchStream: Conversation, @unchecked Sendable {
    private struct Watch {
        let watcher: Watcher
        let wantsProgress: Bool
        /// The revision after which its client would resume; nil until the watch has begun.
        var seen: Revision?

        /// Whether its client would resume a range before the history. Only a node that has run
        /// since then can tell that nothing was missed.
        func isStale(dropped: Revision) -> Bool {
            !watcher.interest.range.isOneKey && seen.map { max($0, 1) <= dropped } == true
        }

        /// Whether it may hear of this revision. Its client resumes right after it, and must not
        /// get events from before the start then.
        func isReached(by revision: Revision) -> Bool { watcher.interest.start <= revision + 1 }
    }

    private var watches: [Int64: Watch] = [:]
    private var nextID: Int64 = 0
    private var progressTimer: Scheduled<Void>?
    /// The next try to answer a progress request.
    private var progressRetry: Scheduled<Void>?
    private var isRefreshing: Bool = false

    /// The id of a response that belongs to no watch.
    private static let noWatch: Int64 = -1
    private static let progressInterval: TimeAmount = .minutes(5)

    override func begin() {
        receive { [self] (request: Etcd_WatchRequest) in
            switch request.requestUnion {
            case .createRequest(let request): create(request)
            case .cancelRequest(let request): cancel(request.watchID)
            case .progressRequest:
                call.hold()
                afterEvents { [self] revision in
                    answerProgress(revision)
                    call.release()
                }
            case nil: break
            }
        }
    }

    override func end() {
        progressTimer?.cancel()
        progressRetry?.cancel()
        for watch in watches.values { watch.watcher.stop() }
        watches = [:]
    }

    override func dismiss(with failure: EtcdFailure) {
        guard watches.values.contains(where: isStale) else { return call.fail(failure) }
        afterEvents { [self] revision in
            answerProgress(revision, tries: 0)
            call.fail(failure)
        }
    }

    /// - Parameter revision: Nil for that of the node.
    private func send(
        _ id: Int64, at revision: Revision? = nil, _ fill: (inout Etcd_WatchResponse) -> Void
    ) {
        var response = Etcd_WatchResponse()
        response.header = service.header(revision ?? service.node.beacon.revision)
        response.watchID = id
        fill(&response)
        call.send(response)
    }

    // MARK: The beginning and the end of a watch

    private func create(_ request: Etcd_WatchCreateRequest) {
        // The smallest key stands in for an empty one.
        let range = KeyRange(request.key.isEmpty ? Data([0]) : request.key, request.rangeEnd)
        if let reason = objection(to: range, id: request.watchID) { return refuse(reason) }
        while request.watchID == 0, watches[nextID] != nil { nextID += 1 }
        let id = request.watchID == 0 ? nextID : request.watchID
        let interest = KeyInterest(
            range, from: request.startRevision < 0 ? 1 : Revision(request.startRevision),
            wantsPuts: !request.filters.contains(.noput),
            wantsDeletions: !request.filters.contains(.nodelete))
        let steps = Watcher.Steps(
            began: { [self, takesID = request.watchID == 0] ruling throws(EtcdFailure) in
                try began(id, takesID: takesID, ruling)
            },
            news: { [self, hasPrevious = request.prevKv] news throws(EtcdFailure) in
                try show(news, to: id, hasPrevious: hasPrevious)
            }, snapshot: { [self] in refresh(id) })
        // Clients match `created` with their requests by order, so the next request waits.
        call.hold()
        watches[id] = Watch(
            watcher: Watcher(interest, for: self, steps), wantsProgress: request.progressNotify)
        if request.progressNotify, progressTimer == nil { planProgress() }
    }

    private func objection(to range: KeyRange, id: Int64) -> String? {
        do throws(KeyRefusal) {
            try range.validate()
        } catch {
            return EtcdFailure.refused(error).status.message
        }
        if range.isEmpty { return "mvcc: watcher range is empty" }
        guard id != 0, watches[id] != nil || id == Self.noWatch else { return nil }
        return "mvcc: duplicate watch ID provided on the WatchStream"
    }

    private func refuse(_ reason: String) {
        send(Self.noWatch) { ($0.created, $0.canceled, $0.cancelReason) = (true, true, reason) }
    }

    private func began(_ id: Int64, takesID: Bool, _ ruling: Ruling) throws(EtcdFailure) {
        if let failure = ruling.failure {
            guard failure.isDenial else { throw failure.resumable }
            watches[id] = nil
            refuse(failure.status.message)
        } else {
            if takesID { nextID += 1 }
            let start: Revision = watches[id]?.watcher.interest.start ?? 0
            watches[id]?.seen = start == 0 ? ruling.revision : start - 1
            send(id, at: ruling.revision) { $0.created = true }
        }
        call.release()
    }

    private func cancel(_ id: Int64) {
        guard let watch = watches.removeValue(forKey: id) else { return }
        watch.watcher.stop()
        send(id) { $0.canceled = true }
    }

    // MARK: News

    private func show(_ news: KeyNews, to id: Int64, hasPrevious: Bool) throws(EtcdFailure) {
        switch news {
        case .events(let events):
            try requireReader()
            watches[id]?.seen = events.first?.revision
            // Some clients resume after the revision in the header.
            send(id, at: events.first?.revision) {
                $0.events = events.map { Etcd_Event($0, hasPrevious: hasPrevious) }
            }
        case .compacted(let oldest):
            watches[id] = nil
            send(id) { ($0.canceled, $0.compactRevision) = (true, Int64(clamping: oldest)) }
        case .ended(let reason):
            let failure = EtcdFailure.undecided(reason)
            guard failure.isDenial else { throw failure.resumable }
            watches[id] = nil
            send(id) { ($0.canceled, $0.cancelReason) = (true, failure.status.message) }
        }
    }

    // MARK: Progress

    /// Calls `step` with a revision up to which all watches have got their events; nil if the node
    /// knows none at the moment.
    private func afterEvents(_ step: @escaping (Revision?) -> Void) {
        ask(.progress) { ruling throws(EtcdFailure) in
            if case .undecided(.overloaded)? = ruling.failure { return step(nil) }
            if let failure = ruling.failure { throw failure.resumable }
            step(ruling.revision)
        }
    }

    /// The answer counts for all watches of the stream. So it waits up to 5 seconds for a node that
    /// is behind, and stays out while a start lies in the future.
    private func answerProgress(_ revision: Revision?, tries: Int = 50) {
        progressRetry?.cancel()
        if let revision, watches.values.allSatisfy({ $0.isReached(by: revision) }) {
            for (id, watch) in watches where watch.seen != nil { watches[id]?.seen = revision }
            return send(Self.noWatch, at: revision) { _ in }
        }
        guard tries > 0 else { return }
        progressRetry = call.loop.scheduleTask(in: .milliseconds(100)) { [self] in
            afterEvents { [self] in answerProgress($0, tries: tries - 1) }
        }
    }

    private func isStale(_ watch: Watch) -> Bool {
        watch.isStale(dropped: service.node.beacon.droppedRevision)
    }

    /// Reports progress unasked, so that a stale watch survives the death of this node. The
    /// response names no watch, because Python's `etcd3` fails at an empty one that does.
    private func refresh(_ id: Int64) {
        guard !isRefreshing, let watch = watches[id], isStale(watch) else { return }
        isRefreshing = true
        afterEvents { [self] revision in
            isRefreshing = false
            answerProgress(revision)
        }
    }

    private func planProgress() {
        progressTimer = call.loop.scheduleTask(in: Self.progressInterval) { [self] in
            planProgress()
            afterEvents { [self] revision in
                guard let revision else { return }
                for (id, watch) in watches.sorted(by: { $0.key < $1.key })
                where watch.wantsProgress && watch.seen != nil && watch.isReached(by: revision) {
                    watches[id]?.seen = revision
                    send(id, at: revision) { _ in }
                }
            }
        }
    }
}

extension EtcdFailure {
    /// The same failure in a form after which clients watch again.
    fileprivate var resumable: Self {
        let isFinal = status.message == Self.undecided(.noLeader).status.message
        return isFinal ? .useAnotherNode : .other(.unavailable, status.message)
    }
}
