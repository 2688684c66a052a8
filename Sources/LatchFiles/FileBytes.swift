import Foundation
import LatchText

/// Reads and writes the files that users name. `-`, pipes, links and devices work as in other Unix
/// tools.
package enum FileBytes {
    /// The system's message about a file.
    package struct Failure: Error, Equatable {
        package let message: String
        /// The value of `errno`. 0 if the system has not refused.
        package var code: Int32 = 0
    }

    /// Returns the first `limit` bytes of a file. `-` is standard input. A pipe is read to its end.
    ///
    /// - Parameters:
    ///   - isRepeated: Whether the process will read the file again. A pipe is then refused.
    ///   - start: The bytes with which the file must begin. Without them the reading ends early.
    package static func read(
        _ path: String, atMost limit: Int, isRepeated: Bool = false, expecting start: [UInt8] = []
    ) throws(Failure) -> [UInt8] {
        try check(path)
        guard !isRepeated || kind(of: path) != S_IFIFO else {
            throw Failure(message: "it is a pipe, which can be read only once")
        }
        // A socket cannot be opened again by its name.
        let isInput = path == "-" || path == "/dev/stdin"
        let descriptor = isInput ? 0 : open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY)
        guard descriptor >= 0 else { throw failure() }
        defer { if !isInput { close(descriptor) } }
        var bytes: [UInt8] = []
        var part = [UInt8](repeating: 0, count: 64 << 10)
        while bytes.count < limit, bytes.count < start.count || bytes.starts(with: start) {
            let wanted = min(part.count, limit - bytes.count)
            let count = Foundation.read(descriptor, &part, wanted)
            if count == 0 { break }
            if count > 0 {
                bytes += part[..<count]
            } else if case let code = errno, !wait(after: code, on: descriptor, for: POLLIN) {
                throw failure(code)
            }
        }
        return bytes
    }

    /// Returns the answer to a question on a terminal, or nil at the end of the input. Unlike
    /// `readLine`, it also waits at a descriptor that does not block.
    package static func typedLine() -> String? {
        var line: [UInt8] = []
        while line.last != 0x0A, let byte = try? read("-", atMost: 1).first { line.append(byte) }
        guard !line.isEmpty else { return nil }
        return String(decoding: line.prefix { $0 != 0x0A && $0 != 0x0D }, as: UTF8.self)
    }

    /// Whether a path names a pipe or an open descriptor. It has no folder, and can be read only
    /// once.
    package static func isStream(_ path: String) -> Bool {
        path == "-" || kind(of: path) == S_IFIFO || destination(of: path) == nil
    }

    /// Whether everybody on the machine may read a file.
    package static func isPublic(_ path: String) -> Bool {
        var facts = stat()
        return stat(path, &facts) == 0 && facts.st_mode & 0o004 != 0
    }

    /// Replaces a file as a whole, or creates it.
    ///
    /// - Parameter isSecret: Whether only its owner may read it.
    package static func write(
        _ bytes: [UInt8], to path: String, isSecret: Bool = false
    ) throws(Failure) {
        let draft = try FileDraft(of: path, isSecret: isSecret)
        try draft.write(bytes)
        try draft.publish()
    }

    /// Writes all bytes to a descriptor. Returns 0, or the error that stopped the output.
    package static func send(_ bytes: [UInt8], to descriptor: Int32) -> Int32 {
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes {
                Foundation.write(descriptor, $0.baseAddress, $0.count)
            }
            if count > 0 {
                rest = rest.dropFirst(count)
            } else if case let code = errno, !wait(after: code, on: descriptor, for: POLLOUT) {
                return code
            }
        }
        return 0
    }

    /// Returns whether to repeat a call that failed with `code`. Another process may have made a
    /// shared descriptor non-blocking, so this waits until it is ready.
    private static func wait(after code: Int32, on descriptor: Int32, for event: Int32) -> Bool {
        guard code == EAGAIN else { return code == EINTR }
        var wish = pollfd(fd: descriptor, events: Int16(event), revents: 0)
        poll(&wish, 1, -1)
        return true
    }

    /// The type of the file that a path leads to, as in `S_IFREG`. Nil if there is none.
    static func kind(of path: String) -> mode_t? {
        var facts = stat()
        return stat(path, &facts) == 0 ? facts.st_mode & S_IFMT : nil
    }

    /// Follows the links at the end of a path, also to a file that does not exist yet. Nil if the
    /// path names an open descriptor, as `/dev/stdout` and `/dev/fd/3` do.
    static func destination(of path: String) -> String? {
        var path = path
        var buffer = [CChar](repeating: 0, count: Int(PATH_MAX) + 1)
        // The system refuses a longer chain.
        for _ in 0..<40 {
            let folder = folder(of: path)
            if let real = realpath(folder, nil) {
                defer { free(real) }
                let name = String(cString: real)
                if name == "/dev/fd" || name.hasPrefix("/proc/") && name.hasSuffix("/fd") {
                    return nil
                }
            }
            let count = readlink(path, &buffer, Int(PATH_MAX))
            guard count > 0 else { break }
            let target = String(
                decoding: buffer[..<count].map(UInt8.init(bitPattern:)), as: UTF8.self)
            path = target.utf8.first == UInt8(ascii: "/") ? target : folder + target
        }
        return path
    }

    /// The folder of a path, with a slash at its end.
    static func folder(of path: String) -> String {
        guard let slash = path.utf8.lastIndex(of: UInt8(ascii: "/")) else { return "./" }
        return String(decoding: path.utf8[...slash], as: UTF8.self)
    }

    static func check(_ path: String) throws(Failure) {
        guard !path.isEmpty else { throw failure(ENOENT) }
        guard !path.utf8.contains(0) else {
            throw Failure(message: "the path contains a zero byte")
        }
    }

    static func failure(_ code: Int32 = errno) -> Failure {
        Failure(message: String(cString: strerror(code)), code: code)
    }
}
