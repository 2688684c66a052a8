import LocalMachine
import PeerTransport
import RaftCore
import Sockets
import Testing

@Suite("Twins, and nodes with another log")
struct RivalTests {
    @Test("of two processes with one id, the one that gets the log stays, and the other learns why")
    func twins() async throws {
        let ports = FreePorts.take(3)
        let one = configuration(1, port: ports[0], peers: [(2, ports[1])])
        let two = configuration(2, port: ports[1], peers: [(1, ports[0])])
        let copy = configuration(2, port: ports[2], peers: [(1, ports[0])])
        try await withNodes([one, two]) { nodes in
            #expect(
                await comesTrue {
                    nodes[0].saw(.linkUp(ServerID(2))) && nodes[1].saw(.linkUp(ServerID(1)))
                })
            try await withNodes([copy]) { copies in
                #expect(
                    await comesTrue { copies[0].dismissals.contains { $0.contains("runs twice") } }
                )
                #expect(nodes[0].refusals.contains { $0.contains("node 2 runs twice") })
                #expect(nodes[1].dismissals == [])
                let isHeard = try await comesTrue {
                    _ = try await nodes[1].send([.readIndexRequest(number: 1)], to: ServerID(1))
                    return !nodes[0].frames.isEmpty
                }
                #expect(isHeard)
            }
        }
    }

    @Test("a node that is restarted again and again is no twin")
    func restarts() async throws {
        let ports = FreePorts.take(2)
        try await withNodes([configuration(1, port: ports[0], peers: [(2, ports[1])])]) { nodes in
            for _ in 0..<4 {
                try await withNodes([configuration(2, port: ports[1], peers: [(1, ports[0])])]) {
                    two in
                    #expect(await comesTrue { two[0].saw(.linkUp(ServerID(1))) })
                }
            }
            #expect(nodes[0].refusals == [])
        }
    }

    @Test("a visit shows another log to a node that is no member, and no warning to any other")
    func visits() async throws {
        let ports = FreePorts.take(3)
        let all = (0..<3).map { place in
            configuration(UInt16(place + 1), port: ports[place], peers: []) {
                $0.disk = UInt64(place + 1)
                if place == 1 { $0.memberDigest = 0xBAD }
            }
        }
        try await withNodes(all) { nodes in
            try await nodes[0].onLoop { transport in
                transport.visit(
                    [1, 2].map {
                        .init(id: ServerID(UInt16($0 + 1)), endpoint: .loopback(port: ports[$0]))
                    })
            }
            let visitor = Rival(number: 1, address: "127.0.0.1", life: digestOfMembers)
            #expect(await comesTrue { nodes[1].saw(.rivals([visitor])) })
            let visited = Rival(number: 2, address: "127.0.0.1:\(ports[1])")
            #expect(await comesTrue { nodes[0].saw(.rivals([visited])) })
            #expect(nodes[2].events == [])
            #expect(nodes[0].refusals + nodes[1].refusals == [])
        }
    }
}

extension TestNode {
    fileprivate var dismissals: [String] {
        events.compactMap { event in
            guard case .dismissed(let reason) = event else { return nil }
            return reason
        }
    }
}
