package import RaftCore

/// Directories and files in memory. It knows the content that processes see, the durable content,
/// and the changes between them.
///
/// This is a value. A copy is the disk at the moment of a power cut.
package struct DiskImage: Sendable {
    /// A change of a file that no sync has made durable.
    enum Change: Sendable {
        case write(offset: Int, bytes: [UInt8])
        case truncate(size: Int)
    }

    struct File: Sendable {
        let isDirectory: Bool
        /// The content that processes read: the durable bytes with every change in order.
        var content: [UInt8] = []
        var durable: [UInt8] = []
        var unsynced: [Change] = []
    }

    /// A change of a directory before its next sync. A rename is never half done.
    enum NameChange: Sendable {
        case bind(String, file: Int)
        case rename(String, to: String)
        case unlink(String)

        var parent: String {
            switch self {
            case .bind(let path, _), .rename(let path, _), .unlink(let path):
                DiskImage.parent(of: path)
            }
        }

        func apply(to names: inout [String: Int]) {
            switch self {
            case .bind(let path, let file): names[path] = file
            case .rename(let path, let newPath):
                if let file = names.removeValue(forKey: path) { names[newPath] = file }
            case .unlink(let path): names[path] = nil
            }
        }
    }

    private(set) var files: [File] = []
    private(set) var names: [String: Int] = [:]
    private var durableNames: [String: Int] = [:]
    private var unsyncedNames: [NameChange] = []

    /// Creates an empty disk with its root directory.
    package init() {
        files = [File(isDirectory: true)]
        names = ["/": 0]
        durableNames = names
    }

    static func parent(of path: String) -> String {
        guard let slash = path.lastIndex(of: "/"), slash > path.startIndex else { return "/" }
        return String(path[..<slash])
    }

    // MARK: Processes

    mutating func create(_ path: String, isDirectory: Bool) -> Int {
        files.append(File(isDirectory: isDirectory))
        change(.bind(path, file: files.count - 1))
        return files.count - 1
    }

    mutating func change(_ change: NameChange) {
        change.apply(to: &names)
        unsyncedNames.append(change)
    }

    mutating func change(_ change: Change, of file: Int) {
        Self.apply(change, to: &files[file].content)
        files[file].unsynced.append(change)
    }

    /// Performs an fsync. For a directory it makes the names durable, for a file the bytes but not
    /// the name.
    mutating func synchronize(_ file: Int, path: String) {
        guard files[file].isDirectory else {
            // Changes that an earlier failed sync lost stay lost, although processes still read
            // them: their pages count as clean (D2).
            for change in files[file].unsynced { Self.apply(change, to: &files[file].durable) }
            files[file].unsynced = []
            return
        }
        for change in unsyncedNames where change.parent == path {
            change.apply(to: &durableNames)
        }
        unsyncedNames.removeAll { $0.parent == path }
    }

    /// Performs a failed fsync as Linux does. Some changes become durable and the others never
    /// will, but processes still read all of them.
    mutating func failSynchronize(
        _ file: Int, survival: Survival, random: inout SeededGenerator
    ) {
        guard !files[file].isDirectory else { return }
        files[file].durable = survival.content(of: files[file], random: &random)
        files[file].unsynced = []
    }

    // MARK: Faults

    /// Returns the disk after a power cut.
    package func survivors(
        of survival: Survival, random: inout SeededGenerator
    ) -> DiskImage {
        var image = self
        for file in files.indices where !files[file].isDirectory {
            let content = survival.content(of: files[file], random: &random)
            image.files[file].content = content
            image.files[file].durable = content
            image.files[file].unsynced = []
        }
        image.names = durableNames
        for change in survival.chosen(from: unsyncedNames, random: &random) {
            change.apply(to: &image.names)
        }
        image.dropOrphans()
        image.durableNames = image.names
        image.unsyncedNames = []
        return image
    }

    /// Removes the names in directories that did not survive.
    private mutating func dropOrphans() {
        let all = names
        func stands(_ path: String) -> Bool {
            guard let file = all[path] else { return false }
            return file == 0 || stands(Self.parent(of: path))
        }
        names = names.filter { stands($0.key) }
    }

    /// The size of a file in bytes. Nil if there is no file.
    package func size(of path: String) -> Int? {
        names[path].map { files[$0].content.count }
    }

    /// Flips one bit of a durable file.
    package mutating func flip(_ path: String, byte: Int, mask: UInt8) {
        guard let file = names[path], files[file].content.indices.contains(byte) else { return }
        files[file].content[byte] ^= mask
        files[file].durable = files[file].content
    }

    /// The bytes of a file that processes see.
    package func content(of path: String) -> [UInt8]? { names[path].map { files[$0].content } }

    static func apply(_ change: Change, to content: inout [UInt8]) {
        switch change {
        case .truncate(let size):
            if size < content.count {
                content.removeLast(content.count - size)
            } else {
                content += [UInt8](repeating: 0, count: size - content.count)
            }
        case .write(let offset, let bytes):
            let end = offset + bytes.count
            if end > content.count { content += [UInt8](repeating: 0, count: end - content.count) }
            content.withUnsafeMutableBytes { target in
                bytes.withUnsafeBytes { source in
                    UnsafeMutableRawBufferPointer(rebasing: target[offset..<end])
                        .copyMemory(from: source)
                }
            }
        }
    }
}
