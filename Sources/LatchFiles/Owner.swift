import Foundation

/// The user for whom root writes files, and who must be able to open them afterwards.
///
/// That user controls the folder. So each file is judged and changed by one descriptor, and no link
/// is followed: otherwise the user could get any file of root.
package struct Owner: Sendable {
    private let user: uid_t
    private let group: gid_t

    /// `O_PATH` of Linux. Closing such a descriptor leaves SQLite's locks on the file in place.
    private static let onlyPath: Int32 = 0o10_000_000 | O_CLOEXEC
    /// `AT_EMPTY_PATH` of Linux.
    private static let itself: Int32 = 0x1000

    /// The owner of `path`. Nil if that is root, or if this process is not root.
    package init?(of path: String) {
        self.init(of: path, in: AT_FDCWD)
    }

    private init?(of path: String, in folder: Int32) {
        var facts: stat = stat()
        guard geteuid() == 0, fstatat(folder, path, &facts, 0) == 0, facts.st_uid != 0 else {
            return nil
        }
        (user, group) = (facts.st_uid, facts.st_gid)
    }

    /// Gives root's files in a folder to the owner of that folder.
    ///
    /// - Parameters:
    ///   - levels: How many folders at the end of the path may be root's. They go to the owner of
    ///     the folder above them.
    ///   - isMeant: Chooses files and inner folders by their names.
    /// - Returns: False if the system has refused a change.
    @discardableResult
    package static func giveBack(
        _ path: String, levels: Int = 0, where isMeant: (String) -> Bool
    ) -> Bool {
        guard geteuid() == 0 else { return true }
        var folders: [Int32] = [open(path, onlyPath | O_DIRECTORY)]
        defer { for folder in folders where folder >= 0 { close(folder) } }
        for level in 0...levels {
            if let owner = Owner(of: ".", in: folders[level]) {
                return owner.take(contentsOf: folders[0], at: path, isMeant)
                    && folders.dropLast().allSatisfy(owner.take)
            }
            folders.append(openat(folders[level], "..", onlyPath))
        }
        return true
    }

    /// Gives a new folder of the current directory to this owner, with the chosen files in it.
    package func take(folder name: String, where isMeant: (String) -> Bool) {
        _ = take(name, in: AT_FDCWD, at: ".", isMeant)
    }

    private func take(
        contentsOf folder: Int32, at path: String, _ isMeant: (String) -> Bool
    ) -> Bool {
        let names: [String] = (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? []
        return names.filter(isMeant).allSatisfy { take($0, in: folder, at: path, isMeant) }
    }

    private func take(
        _ name: String, in folder: Int32, at path: String, _ isMeant: (String) -> Bool
    ) -> Bool {
        let file: Int32 = openat(folder, name, Self.onlyPath | O_NOFOLLOW)
        guard file >= 0 else { return errno == ENOENT }
        defer { close(file) }
        var facts: stat = stat()
        guard fstat(file, &facts) == 0 else { return false }
        if facts.st_mode & S_IFMT == S_IFDIR {
            guard take(contentsOf: file, at: "\(path)/\(name)", isMeant) else { return false }
        } else if facts.st_mode & S_IFMT != S_IFREG || facts.st_nlink != 1 {
            return true
        }
        return facts.st_uid != 0 || take(file)
    }

    private func take(_ file: Int32) -> Bool { fchownat(file, "", user, group, Self.itself) == 0 }
}
