import Foundation
import RaftCore
import Testing

@testable import RaftStorage

@Suite("Unsound data is refused with a reason")
struct RefusalTests {
    private func prepared(_ steps: [Persist] = RefusalTests.steps) throws -> TemporaryDirectory {
        let directory = try TemporaryDirectory()
        try write(steps, to: directory, options: bootstrapping { $0.snapshotChunkBytes = 100 })
        return directory
    }

    private static let steps = [
        persist(1) {
            $0.vote = vote(2, for: 1)
            $0.append = entries(1...10)
            $0.snapshot = snapshot(6, bytes: 450)
            $0.purgeThrough = LogIndex(3)
        }
    ]

    /// Changes the closed database through a separate connection.
    private func edit(_ directory: TemporaryDirectory, _ sql: String) throws {
        let database = try Database(path: directory.database)
        try database.execute(sql)
        try database.close()
    }

    @Test("a missing directory, or one without a database, needs an explicit bootstrap (D14)")
    func missing() throws {
        let directory = try TemporaryDirectory()
        #expect(refusal(directory) == .directoryMissing(path: directory.data))
        #expect(!FileManager.default.fileExists(atPath: directory.data))
        mkdir(directory.data, 0o700)
        #expect(refusal(directory) == .databaseMissing(path: directory.database))
        #expect(try FileManager.default.contentsOfDirectory(atPath: directory.data).isEmpty)
    }

    @Test("an interrupted bootstrap is refused without, and repeated with, the flag")
    func interruptedBootstrap() throws {
        let directory = try TemporaryDirectory()
        mkdir(directory.data, 0o700)
        try #require(FileManager.default.createFile(atPath: directory.database, contents: nil))
        #expect(throws: StorageFailure.bootstrapUnfinished(path: directory.database)) {
            _ = try RaftStorage.read(directory: directory.data)
        }
        #expect(refusal(directory) == .bootstrapUnfinished(path: directory.database))
        #expect(try read(directory, options: bootstrapping()) == PersistentState())
        #expect(try read(directory) == PersistentState())
    }

    @Test(
        "a database that is deleted or emptied is never created again, not even by bootstrap (D14)")
    func vanished() throws {
        let directory = try prepared()
        let copy = try directory.copyOfData()
        try FileManager.default.removeItem(atPath: directory.database)
        truncate(copy.database, 0)
        let failure = try #require(refusal(copy))
        #expect(throws: failure) { _ = try RaftStorage.read(directory: copy.data) }
        for options in [StorageOptions(), bootstrapping()] {
            for place in [directory, copy] {
                guard case .databaseVanished = refusal(place, options: options) else {
                    Issue.record("\(place.data) with \(options) was not refused as vanished")
                    continue
                }
            }
        }
    }

    @Test("a database that was replaced by one without tables is never created again (D14)")
    func replacedByEmpty() throws {
        let directory = try prepared()
        try FileManager.default.removeItem(atPath: directory.database)
        try FileManager.default.removeItem(atPath: directory.database + "-wal")
        try edit(directory, "PRAGMA journal_mode = WAL; CREATE TABLE a (b); DROP TABLE a")
        chmod(directory.database, 0o600)
        for options in [StorageOptions(), bootstrapping()] {
            guard case .databaseVanished = refusal(try directory.copyOfData(), options: options)
            else {
                Issue.record("with \(options) it was not refused as vanished")
                continue
            }
        }
    }

    @Test(
        "a directory that everybody may write is refused (D18, S10)",
        arguments: [0o777, 0o772, 0o1777] as [mode_t])
    func writableByOthers(mode: mode_t) throws {
        let directory = try prepared()
        chmod(directory.data, mode)
        #expect(refusal(directory) == .writableByOthers(paths: [directory.data]))
        chmod(directory.data, 0o700)
        chmod(directory.database, 0o666)
        #expect(refusal(directory) == .writableByOthers(paths: [directory.database]))
    }

    private func mode(_ path: String) throws -> Int? {
        try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
    }

    private static let files = [
        "latchd.sqlite", "latchd.sqlite-wal", "latchd.watermark", "latchd.lock",
    ]

    /// The `fsGroup` of Kubernetes gives a volume these permissions before every start.
    @Test(
        "a volume with group permissions opens each time, becomes private again, and this is reported"
    )
    func volumeOfGroup() throws {
        let directory = try prepared()
        let files = Self.files.map { directory.data + "/" + $0 }
        for _ in 0..<2 {
            chmod(directory.data, 0o2770)
            for file in files { chmod(file, 0o660) }
            let (storage, recovered) = try RaftStorage.open(
                directory: directory.data, identity: identity, options: StorageOptions())
            #expect(recovered.currentTerm == Term(2))
            #expect(storage.narrowed == [directory.data] + files)
            #expect(try mode(directory.data).map { $0 & 0o022 } == 0)
            for file in files { #expect(try mode(file) == 0o600, "\(file)") }
            storage.close()
        }
        let storage = try openStorage(directory, StorageOptions())
        #expect(storage.narrowed == [])
        storage.close()
    }

    @Test("all problems of a directory and its files are reported at once, with one command")
    func allAtOnce() throws {
        let directory = try prepared()
        let paths = [directory.data] + Self.files.map { directory.data + "/" + $0 }
        for path in paths { chmod(path, 0o777) }
        let failure = try #require(refusal(directory))
        #expect(failure == .writableByOthers(paths: paths))
        #expect(failure.description.contains("run: chmod go-w " + paths.joined(separator: " ")))

        unlink(directory.watermark)
        symlink("/dev/null", directory.watermark)
        let others = paths.filter { $0 != directory.watermark }
        let both = try #require(refusal(directory))
        #expect(
            both
                == .several(
                    first: .writableByOthers(paths: others),
                    others: [.symbolicLink(path: directory.watermark)]))
        let words = [
            "chmod go-w", "latchd.watermark is a symbolic link", "remove this file",
        ]
        for word in words { #expect(both.description.contains(word), "\(both)") }
    }

    @Test("a database file that others may read is made private")
    func readableByOthers() throws {
        let directory = try prepared()
        chmod(directory.database, 0o644)
        _ = try read(directory)
        let attributes = try FileManager.default.attributesOfItem(atPath: directory.database)
        #expect(attributes[.posixPermissions] as? Int == 0o600)
    }

    @Test("a file where the directory should be, and symbolic links, are refused (D18)")
    func wrongKinds() throws {
        let directory = try prepared()
        let other = try TemporaryDirectory()
        try #require(FileManager.default.createFile(atPath: other.data, contents: nil))
        #expect(refusal(other, options: bootstrapping()) == .notADirectory(path: other.data))
        for file in ["/latchd.sqlite", "/latchd.sqlite-wal", "/latchd.watermark", "/latchd.lock"] {
            let place = try directory.copyOfData()
            let path = place.data + file
            rename(path, place.path + "/elsewhere")
            symlink(place.path + "/elsewhere", path)
            #expect(refusal(place) == .symbolicLink(path: path), "\(file)")
            #expect(
                refusal(place, options: bootstrapping()) == .symbolicLink(path: path), "\(file)")
        }
        let place = try directory.copyOfData()
        unlink(place.database)
        mkdir(place.database, 0o700)
        #expect(refusal(place) == .notAFile(path: place.database))
    }

    @Test("another cluster's or server's directory is refused with both names (D15)")
    func foreign() throws {
        let directory = try prepared()
        let cluster = StorageIdentity(
            clusterName: "other", serverID: identity.serverID, members: identity.members)
        let server = StorageIdentity(
            clusterName: "test", serverID: ServerID(3), members: identity.members)
        #expect(
            refusal(directory, as: cluster)
                == .foreignCluster(path: directory.database, stored: "test", configured: "other"))
        let failure = try #require(refusal(directory, as: server))
        #expect(
            failure
                == .foreignServer(
                    path: directory.database, stored: ServerID(1), configured: ServerID(3)))
        #expect(failure.description.contains("server 1"))
        #expect(failure.description.contains("server 3"))
        #expect(try read(directory).currentTerm == Term(2), "a refusal changes nothing")
    }

    @Test("another member list in the configuration changes nothing: the data says who is who (O6)")
    func otherMembers() throws {
        let directory = try prepared()
        let other = StorageIdentity(
            clusterName: "test", serverID: ServerID(1), members: ["1=elsewhere:7400"])
        let opened = try RaftStorage.open(
            directory: directory.data, identity: other, options: StorageOptions())
        #expect(opened.storage.identity.members == identity.members)
        #expect(opened.storage.identity.disk != 0)
        opened.storage.close()
    }

    @Test("a newer level and a foreign database are refused (D22)")
    func format() throws {
        let directory = try prepared()
        let foreign = try directory.copyOfData()
        try edit(directory, "PRAGMA user_version = 6")
        #expect(
            refusal(directory) == .newerLevel(path: directory.database, stored: 6, known: 5))
        try edit(foreign, "PRAGMA application_id = 7")
        guard case .foreignDatabase = refusal(foreign) else {
            Issue.record("a foreign application id was not refused")
            return
        }
    }

    @Test("the first entry or snapshot of a newer level locks older versions out (D22)")
    func newerLevel() throws {
        var next = ClusterConfiguration(voters: [ServerID(1)])
        next.level = 6
        let raise = Entry(index: LogIndex(11), term: Term(1), payload: next.encoded())
        let arrived = Snapshot(
            lastIncludedIndex: LogIndex(20), lastIncludedTerm: Term(1), configuration: next,
            data: [1]
        )
        let newer = bootstrapping { $0.level = 6 }
        let changes: [(inout Persist) -> Void] = [
            { $0.append = [raise] },
            {
                $0.snapshot = arrived
                $0.resetsLog = true
            },
        ]
        for change in changes {
            let directory = try prepared()
            #expect(try read(directory, options: newer) == read(directory))
            try write([persist(1, change)], to: directory, options: newer)
            #expect(
                refusal(directory) == .newerLevel(path: directory.database, stored: 6, known: 5))
            _ = try read(directory, options: newer)
        }
    }

    @Test("a second opening is refused while the first lasts, and names the process (D17)")
    func locked() throws {
        let directory = try TemporaryDirectory()
        let storage = try openStorage(directory)
        #expect(
            refusal(directory) == .directoryLocked(path: directory.data, holder: "\(getpid())"))
        storage.close()
        _ = try read(directory)
    }

    @Test("a database that another tool has open is refused, and the other way round (D5)")
    func lockedByTool() throws {
        let directory = try prepared()
        let tool = try Database(path: directory.database)
        try tool.execute("BEGIN; SELECT * FROM state")
        #expect(refusal(directory) == .databaseLocked(path: directory.database))
        try tool.execute("ROLLBACK")
        try tool.close()
        let storage = try openStorage(directory, StorageOptions())
        #expect(throws: SQLiteError.self) {
            try Database(path: directory.database).integer("SELECT current_term FROM state")
        }
        storage.close()
    }

    @Test("an old SQLite library is refused (D23)")
    func library() throws {
        #expect(throws: StorageFailure.libraryTooOld(found: "3.36.5", minimum: "3.37.0")) {
            try Connection.checkLibrary(version: 3_036_005)
        }
        try Connection.checkLibrary(version: 3_037_000)
    }

    @Test("a file that is no database is refused and not changed (D7)")
    func notADatabase() throws {
        let directory = try prepared()
        let bytes = Data(repeating: 0x41, count: 8_192)
        try bytes.write(to: URL(fileURLWithPath: directory.database))
        guard case .notADatabase = refusal(directory, options: bootstrapping()) else {
            Issue.record("not refused as no database")
            return
        }
        #expect(try Data(contentsOf: URL(fileURLWithPath: directory.database)) == bytes)
    }

    /// Changes of the database, and the expected refusals.
    static let edits: [(String, @Sendable (StorageFailure) -> Bool)] = [
        ("DELETE FROM state", { if case .stateRowMissing = $0 { true } else { false } }),
        ("DELETE FROM identity", { if case .identityRowMissing = $0 { true } else { false } }),
        ("UPDATE state SET current_term = 1", isDamagedRow("state")),
        ("UPDATE state SET voted_for = 2", isDamagedRow("state")),
        ("UPDATE state SET voted_for = 99999999", isDamagedRow("state")),
        ("UPDATE state SET last_index = -1", isDamagedRow("state")),
        // Without a check of the id, the next write added a second row, and the next start failed.
        ("UPDATE state SET id = 3", isDamagedRow("state")),
        ("UPDATE snapshot SET id = 3", isDamagedRow("snapshot")),
        ("UPDATE identity SET members = 'x'", isDamagedRow("identity")),
        ("UPDATE log SET entries = x'00'", isDamagedRow("log")),
        ("UPDATE log SET last_index = 9", isDamagedRow("log")),
        ("UPDATE log SET first_index = 2", isDamagedRow("log")),
        ("UPDATE log SET crc = -5", isDamagedRow("log")),
        ("UPDATE snapshot SET last_included_index = 5", isDamagedRow("snapshot")),
        (
            "UPDATE snapshot_chunk SET bytes = x'00' WHERE number = 2",
            isDamagedRow("snapshot_chunk")
        ),
        ("DELETE FROM log", { if case .logGap = $0 { true } else { false } }),
        ("DELETE FROM snapshot", { if case .inconsistent = $0 { true } else { false } }),
        (
            "DELETE FROM snapshot_chunk WHERE number = 1",
            { if case .snapshotIncomplete(_, 5, 4) = $0 { true } else { false } }
        ),
        (
            "UPDATE snapshot_chunk SET number = 9 WHERE number = 4",
            { if case .snapshotIncomplete(_, 5, 4) = $0 { true } else { false } }
        ),
        ("DROP TABLE log", isDamagedRow("sqlite_master")),
        ("CREATE TABLE more (x)", isDamagedRow("sqlite_master")),
    ]

    @Test("each damaged, missing or moved row is refused by name (D11, D24, D25)", arguments: edits)
    func rows(sql: String, isExpected: @Sendable (StorageFailure) -> Bool) throws {
        let directory = try prepared()
        try edit(directory, sql)
        let failure = try #require(refusal(directory))
        #expect(isExpected(failure), "\(sql): \(failure)")
        #expect(failure.description.contains(directory.database), "\(failure)")
    }

    @Test(
        "a row of another database is refused, although its checksum fits",
        arguments: [
            ("log", 3, 6, "entry 4 has term"), ("log", 2, 6, "but the snapshot there"),
            ("snapshot", 1, 7, "but the state row says"), ("state", 1, 0, "does not know"),
        ] as [(String, UInt64, UInt64, String)])
    func foreignRow(table: String, term: UInt64, snapshotIndex: UInt64, reason: String) throws {
        var step = firstStep(vote(3), entries(1...10, term: term))
        if snapshotIndex > 0 { step.snapshot = snapshot(snapshotIndex, term: term) }
        let directory = try prepared()
        let other = try prepared([step])
        defer { withExtendedLifetime(other) {} }
        try edit(
            directory,
            """
            ATTACH '\(other.database)' AS donor; DELETE FROM main.\(table);
            INSERT INTO main.\(table) SELECT * FROM donor.\(table)
            """)
        let failure = try #require(refusal(directory))
        #expect(failure.description.contains(reason), "\(failure)")
    }

    @Test("a row with impossible values is refused, although its checksum fits")
    func impossibleRows() throws {
        func owner(_ server: Int64) -> [SQLValue] {
            [.integer(1), .text("test"), .integer(server), .text(""), .blob([])]
        }
        let state = StateRow(firstIndex: LogIndex(8), lastIndex: LogIndex(10))
        let rows: [(Table, [SQLValue], String)] = [
            (.identity, owner(0), "it has no server"),
            (.identity, owner(65_536), "server_id has an impossible value"),
            (.log, [.integer(1), .integer(0), .blob([])], "last_index: 0 is before 1"),
            (.state, state.values, "the log from 8 to 10 does not reach the snapshot at 0"),
        ]
        for (table, values, reason) in rows {
            let directory = try prepared()
            let database = try Database(path: directory.database)
            try Insertion(into: table, of: database, replaces: true).run(values)
            try database.close()
            let failure = try #require(refusal(directory))
            #expect(failure.description.contains(reason), "\(failure)")
        }
    }

    @Test("a missing run in the middle of the log is a gap")
    func gap() throws {
        let directory = try prepared([firstStep(vote(1), entries(1...4))])
        try write([persist(1) { $0.append = entries(5...8) }], to: directory)
        try write([persist(1) { $0.append = entries(9...12) }], to: directory)
        try edit(directory, "DELETE FROM log WHERE first_index = 5")
        #expect(refusal(directory) == .logGap(path: directory.database, expected: 5, found: 9))
    }

    /// This happens if a disk writes to a wrong place or skips a write. The row is complete and its
    /// checksum fits its content.
    @Test("a row of the log with the content of another one as long is refused (D13)")
    func staleRun() throws {
        let directory = try prepared([firstStep(vote(1), entries(1...4))])
        try write([persist(1) { $0.append = entries(5...8) }], to: directory)
        try edit(
            directory,
            """
            UPDATE log SET (entries, crc) = (SELECT entries, crc FROM log WHERE first_index = 1)
            WHERE first_index = 5
            """)
        let failure = try #require(refusal(directory))
        #expect(isDamagedRow("log")(failure), "\(failure)")
    }

    @Test("a missing, damaged or foreign watermark is refused")
    func watermark() throws {
        let directory = try prepared()
        let other = try prepared()
        let damaged = try directory.copyOfData()
        let foreign = try directory.copyOfData()
        unlink(directory.watermark)
        var bytes = try Data(contentsOf: URL(fileURLWithPath: damaged.watermark))
        bytes[25] ^= 1
        try bytes.write(to: URL(fileURLWithPath: damaged.watermark))
        unlink(foreign.watermark)
        try FileManager.default.copyItem(atPath: other.watermark, toPath: foreign.watermark)
        for place in [directory, damaged, foreign] {
            guard case .watermarkDamaged = refusal(place) else {
                Issue.record("the watermark of \(place.data) was not refused")
                continue
            }
        }
        // The last four bytes are the CRC-32C of the text.
        let text: [UInt8] = Array("123456789".utf8) + [0xE3, 0x06, 0x92, 0x83]
        try Data(text).write(to: URL(fileURLWithPath: damaged.watermark))
        let reason = "magic: this is not a watermark of latchd"
        #expect(refusal(damaged) == .watermarkDamaged(path: damaged.watermark, reason: reason))
    }

    @Test("every refusal says what, where and what to do")
    func messages() throws {
        let directory = try TemporaryDirectory()
        let failure = try #require(refusal(directory))
        #expect(
            failure.description == "The data directory \(directory.data) does not exist. "
                + "If the cluster is new, start this server once with --bootstrap; "
                + "if the cluster exists, start it with --join. "
                + "The Debian package does that with latchd-bootstrap and latchd-bootstrap --join.")
        let rows: [(StorageFailure, String)] = [
            (.bootstrapUnfinished(path: "/d"), "first commit. Start it again with the same flag"),
            (.databaseLocked(path: "/d"), "/d is open in another program. Close that program"),
            (.foreignDatabase(path: "/d", reason: "x"), "/d is not a database of latchd: x. Write"),
            (.foreignOwner(paths: ["/d"], owner: 0, user: 7), "user 7. Give the directory"),
            (
                .foreignOwner(paths: ["/d", "/e"], owner: 5, user: 7),
                "User 5 owns /d and /e, but this process runs as user 7. Run as that user"
            ),
        ]
        for (other, words) in rows { #expect(other.description.contains(words), "\(other)") }
    }
}

private func isDamagedRow(_ name: String) -> @Sendable (StorageFailure) -> Bool {
    { failure in
        if case .damagedRow(_, name, _, _) = failure { true } else { false }
    }
}
