/// The exit status of `latchd`, with the numbers of sysexits.h where one fits.
///
/// `Docs/Reference/ExitStatus.md` has a remedy for each. Service managers rely on the numbers.
enum ExitStatus: Int32, Sendable, CaseIterable {
    case success = 0
    case usage = 64
    case damagedData = 65
    case noData = 66
    case notAMember = 67
    case addressUnavailable = 69
    case invariantViolated = 70
    case systemError = 71
    case cannotCreateData = 73
    case diskFailure = 74
    case tryAgain = 75
    case badConfiguration = 78

    /// One line for `--help` and the documentation.
    var meaning: String {
        switch self {
        case .success: "stopped as asked (SIGTERM, SIGINT), or --check found nothing wrong"
        case .usage: "wrong command line"
        case .damagedData:
            "the data is damaged, or belongs to another node, cluster, member list or version"
        case .noData:
            "the data directory is empty; the very first start needs --bootstrap or --join"
        case .notAMember: "the cluster has gone on without this node, or does not take it"
        case .addressUnavailable:
            "an address cannot be listened on (in use, or not of this machine)"
        case .invariantViolated: "an invariant is violated, so the node stopped"
        case .systemError:
            "the operating system refused something else (threads, descriptors, library)"
        case .cannotCreateData:
            "the data directory cannot be made, read or written, or others may write to it"
        case .diskFailure: "a write or fsync failed; nothing after it was acknowledged"
        case .tryAgain:
            "another process uses the data directory, or this one took too long to stop"
        case .badConfiguration: "the configuration cannot be used"
        }
    }

    /// The table for `--help`.
    static var table: String {
        allCases.map { status in
            let number = String(status.rawValue)
            return String(repeating: " ", count: 4 - number.count) + "\(number)  \(status.meaning)"
        }.joined(separator: "\n")
    }
}

/// The reason why a node cannot start. The message tells the operator the problem and the remedy.
struct StartFailure: Error, Sendable, CustomStringConvertible {
    let status: ExitStatus
    let message: String

    init(_ status: ExitStatus, _ message: String) {
        self.status = status
        self.message = message
    }

    var description: String { message }
}
