import LatchAPI
import SwiftProtobuf

/// How fresh the answer to a read must be.
public enum ReadConsistency: Sendable, Hashable {
    /// The answer contains every change that was acknowledged before the call.
    case linearizable
    /// The node answers at once from its own state, without a leader. ``LatchInfo/age`` says how
    /// old that state may be.
    case stale
}

extension LatchCluster {
    // MARK: Reading latches

    /// Reads one latch.
    /// - Throws: ``LatchError``: `notFound` if the latch does not exist. A latch without
    ///   participants is deleted after a long time.
    public func latch(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        consistency: ReadConsistency = .linearizable
    ) async throws -> LatchInfo {
        let name = try LatchName(checking: name, namespace: namespace)
        return try await calls.readLatch(name, isStale: consistency == .stale)
    }

    /// Reads one page of the list of latches, in byte order of namespace and name.
    /// - Parameters:
    ///   - namespace: Only latches of this namespace. Nil: all namespaces.
    ///   - prefix: Only latches whose names start with this text.
    ///   - pageSize: The largest number of latches to return. The servers may return fewer.
    ///   - pageToken: ``LatchPage/nextPageToken`` of the page before. Nil: the first page.
    public func latches(
        namespace: String? = nil, prefix: String = "", pageSize: Int = 500,
        pageToken: String? = nil
    ) async throws -> LatchPage {
        let request: Latchd_V1_ListLatchesRequest = try .init(
            namespace: namespace, prefix: prefix, pageSize: pageSize, pageToken: pageToken)
        let response = try await calls.perform(calls.plan) {
            try await $0.cluster.listLatches(request, options: $0.options)
        }
        return LatchPage(
            latches: response.latches.map { LatchInfo($0, index: response.index) },
            nextPageToken: response.nextPageToken.isEmpty ? nil : response.nextPageToken,
            index: response.index)
    }

    /// Reads all latches, page by page. Each page is linearizable, but latches may change between
    /// pages.
    public func allLatches(
        namespace: String? = nil, prefix: String = ""
    ) async throws -> [LatchInfo] {
        var all: [LatchInfo] = []
        var token: String?
        repeat {
            let page = try await latches(namespace: namespace, prefix: prefix, pageToken: token)
            all += page.latches
            token = page.nextPageToken
        } while token != nil
        return all
    }

    /// Reads the ledger of a latch: its holders, and when and why each term began and ended.
    /// Linearizable.
    /// - Parameter afterToken: Only terms with higher tokens. Nil: all terms that the servers keep.
    /// - Throws: ``LatchError``: `notFound` if there is no such latch.
    public func history(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        afterToken: UInt64? = nil
    ) async throws -> LatchHistory {
        try await history(name, namespace: namespace, afterToken: afterToken, evenIfMissing: false)
    }

    /// - Parameter evenIfMissing: Whether a name without a latch has a history too, from 0.5 on.
    package func history(
        _ name: String, namespace: String, afterToken: UInt64? = nil, evenIfMissing: Bool
    ) async throws -> LatchHistory {
        let name = try LatchName(checking: name, namespace: namespace)
        let request = Latchd_V1_HistoryRequest.with {
            $0.latch = name.wire
            $0.afterToken = afterToken ?? 0
            $0.evenIfMissing = evenIfMissing
        }
        let response = try await calls.perform(calls.plan) {
            try await $0.latches.history(request, options: $0.options)
        }
        return LatchHistory(
            terms: response.terms.map(LatchTerm.init), isTruncated: response.truncated,
            index: response.index, logTime: .milliseconds(response.logTimeMs),
            deletedBy: response.deletedBy.isEmpty ? nil : response.deletedBy,
            mayOverlap: response.overlapUntilMs > response.logTimeMs,
            pauses: response.pauses.map(LatchPause.Change.init))
    }

    /// Checks whether a fencing token is the current one of a latch.
    ///
    /// Use this to find out what is wrong, not to protect data: the token may be outdated when the
    /// answer arrives. The store that you write to must check the token itself.
    public func checkToken(
        _ token: UInt64, of name: String, namespace: String = LatchCluster.defaultNamespace
    ) async throws -> TokenCheck {
        try await checkToken(token, of: name, namespace: namespace, slot: 0)
    }

    /// Checks whether a fencing token is the current one of a slot. The rest is as in
    /// ``checkToken(_:of:namespace:)``.
    public func checkToken(
        _ token: UInt64, of name: String, namespace: String = LatchCluster.defaultNamespace,
        slot: Int
    ) async throws -> TokenCheck {
        let slot = try Self.checked(slot: slot)
        let name = try LatchName(checking: name, namespace: namespace)
        let request = Latchd_V1_CheckTokenRequest.with {
            $0.latch = name.wire
            $0.fencingToken = token
            $0.slot = slot
        }
        let response = try await calls.perform(calls.plan) {
            try await $0.latches.checkToken(request, options: $0.options)
        }
        let verdict: TokenCheck.Verdict =
            switch response.verdict {
            case .current: .current
            case .outdated: .outdated
            case .unknown, .unspecified, .UNRECOGNIZED: .unknown
            }
        return TokenCheck(
            verdict: verdict, currentToken: response.currentToken, index: response.index)
    }

    /// - Throws: ``LatchError`` (`invalidArgument`) if no latch can have the slot.
    static func checked(slot: Int) throws -> UInt32 {
        guard (0..<slotCounts.upperBound).contains(slot) else {
            throw LatchError(.invalidArgument, "the slot must be between 0 and 999, not \(slot)")
        }
        return UInt32(slot)
    }

    // MARK: Observing

    /// Observes a latch: the sequence gives its state now and after every change.
    ///
    /// ```swift
    /// for try await observation in try cluster.observe("payments/primary") {
    ///     print(observation.latch?.holder ?? "no holder")
    /// }
    /// ```
    ///
    /// When a node fails or falls silent, the sequence continues through another node and misses no
    /// term; ``LatchObservation/interruption`` tells the reason. Observing a latch does not create
    /// it.
    ///
    /// The sequence throws a ``LatchError`` if no node shows the latch within
    /// ``LatchSettings/timeout``, or if a node refuses for good. After the first observation it
    /// waits for the cluster without a limit.
    /// - Parameters:
    ///   - afterToken: The token of the newest term that the reader knows to have ended. The
    ///     sequence gives all terms after it. Nil: only terms from now on.
    ///   - heartbeat: How often the node sends a sign of life: 100 ms to 60 s. A node that is
    ///     silent for two and a half times as long is replaced.
    public func observe(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        afterToken: UInt64? = nil, heartbeat: Duration = .seconds(2)
    ) throws -> LatchObservations {
        let name = try LatchName(checking: name, namespace: namespace)
        let heartbeat = min(max(heartbeat, .milliseconds(100)), .seconds(60))
        return LatchObservations { [calls] buffer in
            Task {
                let observer = Observer(
                    calls, name, heartbeat: heartbeat, afterToken: afterToken ?? 0, into: buffer)
                do {
                    try await observer.run()
                    buffer.finish(.success(()))
                } catch let error as LatchError where error.code == .shutDown {
                    buffer.finish(.success(()))
                } catch {
                    buffer.finish(.failure(error))
                }
            }
        }
    }
}

extension Latchd_V1_ListLatchesRequest {
    init(namespace: String?, prefix: String, pageSize: Int, pageToken: String?) throws {
        try LatchName.check(namespace ?? "", "the namespace")
        try LatchName.check(prefix, "the prefix")
        self = .with {
            if let namespace { $0.namespace = namespace }
            $0.prefix = prefix
            $0.pageSize = UInt32(clamping: pageSize)
            $0.pageToken = pageToken ?? ""
        }
    }
}

extension Calls {
    func readLatch(
        _ name: LatchName, _ plan: Plan? = nil, isStale: Bool = false
    ) async throws -> LatchInfo {
        let request = Latchd_V1_GetLatchRequest.with {
            $0.namespace = name.namespace
            $0.name = name.name
            $0.stale = isStale
        }
        let response = try await perform(plan ?? self.plan) {
            try await $0.cluster.getLatch(request, options: $0.options)
        }
        return LatchInfo(
            response.latch, index: response.index,
            age: response.hasAgeMs ? .milliseconds(response.ageMs) : nil)
    }
}
