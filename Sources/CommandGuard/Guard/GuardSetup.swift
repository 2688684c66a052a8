import Foundation

/// The settings from latchctl. A guard is the same program, so it takes their bytes as they are.
struct GuardSetup: BitwiseCopyable {
    var timing: GuardTiming
    /// Nil: the guard waits for ``GuardLink/begin(_:)``.
    var deadline: BootTime?
    /// Whether guard and command stay in the process group of latchctl, under a ``Keeper``.
    var sharesGroup: Bool = false
    /// The state in which the command starts.
    var signals: SignalState = SignalState()
    /// Whether the guard first checks the command. See ``GuardLink/obstacle(in:)``.
    var rehearses: Bool = false
    /// The process whose sockets and watchdog the command gets. The command dies with it.
    var standsInFor: Int32?
    /// So many words before the command are those of the command for jeopardy.
    var jeopardyWords: Int = 0
    /// The guard's ends of the pipes of ``GuardLink``.
    var control: Int32 = -1
    var report: Int32 = -1
    var will: Int32 = -1
}

extension GuardSetup {
    var argument: String { withUnsafeBytes(of: self) { Data($0).base64EncodedString() } }

    init?(argument: String) {
        guard let bytes = Data(base64Encoded: argument), bytes.count == MemoryLayout<Self>.size
        else { return nil }
        self = bytes.withUnsafeBytes { $0.loadUnaligned(as: Self.self) }
    }

    /// Tells latchctl that this process takes no more orders, and sends no more reports.
    func hangUp() {
        close(control)
        close(report)
    }
}
