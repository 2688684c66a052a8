import Foundation
import LatchText

/// The next content of a path. Nothing of it arrives before ``publish(isDurable:)``.
///
/// A plain file is written beside its place, and then replaced in one step. Each draft has a file
/// of its own, so two runs cannot harm each other. A link stays, and its destination is replaced.
/// Standard output (`-`), a pipe or a device gets the bytes, and stays what it is.
package final class FileDraft {
    private let descriptor: Int32
    /// The plain file to replace. Nil: `descriptor` is the destination itself.
    private let place: String?
    /// The name of the draft's file. Nil while it has none.
    private var name: String?
    /// The bytes for a destination that cannot take them back.
    private var waiting: [UInt8] = []

    /// Opens the destination. This waits for the reader of a named pipe.
    ///
    /// - Parameter isSecret: Whether only its owner may read a plain file.
    package init(of path: String, isSecret: Bool) throws(FileBytes.Failure) {
        try FileBytes.check(path)
        var facts: stat = stat()
        // The system follows the links first, so that its refusal of a stranger's link counts.
        let exists = path != "-" && stat(path, &facts) == 0
        guard exists || path == "-" || errno == ENOENT else { throw FileBytes.failure() }
        let isPlain = !exists || facts.st_mode & S_IFMT == S_IFREG
        let place = isPlain && path != "-" ? FileBytes.destination(of: path) : nil
        // A descriptor keeps its position and its mode, and a socket cannot be opened by its name.
        let number: Int32? = isPlain ? Int32(URL(fileURLWithPath: path).lastPathComponent) : nil
        let inherited: Int32? =
            path == "-" ? 1 : [number ?? 1, 1, 2].first { Self.isOpen(facts, as: $0) }
        let opened: (descriptor: Int32, name: String?) =
            if let place {
                FileDraft.create(beside: place, mode: isSecret ? 0o600 : 0o644)
            } else if let inherited {
                (fcntl(inherited, F_DUPFD_CLOEXEC, 3), nil)
            } else {
                (open(path, O_WRONLY | O_CLOEXEC | O_NOCTTY), nil)
            }
        guard opened.descriptor >= 0 else { throw FileBytes.failure() }
        descriptor = opened.descriptor
        name = opened.name
        self.place = place
    }

    deinit {
        if let name { unlink(name) }
        close(descriptor)
    }

    private static func isOpen(_ file: stat, as descriptor: Int32) -> Bool {
        var other: stat = stat()
        return fstat(descriptor, &other) == 0
            && (file.st_dev, file.st_ino) == (other.st_dev, other.st_ino)
    }

    private static func create(beside place: String, mode: mode_t) -> (Int32, String?) {
        #if os(Linux)
        // O_TMPFILE: a file without a name leaves nothing behind if the process is killed.
        let flags = 0o20_000_000 | O_DIRECTORY | O_WRONLY | O_CLOEXEC
        if access("/proc/self/fd", X_OK) == 0,
            case let descriptor = open(FileBytes.folder(of: place), flags, mode), descriptor >= 0
        {
            return (descriptor, nil)
        }
        #endif
        let name = newName(beside: place)
        return (open(name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode), name)
    }

    private static func newName(beside place: String) -> String {
        let number = String(UInt64.random(in: .min ... .max), radix: 16)
        return FileBytes.folder(of: place) + ".latchd-draft-" + number
    }

    /// Whether the destination is a terminal.
    package var isTerminal: Bool { isatty(descriptor) == 1 }

    /// Whether the destination is a pipe.
    package var isPipe: Bool {
        var facts: stat = stat()
        return fstat(descriptor, &facts) == 0 && facts.st_mode & S_IFMT == S_IFIFO
    }

    /// Whether the destination is `/dev/null`.
    package var discards: Bool {
        var facts: stat = stat()
        return stat("/dev/null", &facts) == 0 && Self.isOpen(facts, as: descriptor)
    }

    /// Whether `other` leads to the same destination, so that nothing else may be written there.
    package func sharesDestination(with other: Int32) -> Bool {
        var facts: stat = stat()
        return fstat(descriptor, &facts) == 0 && Self.isOpen(facts, as: other)
    }

    package func write(_ bytes: [UInt8]) throws(FileBytes.Failure) {
        if place == nil { waiting += bytes } else { try send(bytes) }
    }

    /// Discards the bytes so far.
    package func restart() throws(FileBytes.Failure) {
        waiting = []
        guard place == nil || ftruncate(descriptor, 0) == 0 && lseek(descriptor, 0, SEEK_SET) == 0
        else { throw FileBytes.failure() }
    }

    /// Delivers the bytes.
    ///
    /// - Parameter isDurable: Whether they are on the disk, under their name, when this returns.
    package func publish(isDurable: Bool = true) throws(FileBytes.Failure) {
        try send(waiting)
        if place == nil { try cutRest() }
        if isDurable { try Self.synchronize(descriptor) }
        guard let place else { return }
        let draft = name ?? Self.newName(beside: place)
        if name == nil {
            let own = "/proc/self/fd/\(descriptor)"
            guard linkat(AT_FDCWD, own, AT_FDCWD, draft, AT_SYMLINK_FOLLOW) == 0 else {
                throw FileBytes.failure()
            }
            name = draft
        }
        guard rename(draft, place) == 0 else { throw FileBytes.failure() }
        name = nil
        // A folder may take files and not be readable.
        guard isDurable,
            case let folder = open(FileBytes.folder(of: place), O_RDONLY | O_CLOEXEC), folder >= 0
        else { return }
        defer { close(folder) }
        try Self.synchronize(folder)
    }

    /// Waits until a pipe is empty, and returns false if it is not. A write into its buffer
    /// succeeds even if nobody ever reads.
    ///
    /// - Parameter patience: A limit, because the reader may wait for the end of this process.
    /// - Throws: `EPIPE` if the reader leaves before the last byte.
    package func awaitReader(atMost patience: Duration) throws(FileBytes.Failure) -> Bool {
        #if os(Linux)
        let end: ContinuousClock.Instant = ContinuousClock.now + patience
        while isPipe {
            var pipe: pollfd = pollfd(fd: descriptor, events: 0, revents: 0)
            let hasLeft: Bool = poll(&pipe, 1, 10) > 0
            var unread: Int32 = 0
            guard ioctl(descriptor, UInt(FIONREAD), &unread) == 0, unread > 0 else { break }
            guard !hasLeft else { throw FileBytes.failure(EPIPE) }
            guard ContinuousClock.now < end else { return false }
        }
        #endif
        return true
    }

    private func send(_ bytes: [UInt8]) throws(FileBytes.Failure) {
        let code = FileBytes.send(bytes, to: descriptor)
        guard code == 0 else { throw FileBytes.failure(code) }
    }

    /// Removes the old content behind the bytes, if a plain file was opened as with `3<>FILE`.
    private func cutRest() throws(FileBytes.Failure) {
        var facts: stat = stat()
        guard fstat(descriptor, &facts) == 0, facts.st_mode & S_IFMT == S_IFREG,
            fcntl(descriptor, F_GETFL) & O_APPEND == 0,
            case let end = lseek(descriptor, 0, SEEK_CUR), end < facts.st_size
        else { return }
        guard ftruncate(descriptor, end) == 0 else { throw FileBytes.failure() }
    }

    /// Pipes and most devices have no disk.
    private static func synchronize(_ descriptor: Int32) throws(FileBytes.Failure) {
        guard fsync(descriptor) == 0 || errno == EINVAL || errno == ENOTSUP else {
            throw FileBytes.failure()
        }
    }
}
