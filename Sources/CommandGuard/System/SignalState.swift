import CLatchProcess
import Foundation

/// The signals that a process ignores and blocks at its start. Bit 0 is signal 1.
package struct SignalState: Sendable, BitwiseCopyable {
    var ignored: UInt64 = 0
    var blocked: UInt64 = 0

    /// The state in which the caller has started this process. Read it before any library runs.
    static let original: SignalState = SignalState(
        ignored: mask("SigIgn:", of: "self"), blocked: mask("SigBlk:", of: "self"))

    /// The state for the command of `latchctl run`. Its first use reads ``original``.
    package static let inherited: SignalState = {
        // The command must hear a loss. Such a mask usually comes from a worker thread by mistake.
        let blocked: UInt64 = original.blocked
        // systemd ignores SIGPIPE in every service, which breaks the pipelines of a script.
        return SignalState(
            ignored: original.ignored & ~bit(SIGCHLD) & ~bit(SIGPIPE),
            blocked: blocked & bit(SIGTERM) == 0 ? blocked : 0)
    }()

    static func isIgnored(_ number: Int32, by pid: Int32) -> Bool {
        mask("SigIgn:", of: String(pid)) & bit(number) != 0
    }

    private static func mask(_ key: String, of process: String) -> UInt64 {
        let digits: String = Descendants.words(after: key, in: "\(process)/status").first ?? ""
        return UInt64(digits.suffix(16), radix: 16) ?? 0
    }

    static func bit(_ number: Int32) -> UInt64 { 1 &<< UInt64(number - 1) }

    /// Unlike `sigaddset`, this also takes the C library's own signals. `posix_spawn` ignores those
    /// in the new process unless it is told otherwise.
    static func set(_ mask: UInt64) -> sigset_t {
        var set: sigset_t = sigset_t()
        withUnsafeMutableBytes(of: &set) { $0.storeBytes(of: mask, as: UInt64.self) }
        return set
    }
}
