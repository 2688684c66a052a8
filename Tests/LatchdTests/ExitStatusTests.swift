import ArgumentParser
import Foundation
import LatchNode
import Logging
import RaftCore
import RaftStorage
import Testing

@testable import latchd

@Suite("Exit statuses")
struct ExitStatusTests {
    @Test("the numbers are promised to service managers and never change")
    func numbers() {
        #expect(
            ExitStatus.allCases.map(\.rawValue) == [0, 64, 65, 66, 67, 69, 70, 71, 73, 74, 75, 78])
    }

    @Test("a failure to start reads as its message")
    func message() {
        let failure = StartFailure(.noData, "the directory /x is missing")
        #expect("\(failure)" == "the directory /x is missing")
        #expect(failure.status == .noData)
    }

    @Test("a stored snapshot that this version cannot read is damaged data: no restart helps")
    func unreadableSnapshot() async throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent(
            "latchd-exit-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: folder) }
        let text = smallest.replacingOccurrences(of: "/data", with: folder.path)
        let configuration = try load(text).configuration
        let identity = StorageIdentity(
            clusterName: configuration.cluster, serverID: ServerID(configuration.node),
            members: configuration.memberLines)
        let (storage, _) = try RaftStorage.open(
            directory: folder.path, identity: identity, options: StorageOptions(bootstrap: true))
        var persist = Persist(id: PersistID(1))
        persist.vote = Persist.Vote(currentTerm: Term(1), votedFor: nil)
        persist.snapshot = Snapshot(
            lastIncludedIndex: LogIndex(5), lastIncludedTerm: Term(1),
            configuration: ClusterConfiguration(voters: [ServerID(configuration.node)]),
            data: [255, 0, 0])
        persist.resetsLog = true
        storage.persist(persist)
        storage.close()
        let verdict = #expect(throws: StartFailure.self) { _ = try StoredState.read(folder.path) }
        #expect(verdict?.status == .damagedData)

        let server = Server(
            file: "node.yaml", configuration: configuration, bootstrap: false,
            logger: Logger(label: "test"))
        do {
            try await server.run()
            Issue.record("the node started")
        } catch let failure as StartFailure {
            #expect(failure.status == .damagedData)
            #expect(failure.message.contains(folder.path))
            #expect(failure.message.contains("CHANGELOG.md"))
        }
    }

    @Test("the status of a storage failure says where the remedy lies")
    func storageFailures() {
        let cases: [(StorageFailure, latchd.ExitStatus)] = [
            (.symbolicLink(path: "a"), .cannotCreateData),
            (.libraryTooOld(found: "1", minimum: "2"), .systemError),
            (.diskFull(path: "a", detail: ""), .diskFailure),
            (.invalidPersist(id: PersistID(1), reason: ""), .invariantViolated),
        ]
        for (failure, status) in cases { #expect(ExitStatus(failure) == status) }
    }

    @Test("a restore writes nothing while the clock is behind the data")
    func earlyClock() throws {
        let folder = FileManager.default.temporaryDirectory.path + "/latchd-exit-\(UUID())"
        let settings = try load(smallest.replacingOccurrences(of: "/data", with: folder))
        let file = try ConfigurationOption.parse(["--config", "node.yaml"])
        let beginning = Beginning(
            machine: try StoredState(PersistentState()).machine, former: nil, term: .zero,
            lives: [], newestTimeMilliseconds: 3_800_000_000_000)
        let failure = #expect(throws: StartFailure.self) {
            try beginning.write(for: settings.configuration, from: file)
        }
        #expect(failure?.status == .systemError)
        #expect(failure?.message.contains("but it is later than 2090-") == true)
        #expect(!FileManager.default.fileExists(atPath: folder))
    }
}
