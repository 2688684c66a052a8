import Foundation
import LatchConsole

/// The controlling terminal of this process, wherever its standard streams lead.
final class Terminal {
    private let descriptor: Int32
    private let wasInForeground: Bool

    /// Returns nil if there is none.
    init?() {
        let opened: Int32 = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC)
        guard opened >= 0 else { return nil }
        descriptor = opened
        wasInForeground = tcgetpgrp(opened) == getpgrp()
    }

    deinit { close(descriptor) }

    /// Takes the terminal back from a command that was killed while it had it, such as a shell.
    func reclaim() {
        let owner: Int32 = tcgetpgrp(descriptor)
        guard wasInForeground, owner > 1, killpg(owner, 0) != 0, errno == ESRCH else { return }
        Console.withoutStopping { tcsetpgrp(descriptor, getpgrp()) }
    }
}
