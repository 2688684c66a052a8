import Foundation

/// The open descriptors of this process at one moment, without the standard streams.
struct Descriptors: Sendable {
    let numbers: Set<Int32>

    /// The descriptors that are open now.
    static var current: Descriptors {
        let all = (try? Descendants.numbers(in: "/proc/self/fd")) ?? []
        // The list also contains the descriptor of the folder itself, which is closed by now.
        return Descriptors(numbers: Set(all.filter { $0 > 2 && fcntl($0, F_GETFD) >= 0 }))
    }

    /// Gives up the caller's pipes and sockets, whose other ends must notice when the program
    /// closes them. A file stays open, because closing it would end the caller's `fcntl` lock.
    func leaveStreams() {
        let null: Int32 = open("/dev/null", O_RDWR | O_CLOEXEC)
        for number in [0, 1] + numbers.filter({ lseek($0, 0, SEEK_CUR) < 0 })
        where fcntl(number, F_GETFD) == 0 { dup2(null, number) }
        close(null)
    }

    /// Closes all later descriptors in the programs that this process starts. Those programs would
    /// otherwise keep its connections open. They still inherit the earlier descriptors, such as a
    /// lock or a socket of the parent process.
    func closeOthersOnExec() {
        for number in Self.current.numbers.subtracting(numbers) {
            _ = fcntl(number, F_SETFD, FD_CLOEXEC)
        }
    }
}
