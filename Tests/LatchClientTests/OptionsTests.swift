import ClusterSharing
import Foundation
import LatchAPI
import LocalMachine
import Testing

@testable import LatchClient

@Suite("One value has all options for taking a latch", .working)
struct OptionsTests {
    @Test(
        "every form sends every option",
        arguments: [
            LatchOptions(namespace: "n", participant: "p", ttl: long, minimumInterval: .seconds(7)),
            LatchOptions(participant: "q", ttl: long * 2, shared: true, preemptible: false),
            LatchOptions(
                participant: "r", ttl: long, slots: 3, priority: 4, preempt: true,
                drain: .seconds(5)),
        ])
    func forms(options: LatchOptions) async throws {
        try await ScriptedLeases.with { leases, _, cluster in
            try await cluster.withLatch("a", options: options) { _ in }
            try await cluster.withLatches(["a"], options: options) { _ in }
            try await cluster.hold("a", options: options).leave()
            try await cluster.withLatch(
                "a", namespace: options.namespace, participant: options.participant,
                ttl: options.ttl, slots: options.slots, minimumInterval: options.minimumInterval,
                shared: options.shared, priority: options.priority, preempt: options.preempt,
                drain: options.drain, preemptible: options.preemptible
            ) { _ in }
            let latch = try Latch("a", on: cluster, configuration: .init(options: options))
            let running = Task { try await latch.run() }
            try await until("the grant") { latch.grant != nil }
            running.cancel()
            try await running.value

            #expect(Set(leases.seen.ttls) == [UInt64(milliseconds(options.ttl))])
            #expect(leases.seen.acquires.count == 5)
            for sent in leases.seen.acquires {
                #expect(sent.latch.namespace == options.namespace)
                #expect(sent.participant == options.participant)
                #expect(max(Int(sent.slots), 1) == options.slots)
                #expect(Duration.milliseconds(sent.minIntervalMs) == options.minimumInterval)
                #expect(sent.shared == options.shared && Int(sent.priority) == options.priority)
                #expect(sent.preemptDrainMs == (options.preempt ? 5_000 : 0))
                #expect((sent.hearsDrain || sent.keepsGrant) == options.preemptible)
            }
        }
    }

    @Test("an option that a group cannot have is refused before any call")
    func group() async throws {
        try await ScriptedLeases.with { leases, _, cluster in
            let error = await #expect(throws: LatchError.self) {
                try await cluster.withLatches(["a", "b"], options: LatchOptions(slots: 2)) { _ in }
            }
            #expect(error?.message == "a group of latches can have no slots")
            #expect(leases.seen.grantCalls == 0)
        }
    }

    @Test("an empty participant and a TTL out of range are refused before any call")
    func ranges() async throws {
        try await ScriptedLeases.with { leases, _, cluster in
            for options in [
                LatchOptions(participant: ""), LatchOptions(ttl: .milliseconds(9)),
                LatchOptions(ttl: .seconds(86_401)),
            ] {
                let error = await #expect(throws: LatchError.self) {
                    try await cluster.withLatch("a", options: options) { _ in }
                }
                #expect(error?.code == .invalidArgument)
            }
            #expect(leases.seen.grantCalls == 0)
        }
    }

    @Test("a reader cannot hand over, and nobody acts without a grant")
    func withoutGrant() async throws {
        try await ScriptedLeases.with { _, _, cluster in
            let hold = try await cluster.hold("a", options: LatchOptions(ttl: long, shared: true))
            try await until("the grant") { hold.grant != nil }
            let grant = try #require(hold.grant)
            let error = await #expect(throws: LatchError.self) { try await hold.handOver(to: "b") }
            #expect(error?.code == .invalidArgument)
            try grant.check()
            try await hold.leave()
            let idle = try Latch("a", on: cluster)
            let acts: [@Sendable () async throws -> Void] = [
                { try grant.check() }, { try await hold.publish("v") },
                { try await idle.publish("v") }, { try await idle.handOver(to: "b") },
            ]
            for act in acts {
                let refusal = await #expect(throws: LatchError.self) { try await act() }
                #expect(refusal?.code == .grantLost)
            }
        }
    }

    @Test("a reference to the older form of hold sends its slots and its interval")
    func reference() async throws {
        try await ScriptedLeases.with { leases, _, cluster in
            let hold = cluster.hold(_:namespace:participant:ttl:slots:minimumInterval:)
            try await hold("a", "n", "p", long, 3, .zero).leave()
            try await hold("a", "n", "p", long, 1, .seconds(7)).leave()
            let sent = leases.seen.acquires
            #expect(sent.map(\.slots) == [3, 1])
            #expect(sent.map(\.minIntervalMs) == [0, 7_000])
            #expect(sent[0].latch.namespace == "n" && sent[0].participant == "p")
        }
    }

    @Test("wrong endpoints and an unreadable file of them are invalid arguments")
    func endpoints() throws {
        for (text, cause) in [("HTTPS://a:1", "asks for TLS"), ("a:1/b", "has a path")] {
            let error = #expect(throws: LatchError.self) { try LatchCluster(endpoints: [text]) }
            #expect(error?.code == .invalidArgument && error?.message.contains(cause) == true)
        }
        let folder = FileManager.default.temporaryDirectory.path + "/latchd-list-\(UUID())"
        try FileManager.default.createDirectory(
            atPath: folder + "/endpoints", withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let error = #expect(throws: LatchError.self) { try DefaultEndpoints.named(in: folder) }
        #expect(error?.code == .invalidArgument)
        #expect(error?.message.hasPrefix("\(folder)/endpoints cannot be read") == true)
    }
}
