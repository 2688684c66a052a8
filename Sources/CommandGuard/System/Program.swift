import CLatchProcess
import Foundation
import LatchClient

/// Predicts from the files whether `execvp` fails, and runs nothing. It finds only certain
/// failures: a file that it cannot judge passes.
enum Program {
    /// The reason why a command cannot be executed.
    struct Obstacle: Hashable, Sendable {
        var errno: Int32
        /// The other file that is the cause, as in `its interpreter "/bin/zsh"`. May be empty.
        var cause: String = ""

        /// The exit code, as in a shell.
        var code: Int32 { errno == ENOENT ? RunExit.notFound : RunExit.notExecutable }

        func message(for command: String) -> String {
            let parts = [
                "cannot run \(printable(command))", cause, String(cString: strerror(errno)),
            ]
            return parts.filter { !$0.isEmpty }.joined(separator: ": ")
        }

        fileprivate func blaming(_ role: String, _ path: Bytes) -> Obstacle {
            let name = quoted(String(decoding: path, as: UTF8.self))
            return Obstacle(errno: errno, cause: cause.isEmpty ? "its \(role) \(name)" : cause)
        }
    }

    typealias Bytes = [UInt8]

    /// The kernel chooses the format by this many bytes.
    private static let headLength: Int = 256
    /// The kernel follows fewer interpreters of interpreters than this.
    private static let deepest: Int = 8
    private static let slash: UInt8 = UInt8(ascii: "/")

    /// The directories that `execvp` searches in this process.
    static var searchPath: Bytes { getenv("PATH").map { bytes($0) } ?? Bytes("/bin:/usr/bin".utf8) }

    static func bytes(_ text: UnsafePointer<CChar>) -> Bytes {
        UnsafeBufferPointer(start: text, count: strlen(text)).map(UInt8.init(truncatingIfNeeded:))
    }

    /// Searches `name` as `execvp` does. Returns nil if it may be executed.
    static func obstacle(to name: Bytes, in path: Bytes = searchPath, depth: Int = 0) -> Obstacle? {
        guard !name.isEmpty else { return Obstacle(errno: ENOENT) }
        guard !name.contains(slash) else { return judge(name, path, depth) }
        var found: [Obstacle] = []
        for folder in path.split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false) {
            let file = folder.isEmpty ? name : Bytes(folder) + [slash] + name
            guard let obstacle = judge(file, path, depth) else { return nil }
            guard [ENOENT, ENOTDIR, EACCES].contains(obstacle.errno) else { return obstacle }
            found.append(obstacle)
        }
        return found.first { $0.errno == EACCES } ?? found.first { !$0.cause.isEmpty } ?? found.last
    }

    /// Returns the error of an `execvp` that has failed, with its cause if the files show it.
    static func explain(_ errno: Int32, of name: UnsafePointer<CChar>) -> Obstacle {
        obstacle(to: bytes(name)).flatMap { $0.errno == errno ? $0 : nil } ?? Obstacle(errno: errno)
    }

    private static func judge(_ file: Bytes, _ path: Bytes, _ depth: Int) -> Obstacle? {
        guard depth < deepest else { return Obstacle(errno: ELOOP) }
        if let obstacle = permission(of: file) { return obstacle }
        let descriptor = open(terminated(file), O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        guard let head = read(descriptor, at: 0, count: headLength) else { return nil }
        if head.starts(with: "#!".utf8) { return judgeScript(head, path, depth) }
        let obstacle: Obstacle?
        if head.starts(with: "\u{7F}ELF".utf8) {
            obstacle = judgeELF(head, descriptor)
        } else {
            // `execvp` gives any other file to /bin/sh. A first line with a zero byte is no script.
            let isBinary = head.prefix { $0 != 10 }.contains(0)
            obstacle = isBinary && !hasHandler(head) ? Obstacle(errno: ENOEXEC) : nil
        }
        return obstacle?.errno == ENOEXEC && hasHandler(forExtensionOf: file) ? nil : obstacle
    }

    private static func permission(of file: Bytes) -> Obstacle? {
        let name = terminated(file)
        var facts: stat = stat()
        if stat(name, &facts) == 0, faccessat(AT_FDCWD, name, X_OK, AT_EACCESS) == 0 {
            return facts.st_mode & S_IFMT == S_IFREG ? nil : Obstacle(errno: EACCES)
        }
        let code = errno
        return [ENOENT, ENOTDIR, EACCES, ELOOP, ENAMETOOLONG].contains(code)
            ? Obstacle(errno: code) : nil
    }

    // MARK: Scripts

    private static func judgeScript(_ head: Bytes, _ path: Bytes, _ depth: Int) -> Obstacle? {
        func isBlank(_ byte: UInt8) -> Bool { byte == 32 || byte == 9 }
        let line = head.dropFirst(2).prefix { $0 != 10 && $0 != 0 }
        let words = line.split(whereSeparator: isBlank).map(Bytes.init)
        guard line.endIndex < headLength - 1, let interpreter = words.first else { return nil }
        if let obstacle = judge(interpreter, path, depth + 1) {
            // After ENOEXEC, /bin/sh runs the script.
            return obstacle.errno == ENOEXEC ? nil : obstacle.blaming("interpreter", interpreter)
        }
        guard ["/usr/bin/env", "/bin/env"].contains(where: { interpreter.elementsEqual($0.utf8) })
        else { return nil }
        // The kernel passes the rest of the line as one word, which only `env -S` splits.
        let isSplit = words.count > 2 && words[1].elementsEqual("-S".utf8)
        let rest = line.drop(while: isBlank).dropFirst(interpreter.count).drop(while: isBlank)
        let name = isSplit ? words[2] : Bytes(rest.reversed().drop(while: isBlank).reversed())
        let special = (isSplit ? "=$'\"\\#\r" : "=").utf8
        guard let first = name.first, first != UInt8(ascii: "-"),
            !name.contains(where: special.contains)
        else { return nil }
        return obstacle(to: name, in: path, depth: depth + 1)?.blaming("interpreter", name)
    }

    // MARK: Binaries

    private static func judgeELF(_ head: Bytes, _ descriptor: Int32) -> Obstacle? {
        let own = open(ownProgram, O_RDONLY | O_CLOEXEC)
        defer { close(own) }
        guard let native = read(own, at: 0, count: 64), native.count == 64 else { return nil }
        let wrong = Obstacle(errno: ENOEXEC)
        guard head.count >= 52 else { return wrong }
        let (machine, ownMachine) = (number(head, 18, 2), number(native, 18, 2))
        if machine != ownMachine || head[4] != native[4] {
            // An emulator may run the command, or latchctl itself.
            guard !hasHandler(head), !hasHandler(native) else { return nil }
            // x86-64 also runs i386, and AArch64 may run ARM.
            guard machine == ownMachine || machine == [62: 3, 183: 40][ownMachine] else {
                return wrong
            }
        }
        // The numbers below are little-endian, and their places depend on the class.
        guard native[5] == 1, head[4] == 1 || head[4] == 2 else { return nil }
        let width = head[4] == 2 ? 8 : 4
        let (size, count) = (number(head, 30 + 3 * width, 2), number(head, 32 + 3 * width, 2))
        guard [2, 3].contains(number(head, 16, 2)), size == 8 + 6 * width, count > 0 else {
            return wrong
        }
        guard let table = read(descriptor, at: number(head, 24 + width, width), count: size * count)
        else { return nil }
        guard table.count == size * count else { return wrong }
        // The entry of type 3, PT_INTERP, has the path of the loader.
        for entry in stride(from: 0, to: table.count, by: size) where number(table, entry, 4) == 3 {
            let place = number(table, entry + width, width)
            guard let text = read(descriptor, at: place, count: Int(PATH_MAX)) else { return nil }
            guard let end = text.firstIndex(of: 0) else { return wrong }
            return permission(of: Bytes(text[..<end]))?.blaming("loader", Bytes(text[..<end]))
        }
        return nil
    }

    /// Whether `binfmt_misc` may have a program for files that begin so. A container does not show
    /// the table, so this asks the kernel.
    private static func hasHandler(_ head: Bytes) -> Bool {
        // Without the rest of its header, an ELF file has nothing that the kernel could run.
        let stub = head.starts(with: "\u{7F}ELF".utf8) ? Bytes(head.prefix(24)) : head
        return latchd_try_format(stub, stub.count) != ENOEXEC
    }

    private static func hasHandler(forExtensionOf file: Bytes) -> Bool {
        guard let dot = file.lastIndex(of: UInt8(ascii: ".")) else { return false }
        let line = "extension " + String(decoding: file[dot...], as: UTF8.self)
        let table = "/proc/sys/fs/binfmt_misc/"
        return ((try? FileManager.default.contentsOfDirectory(atPath: table)) ?? []).contains {
            let entry = (try? Descendants.contents(of: table + $0)) ?? []
            return entry.split(separator: 10).contains { $0.elementsEqual(line.utf8) }
        }
    }

    // MARK: Bytes

    /// Returns fewer bytes at the end of the file, and nil after an error.
    private static func read(_ descriptor: Int32, at place: Int, count: Int) -> Bytes? {
        var bytes = Bytes(repeating: 0, count: count)
        let length = pread(descriptor, &bytes, count, off_t(place))
        return length < 0 ? nil : Bytes(bytes[..<length])
    }

    private static func number(_ bytes: Bytes, _ place: Int, _ length: Int) -> Int {
        bytes.dropFirst(place).prefix(length).reversed().reduce(0) { $0 << 8 | Int($1) }
    }

    private static func terminated(_ bytes: Bytes) -> [CChar] {
        bytes.map(CChar.init(truncatingIfNeeded:)) + [0]
    }
}
