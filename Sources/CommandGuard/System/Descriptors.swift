import Foundation

/// The open descriptors of this process at one moment, without the standard streams.
package struct Descriptors: Sendable {
    private let numbers: Set<Int32>

    /// The descriptors that are open now.
    package static var current: Descriptors {
        let all = (try? Descendants.numbers(in: "/proc/self/fd")) ?? []
        // The list also contains the descriptor of the folder itself, which is closed by now.
        return Descriptors(numbers: Set(all.filter { $0 > 2 && fcntl($0, F_GETFD) >= 0 }))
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
