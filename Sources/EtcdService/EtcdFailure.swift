import GRPCEdge
import LatchMachine
import LatchNode
import Sockets

/// Why a call fails.
///
/// Clients compare the texts that begin with `etcdserver:` or `election:` as a whole, so nothing
/// may be added to them. The texts that begin with `latchd:` name the remedy.
enum EtcdFailure: Error, Equatable {
    case refused(KeyRefusal)
    case undecided(NodeFailure)
    case other(GRPCStatusCode, String)

    /// The node gave an answer that does not fit the question.
    static let misfit: Self = .undecided(.outcomeUnknown)
    /// Go's watches resume after it. They give up after etcd's text for a missing leader.
    static let useAnotherNode: Self = .other(.unavailable, "latchd: use another node")
    static let longTTL: Self = .other(
        .outOfRange,
        "latchd: a TTL is at most 86400 s (24 h) until the upgrade is finished: latchctl upgrade --finish"
    )

    /// The limit of latchd behind a text of etcd; nil if there is none.
    fileprivate var unnamedLimit: String? {
        if case .undecided(.overloaded(let text)) = self { return text }
        guard self == .refused(.tooLarge) else { return nil }
        return "a key or value has at most \(Transaction.mostBytes) bytes, and a request 1 MiB"
    }

    var isDenial: Bool { status.code == .permissionDenied }

    var status: GRPCStatus {
        switch self {
        case .refused(let refusal): refusal.status
        case .undecided(let failure): failure.status
        case .other(let code, let text): GRPCStatus(code, text)
        }
    }
}

extension EtcdService {
    /// Ends a call. The log names a limit that the text cannot.
    func fail(_ call: Call, _ failure: EtcdFailure) {
        if let limit = failure.unnamedLimit { node.report(limit: limit) }
        call.fail(failure)
    }
}

private let permissionDenied: GRPCStatus = GRPCStatus(
    .permissionDenied, "etcdserver: permission denied")

extension KeyRefusal {
    fileprivate var status: GRPCStatus {
        switch self {
        case .emptyKey: GRPCStatus(.invalidArgument, "etcdserver: key is not provided")
        case .tooLarge: GRPCStatus(.invalidArgument, "etcdserver: request is too large")
        case .tooManyOperations:
            GRPCStatus(.invalidArgument, "etcdserver: too many operations in txn request")
        case .duplicateKey:
            GRPCStatus(.invalidArgument, "etcdserver: duplicate key given in txn request")
        case .needsLease:
            GRPCStatus(
                .invalidArgument, "latchd: every key needs a lease; this is no key-value store")
        case .keyNotFound: GRPCStatus(.invalidArgument, "etcdserver: key not found")
        case .leaseNotFound: GRPCStatus(.notFound, "etcdserver: requested lease not found")
        case .leaseExists: GRPCStatus(.failedPrecondition, "etcdserver: lease already exists")
        case .ttlTooLarge: GRPCStatus(.outOfRange, "etcdserver: too large lease TTL")
        case .compacted:
            GRPCStatus(.outOfRange, "etcdserver: mvcc: required revision has been compacted")
        case .futureRevision:
            GRPCStatus(.outOfRange, "etcdserver: mvcc: required revision is a future revision")
        case .foreignKey: permissionDenied
        case .latchTaken(let latch):
            GRPCStatus(
                .failedPrecondition,
                "latchd: a client of another API has made the latch \(quoted(latch.name)) in the namespace "
                    + "\(latch.namespace); use another name, or remove it with latchctl delete")
        case .limit(let text): GRPCStatus(.resourceExhausted, "latchd: \(text)")
        }
    }
}

extension NodeFailure {
    fileprivate var status: GRPCStatus {
        switch self {
        case .noLeader, .leftOut: GRPCStatus(.unavailable, "etcdserver: no leader")
        case .standsBack(let text): GRPCStatus(.unavailable, "latchd: \(text)")
        case .outcomeUnknown, .gap: GRPCStatus(.unavailable, "etcdserver: request timed out")
        // Go's client repeats a call only after UNAVAILABLE.
        case .stuckDisk: EtcdFailure.useAnotherNode.status
        case .overloaded: GRPCStatus(.resourceExhausted, "etcdserver: too many requests")
        case .leaseLimit(let text): KeyRefusal.limit(text).status
        case .shuttingDown: GRPCStatus(.unavailable, "etcdserver: server stopped")
        case .denied: permissionDenied
        case .notUnderstood:
            GRPCStatus(
                .failedPrecondition,
                "latchd: the cluster serves etcd's API only after its upgrade: latchctl upgrade --finish"
            )
        }
    }
}
