import Foundation

/// The command line of this process, with the program's name first. Empty if it cannot be read.
///
/// The Swift runtime looks for the arguments beside the environment. It finds none after a
/// preloaded library has moved the environment with `setenv`. The kernel still has them.
package enum OwnArguments {
    /// The arguments as bytes, since they may not be valid text.
    package static let bytes: [[UInt8]] = {
        guard CommandLine.argc > 0 else {
            let all = (try? FileBytes.read("/proc/self/cmdline", atMost: 1 << 30)) ?? []
            // A zero ends each argument.
            return all.split(separator: 0, omittingEmptySubsequences: false).dropLast()
                .map { Array($0) }
        }
        return (0..<Int(CommandLine.argc)).compactMap { CommandLine.unsafeArgv[$0] }
            .map { Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
    }()

    /// The arguments as text. Bytes that are no UTF-8 become U+FFFD.
    package static var texts: [String] { bytes.map { String(decoding: $0, as: UTF8.self) } }
}
