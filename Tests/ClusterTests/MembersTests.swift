import Chaos
import ClusterHarness
import ClusterSharing
import Foundation
import LatchAPI
import LatchClient
import LocalMachine
import Testing

/// The work of an operator over the years, with real processes and under load.
@Suite("A cluster whose machines change", .waiting)
struct MembersTests {
    @Test("a cluster grows, shrinks, replaces and moves machines, and no latch changes hands")
    func growAndReplace() async throws {
        try await TestCluster.withCluster(of: 5, founders: 1, timing: .quick) { cluster in
            // The client is as old as the cluster, so it was given only the first node.
            let client = try await cluster.client(of: [1])
            let hold = try await client.hold("job", participant: "alpha", ttl: .seconds(600))
            let token = try await client.latch("job").fencingToken
            try await SteadyLoad.run(on: cluster, writers: 2, seed: 6) { load in

                // One node becomes three.
                try await cluster.start(2)
                try await cluster.settle(voters: [1], spares: [2])
                try await cluster.start(3)
                try await cluster.settle(voters: [1, 2, 3])
                try await load.progress()

                // Nobody can leave: two could not stand one more loss.
                let tool = Tool(cluster)
                let refused = try await tool.run(["members", "remove", "2"])
                #expect(refused.code == 1)
                #expect(refused.text.contains("nodes 1 and 3 would remain"), "\(refused.text)")

                // A machine is lost with its disk, and another one takes its number.
                let lost = cluster.folder.appendingPathComponent("lost")
                try await cluster.loseDisk(of: 3, keeping: lost)
                try await cluster.start(3)
                try await cluster.settle(voters: [1, 2], spares: [3])
                try await cluster.settle(voters: [1, 2, 3])
                try await cluster.catchUp(3)
                try await load.progress()

                // The lost disk comes back: the cluster has moved on.
                let (code, text) = try await cluster.startClone(of: 3, from: lost).process.result()
                #expect(code == 67 && text.contains("was removed from cluster test"), "\(text)")

                // Three become five, and three again.
                #expect(try await tool.run(["members", "size", "5"]).code == 0)
                for id in [4, 5] { try await cluster.start(id) }
                try await cluster.settle(voters: [1, 2, 3, 4, 5])
                // The removal is refused while one of the others is stalled.
                let removal = try await eventually("a removal without a silent node") {
                    let result = try await tool.run(["members", "remove", "4", "5"])
                    return result.text.contains(" silent") ? nil : result
                }
                #expect(removal.code == 0, "\(removal.text)")
                for id in [4, 5] { try await #expect(cluster.exitCode(of: id) == 67) }
                try await cluster.settle(voters: [1, 2, 3])

                // A node gets a new address.
                try await cluster.move([2])
                try await cluster.start(2)
                let address = "127.0.0.1:\(await cluster.peerPorts[2] ?? 0)"
                try await until("the new address") {
                    try await tool.run(["members"]).text.contains(address)
                }
                try await cluster.catchUp(2)
                try await load.progress()

                // The first node is lost too. The client has learned the others.
                _ = try await client.status()
                _ = try await cluster.leader()
                await cluster.kill(1)
                _ = try await cluster.leader(except: [1])
                try await load.progress()

                try await #expect(load.verdict() == [])
            }
            try await client.withLatch("last") { _ in }
            #expect(try await client.status().leader != nil)
            #expect(hold.grant != nil)
            let latch = try await client.latch("job")
            #expect(latch.holder == "alpha" && latch.fencingToken == token)
        }
    }

    @Test("mistakes are refused with a sentence that helps, and a removed node ends")
    func mistakes() async throws {
        try await TestCluster.withCluster(of: 2, founders: 1, timing: .quick) { cluster in
            let first = try await cluster.status(of: 1).members.map(\.peerAddress)
            let known = try #require(first.first)
            let ports = FreePorts.take(2).map { "127.0.0.1:\($0)" }

            // A copied file has the number of a living node.
            let copy = try await refusal(in: cluster, node: 1, at: ports[0], knowing: known)
            #expect(copy.contains("node 1 is alive at \(known)"), "\(copy)")
            // Nobody listens on port 1.
            let deaf = try await refusal(
                in: cluster, node: 2, at: "127.0.0.1:1", knowing: known,
                "listen: {peer: \"\(ports[1])\"}\n")
            #expect(
                deaf.contains("node 1 cannot reach this node at 127.0.0.1:1"), "\(deaf)")

            let alone = try await Tool(cluster, endpoints: [cluster.endpoint(of: 1)])
                .run(["members", "remove", "1"])
            #expect(alone.code == 1 && alone.text.contains("the only node that votes"))

            try await cluster.start(2)
            try await cluster.settle(voters: [1], spares: [2])
            // The others know it before it serves clients.
            try await cluster.catchUp(2)
            let tool = Tool(cluster, endpoints: [cluster.endpoint(of: 2)])
            let list = try await tool.run(["members"])
            #expect(list.code == 0 && list.text.contains("ready, without a vote"), "\(list.text)")
            // The node that is asked may be the one that goes.
            let removal = try await tool.run(["members", "remove", "2"])
            #expect(removal.code == 0, "\(removal.text)")
            try await #expect(cluster.exitCode(of: 2) == 67)
            // KAFKA-19850: a removed node joined again by itself.
            try await cluster.start(2, arguments: ["--join"])
            try await #expect(cluster.exitCode(of: 2) == 67)
            try await cluster.settle(voters: [1])
        }
    }

    @Test("an observer serves clients, and gets a vote only by joining again")
    func observer() async throws {
        try await TestCluster.withCluster(of: 4, founders: 1, timing: .quick) { cluster in
            try await cluster.start(2, arguments: ["--observer"])
            try await cluster.settle(voters: [1], observers: [2])
            // Two nodes would be enough to get the votes, if the observer counted.
            try await cluster.start(3)
            try await cluster.settle(voters: [1], spares: [3], observers: [2])
            try await cluster.start(4)
            try await cluster.settle(voters: [1, 3, 4], observers: [2])

            let client = try await cluster.client(of: [2])
            try await client.withLatch("far") { grant in #expect(grant.isValid) }
            #expect(try await client.latch("far").term == 1)
            await client.shutdown()
            let tool = Tool(cluster, endpoints: [cluster.endpoint(of: 2)])
            let list = try await tool.run(["members"])
            #expect(list.text.contains("ready, never votes"), "\(list.text)")
            let status = try await tool.run(["status"])
            #expect(status.code == 0 && status.text.contains("  observer "), "\(status.text)")

            // It cannot take the place of a voter either.
            await cluster.kill(4)
            let known = try await cluster.status(of: 1).members.map(\.peerAddress)
            let wrong = try await refusal(
                in: cluster, node: 4, at: "127.0.0.1:\(FreePorts.takeOne())",
                knowing: try #require(known.first), arguments: ["--observer"])
            #expect(wrong.contains("node 4 has a vote"), "\(wrong)")
            try await cluster.start(4)

            await cluster.kill(2)
            try await cluster.start(2, arguments: ["--join"])
            try await cluster.catchUp(2)
            #expect(await cluster.log(of: 2).contains("stays an observer"))
            let removal = try await tool.run(["members", "remove", "2"])
            #expect(removal.code == 0, "\(removal.text)")
            try await #expect(cluster.exitCode(of: 2) == 67)
            try await cluster.start(2, arguments: ["--join", "--set-aside"])
            try await cluster.settle(voters: [1, 3, 4], spares: [2])
        }
    }

    @Test("a founder that begins anew with --bootstrap cannot end those that joined it")
    func secondBootstrap() async throws {
        try await TestCluster.withCluster(of: 3, founders: 1, timing: .quick) { cluster in
            for id in [2, 3] { try await cluster.start(id) }
            try await cluster.settle(voters: [1, 2, 3])
            await cluster.kill(cluster.ids)
            try FileManager.default.removeItem(at: cluster.dataDirectory(of: 1))
            try await cluster.start(1, arguments: ["--bootstrap"])
            // Its log grows beyond the entries that have admitted the others.
            let client = try await cluster.client(of: [1])
            for _ in 0..<30 { try await client.withLatch("a") { _ in } }
            await client.shutdown()

            // Node 2 finds nobody but the impostor, which knows no node 2.
            try await cluster.start(2)
            let process = try await cluster.process(2)
            try await until("a word of the impostor") {
                process.output.contains("the member lists of server") || !process.isRunning
            }
            #expect(process.isRunning, "\(process.output)")
            try await cluster.start(3)
            _ = try await cluster.leader(except: [1])
            try await until("the impostor stands back") {
                try await cluster.status(of: 1).identity.standsBack
            }
        }
    }

    @Test("--set-aside keeps the old data until the cluster has admitted the node")
    func setAside() async throws {
        try await TestCluster.withCluster(of: 3, timing: .quick) { cluster in
            await cluster.kill(cluster.ids)
            let data = cluster.dataDirectory(of: 1).path
            let files = try FileManager.default.contentsOfDirectory(atPath: data).sorted()
            // Nobody can admit it.
            try await cluster.start(1, arguments: ["--join", "--set-aside"])
            try await cluster.process(1).wait(for: "waits to join")
            await cluster.kill(1)
            #expect(try FileManager.default.contentsOfDirectory(atPath: data).sorted() == files)
            for id in [1, 2] { try await cluster.start(id) }
            _ = try await cluster.leader(except: [3])
        }
    }

    @Test("a joining node names swapped ports, and does not warn of its two members")
    func swappedPorts() async throws {
        try await TestCluster.withCluster(of: 1, timing: .quick) { cluster in
            let file = cluster.folder.appendingPathComponent("swapped.yaml")
            try """
            cluster: test
            node: 2
            data: swapped
            members:
              - {id: 1, peer: "\(cluster.endpoint(of: 1))", client: "127.0.0.1:2"}
              - {id: 2, peer: "127.0.0.1:\(FreePorts.takeOne())", client: "127.0.0.1:3"}
            """.write(to: file, atomically: true, encoding: .utf8)
            let process = try cluster.latchd(["--config", file.path, "--join"])
            defer { process.kill() }
            try await process.wait(for: "is it the client port")
            #expect(!process.output.contains("2 members"))
        }
    }

    /// Starts a node with `--join` that must not be admitted. Returns its output.
    private func refusal(
        in cluster: TestCluster, node: Int, at address: String, knowing known: String,
        _ more: String = "", arguments: [String] = []
    ) async throws -> String {
        let folder = cluster.folder.appendingPathComponent("refused-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        let file = folder.appendingPathComponent("node.yaml")
        let text = """
            cluster: test
            node: \(node)
            data: data
            members:
              - {id: \(node), peer: "\(address)", client: "127.0.0.1:2"}
              - {id: 9, peer: "\(known)", client: "127.0.0.1:3"}

            """
        try (text + more).write(to: file, atomically: true, encoding: .utf8)
        let process = try cluster.latchd(["--config", file.path, "--join"] + arguments)
        let code = try await process.exit()
        #expect(code == 67)
        let data = folder.appendingPathComponent("data").path
        #expect(!FileManager.default.fileExists(atPath: data))
        return process.output
    }

}
