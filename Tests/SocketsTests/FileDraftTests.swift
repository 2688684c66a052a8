import Foundation
import LatchFiles
import Sockets
import Testing

@Suite("Drafts of files")
struct FileDraftTests {
    private func withFolder(_ body: (String) throws -> Void) throws {
        let folder = NSTemporaryDirectory() + "/latchd-test-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try body(folder)
    }

    @Test("two drafts of one name do not meet, and one that is given up leaves nothing")
    func twoDrafts() throws {
        try withFolder { folder in
            let name = String(repeating: "n", count: 255)
            let path = folder + "/" + name
            let first = try FileDraft(of: path, isSecret: true)
            try first.write([9, 9, 9])
            try first.restart()
            try first.write([1])
            do {
                let second = try FileDraft(of: path, isSecret: true)
                try second.write([2, 2])
                try first.publish()
            }
            #expect(try FileBytes.read(path, atMost: 9) == [1])
            #expect(try FileManager.default.contentsOfDirectory(atPath: folder) == [name])
        }
    }

    @Test("a pipe gets only the last attempt, and is refused as a file that is read again")
    func pipe() throws {
        try withFolder { folder in
            let path = folder + "/pipe"
            try #require(mkfifo(path, 0o600) == 0)
            let reader = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
            defer { close(reader) }
            let draft = try FileDraft(of: path, isSecret: true)
            try draft.write([9, 9])
            try draft.restart()
            try draft.write([1])
            try draft.publish()
            var bytes = [UInt8](repeating: 0, count: 4)
            #expect(read(reader, &bytes, 4) == 1 && bytes[0] == 1)
            #expect(throws: FileBytes.Failure.self) {
                try FileBytes.read(path, atMost: 4, isRepeated: true)
            }
        }
    }

    @Test("a link to itself is refused, and stays")
    func loop() throws {
        try withFolder { folder in
            let path = folder + "/loop"
            try #require(symlink("loop", path) == 0)
            #expect(throws: FileBytes.Failure.self) { try FileBytes.write([1], to: path) }
            #expect(try FileManager.default.destinationOfSymbolicLink(atPath: path) == "loop")
        }
    }

    @Test("a directory and a path with a zero byte cannot be read")
    func unreadable() {
        for (path, words) in [("/", "Is a directory"), ("/dev/null\0x", "zero byte")] {
            let failure = #expect(throws: FileBytes.Failure.self) {
                try FileBytes.read(path, atMost: 1)
            }
            #expect(failure?.message.hasSuffix(words) == true)
        }
    }
}
