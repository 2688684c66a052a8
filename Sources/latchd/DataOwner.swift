import Foundation
import LatchFiles
import Sockets

/// Leaves a data directory to the service's user, if root works in it. Create it before the work.
struct DataOwner {
    private static let names: [String] = [
        "latchd.sqlite", "latchd.watermark", "latchd.lock", "latchd.new", "latchd.decision",
        "set-aside-",
    ]

    private let directory: String
    /// The number of folders at the end of the path that go to the owner of the one above them.
    private let levels: Int

    /// - Parameter isReplaced: Whether the data begins anew. Root may have made the directory by
    ///   hand for that.
    init(of directory: String, isReplaced: Bool = false) {
        var folder: URL = URL(fileURLWithPath: directory).standardizedFileURL
        var missing: Int = 0
        while folder.pathComponents.count > 1, access(folder.path, F_OK) != 0 {
            folder.deleteLastPathComponent()
            missing += 1
        }
        self.directory = directory
        levels = max(missing, isReplaced ? 1 : 0)
    }

    func giveBack(orWarn warn: (String) -> Void = Terminal.complain) {
        let isDone: Bool = Owner.giveBack(directory, levels: levels) { name in
            Self.names.contains { name.hasPrefix($0) }
        }
        guard !isDone else { return }
        warn(
            "root keeps files in \(printable(directory)): give them to the node's user with chown -R"
        )
    }
}
