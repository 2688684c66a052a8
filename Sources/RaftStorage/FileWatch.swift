import Foundation
import Synchronization

/// Notices that another program has removed, replaced, cut or overwritten an open data file. Writes
/// to it still succeed, but the next start would not find them.
///
/// It must outlive the connection: closing any descriptor of the database drops SQLite's lock.
package final class FileWatch: Sendable {
    private struct Known {
        let file: PrivateFile
        /// The bytes that name the format.
        let head: [UInt8]
        var status: stat = stat()
    }

    private let known: Mutex<[Known]>
    private let watermark: Watermark
    private let directory: DataDirectory
    /// The storage itself cuts no file below this size.
    private let keptBytes: Int
    /// Later writes can hide this damage, but do not repair it.
    private let overwritten: Mutex<String?> = Mutex(nil)
    /// The last known end of the write-ahead log: SQLite's count of its restarts, and its frames.
    private let logEnd: Mutex<(round: UInt32, frames: Int)> = Mutex((0, 0))

    init(_ directory: DataDirectory, _ watermark: Watermark, keptBytes: Int) throws(StorageFailure)
    {
        var files: [Known] = []
        for path in [directory.database, directory.writeAheadLog, directory.watermark] {
            let file: PrivateFile = try PrivateFile(path: path, create: false, calls: PosixCalls())
            var one: Known = Known(file: file, head: try file.read(limit: 3))
            guard stat(path, &one.status) == 0 else { throw .posix(errno, at: path) }
            files.append(one)
        }
        known = Mutex(files)
        self.watermark = watermark
        self.directory = directory
        self.keptBytes = keptBytes
    }

    /// Says what has happened to the files; nil if nothing has. It may wait for the disk.
    package func findLoss() -> String? {
        guard let loss: String = compareFiles() else { return nil }
        try? outdateCopy()
        return loss
    }

    /// Raises the watermark of a copy that has replaced the files. A start would else take
    /// that copy for whole, and forget the votes and entries since (D16).
    private func outdateCopy() throws(StorageFailure) {
        guard let own: UInt64 = try watermark.read(), let copy = try Watermark.open(in: directory),
            copy.watermark.dataID == watermark.dataID, copy.sequence < own
        else { return }
        try copy.watermark.record(own)
        try copy.watermark.synchronize()
    }

    /// Whether an older copy was written over the write-ahead log. A frame is current if it has the
    /// salt of the header (https://sqlite.org/fileformat2.html#walformat).
    private func hasGoneBack(_ log: PrivateFile) throws(StorageFailure) -> Bool {
        let header: [UInt8] = try log.read(limit: 24)
        guard header.count == 24 else { return false }
        func number(at place: Int) -> UInt32 {
            header[place..<place + 4].reduce(0) { $0 << 8 | UInt32($1) }
        }
        let (frameBytes, round): (Int, UInt32) = (24 + Int(number(at: 8)), number(at: 12))
        let old: (round: UInt32, frames: Int) = logEnd.withLock { $0 }
        var frames: Int = round == old.round ? max(old.frames - 1, 0) : 0
        while try log.read(limit: 8, at: 40 + frames * frameBytes)[...] == header[16...] {
            frames += 1
        }
        // SQLite may have restarted the log meanwhile.
        guard try log.read(limit: 24) == header else { return false }
        logEnd.withLock { $0 = (round, frames) }
        return (round, frames) < old
    }

    private func compareFiles() -> String? {
        known.withLock { (files: inout [Known]) -> String? in
            for (place, old) in files.enumerated() {
                let path: String = old.file.path
                var status: stat = stat()
                guard stat(path, &status) == 0 else {
                    let reason: String = String(cString: strerror(errno))
                    return "\(path): \(reason)"
                }
                guard (status.st_dev, status.st_ino) == (old.status.st_dev, old.status.st_ino)
                else { return "\(path) was replaced" }
                let head: [UInt8] = (try? old.file.read(limit: old.head.count)) ?? old.head
                if head != old.head || status.st_size < min(old.status.st_size, off_t(keptBytes)) {
                    overwritten.withLock { $0 = $0 ?? path }
                }
                if path == directory.writeAheadLog, (try? hasGoneBack(old.file)) == true {
                    overwritten.withLock { $0 = $0 ?? path }
                }
                files[place].status = status
            }
            return overwritten.withLock { $0 }.map { "\($0) was overwritten" }
        }
    }
}
