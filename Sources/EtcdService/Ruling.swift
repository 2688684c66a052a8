import LatchMachine
import LatchNode

/// A call of the node.
enum Question {
    case command(KeyCommand)
    /// A linearizable read.
    case read(KeyQuery)
    case readLocally(KeyQuery)
    case renew(KeyLeaseID)
    /// Up to which revision all watches have got their events.
    case progress

    /// Asks for a transaction in the cheapest way that is right.
    init(_ transaction: Transaction, isSerializable: Bool = false) throws(EtcdFailure) {
        do throws(KeyRefusal) {
            try transaction.validate()
        } catch {
            throw .refused(error)
        }
        if transaction.isReadOnly {
            self = isSerializable ? .readLocally(.read(transaction)) : .read(.read(transaction))
        } else {
            self = .command(.transact(transaction))
        }
    }

    /// Whether clients repeat it at another node. They never repeat a write of keys.
    var isRepeatable: Bool {
        if case .command(.transact) = self { false } else { true }
    }
}

/// The node's answer to a ``Question``.
struct Ruling {
    private let outcome: Result<KeyAnswer, EtcdFailure>
    /// The revision of the write, or of the state that was read; 0 if the node could not decide.
    let revision: Revision

    init(_ result: NodeResult) {
        if case .answer(.keyed(let answer, let revision), _) = result {
            self.revision = revision
            if case .refused(let refusal) = answer {
                outcome = .failure(.refused(refusal))
            } else {
                outcome = .success(answer)
            }
        } else if case .failed(let failure) = result {
            (outcome, revision) = (.failure(.undecided(failure)), 0)
        } else {
            (outcome, revision) = (.failure(.misfit), 0)
        }
    }

    var failure: EtcdFailure? {
        if case .failure(let failure) = outcome { failure } else { nil }
    }

    func answer() throws(EtcdFailure) -> KeyAnswer { try outcome.get() }

    func lease() throws(EtcdFailure) -> (id: KeyLeaseID, seconds: Int64) {
        guard case .alive(let id, let seconds) = try answer() else { throw .misfit }
        return (id, Int64(clamping: seconds))
    }

    func transaction() throws(EtcdFailure) -> (succeeded: Bool, results: [KeyResult]) {
        guard case .transacted(let succeeded, let results) = try answer() else { throw .misfit }
        return (succeeded, results)
    }

    /// The result of one operation of a transaction.
    func result(_ position: Int = 0) throws(EtcdFailure) -> KeyResult {
        let results = try transaction().results
        guard position < results.count else { throw .misfit }
        return results[position]
    }
}
