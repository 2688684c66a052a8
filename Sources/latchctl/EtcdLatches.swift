import LatchClient
import LatchConsole

extension LatchCluster {
    /// Returns nil if there is no such latch, or if the caller may not see it.
    func visibleLatch(_ name: String, namespace: String) async throws -> LatchInfo? {
        do {
            return try await latch(name, namespace: namespace)
        } catch let error as LatchError where error.code == .notFound || error.code == .denied {
            return nil
        }
    }

    /// Throws if the user probably means a lock of etcd's API, but has named no namespace.
    func refuseEtcdLock(_ name: String, _ advice: String) async throws {
        guard try await visibleLatch(name, namespace: Self.defaultNamespace) == nil else { return }
        // A list needs no right, so the nodes log no refusal.
        let page: LatchPage = try await latches(namespace: "etcd.v3", prefix: name, pageSize: 1)
        guard haveSameBytes([page.latches.first?.name], [name]) else { return }
        Console.complain(
            """
            latchctl: \(quoted(name)) is a lock of etcd's API, \(advice). \
            For a new latch of that name, add --namespace default.
            """)
        throw Exit.failure
    }
}

// The additions for the latches that show the locks of etcd's clients.
extension LatchInfo {
    private var showsKeys: Bool { namespace == "etcd.v3" }

    /// The create revision of the holder's key. Nil for a free latch, and for any other kind.
    var createRevision: UInt64? { showsKeys ? session(at: 0) : nil }

    /// The sentence of `why` about that revision.
    var revisionNote: String? {
        createRevision.map {
            "Its key has the create revision \($0), which etcd's clients fence with."
        }
    }

    /// The sentence for an operator who takes participants out; empty if none is needed.
    var revocationNote: String {
        guard showsKeys, !participants.isEmpty else { return "" }
        return
            "\nThis revoked the etcd lease of each removed key, so its other locks have ended too."
    }
}
