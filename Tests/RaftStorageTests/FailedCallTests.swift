import Foundation
import RaftCore
import RaftStorage
import Testing

/// The calls of the kernel. One of them fails, such as "mkdir old" for a path that ends in /old.
private struct FailingCalls: SystemCalls {
    let failing: String
    let posix = PosixCalls()

    private func fails(_ call: String, _ path: String, with code: CInt) -> Bool {
        guard failing == "\(call) \(path.split(separator: "/").last ?? "")" else { return false }
        errno = code
        return true
    }

    func status(of path: String, followsLinks: Bool, _ status: inout stat) -> CInt {
        if fails("stat", path, with: ENOENT) { return -1 }
        return posix.status(of: path, followsLinks: followsLinks, &status)
    }
    func changeMode(of path: String, to mode: mode_t) -> CInt {
        fails("chmod", path, with: EROFS) ? -1 : posix.changeMode(of: path, to: mode)
    }
    func makeDirectories(_ path: String) throws {
        if fails("mkdir", path, with: EACCES) { throw CocoaError(.fileWriteNoPermission) }
        try posix.makeDirectories(path)
    }
    func rename(_ path: String, to newPath: String) -> CInt {
        fails("rename", path, with: EIO) ? -1 : posix.rename(path, to: newPath)
    }
    func write(_ file: CInt, from buffer: UnsafeRawPointer, count: Int, offset: Int) -> Int {
        posix.write(file, from: buffer, count: failing == "write" ? 1 : count, offset: offset)
    }
    func read(_ file: CInt, into buffer: UnsafeMutableRawPointer, count: Int, offset: Int) -> Int {
        posix.read(file, into: buffer, count: count, offset: offset)
    }
    func isReadOnly(_ path: String, _ flag: inout Bool) -> CInt { posix.isReadOnly(path, &flag) }
    func access(_ path: String, _ mode: CInt) -> CInt { posix.access(path, mode) }
    func open(_ path: String, _ how: CInt, _ mode: mode_t) -> CInt { posix.open(path, how, mode) }
    func close(_ file: CInt) { posix.close(file) }
    func lock(_ file: CInt, _ operation: CInt) -> CInt { posix.lock(file, operation) }
    func truncate(_ file: CInt, to size: Int) -> CInt { posix.truncate(file, to: size) }
    func synchronize(_ file: CInt) -> CInt { posix.synchronize(file) }
    func unlink(_ path: String) -> CInt { posix.unlink(path) }
    func keepUntilExit(_ object: AnyObject) { posix.keepUntilExit(object) }
}

@Suite("A replacement of the state that fails")
struct FailedCallTests {
    @Test(
        "it names its cause, and leaves the old state unless it was decided",
        arguments: [
            ("chmod data", 9, "data is on a read-only file system", 2),
            ("write", 9, "latchd.lock: 1 of ", 2),
            ("mkdir latchd.new", 9, "latchd.new cannot be used", 2),
            ("stat latchd.new", 9, "latchd.new cannot be used: No such file", 2),
            ("rename latchd.watermark.new", 9, "latchd.watermark.new failed", 2),
            ("", 0, "a snapshot at 0 cannot follow", 2),
            ("mkdir old", 9, "old cannot be used", 5),
        ] as [(String, UInt64, String, UInt64)])
    func cause(failing: String, index: UInt64, words: String, term: UInt64) throws {
        let directory = try TemporaryDirectory()
        try write([firstStep(vote(2), entries(1...3))], to: directory)
        chmod(directory.data, 0o770)
        let failure = #expect(throws: StorageFailure.self) {
            try RaftStorage.replaceState(
                in: directory.data, with: snapshot(index, term: 5), identity: identity,
                settingAside: "old", calls: FailingCalls(failing: failing))
        }
        let text: String = failure?.description ?? ""
        #expect(text.contains(words))
        #expect(try read(directory).currentTerm == Term(term))
    }
}
