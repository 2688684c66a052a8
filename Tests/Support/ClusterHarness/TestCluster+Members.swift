package import Foundation
import LatchAPI
package import LatchClient
import LocalMachine

// Machines that come, go and move.
extension TestCluster {
    /// Returns a port for the peers that no node has ever had.
    func newAddress(of id: Int) async throws -> Int {
        let port = FreePorts.takeOne()
        guard settings.hasNet else {
            ownPeers[id] = port
            return port
        }
        let own = ownPeers[id] ?? FreePorts.takeOne()
        ownPeers[id] = own
        return try await net.listen(on: port, for: id, target: own, dialler: .peer)
    }

    /// Writes the present ports into the file of a node. A file may be old: it names the founders
    /// and the node itself, unless it `listsAll`.
    package func writeFile(of id: Int, listsAll: Bool = false) throws {
        files[id] = peerPorts.filter { listsAll || $0.key == id || $0.key <= settings.founders }
        try saveFile(of: id)
    }

    /// Kills nodes, and gives them other ports for their next start. A single one is the only one
    /// whose file names its new port. If several move, all their files are new.
    package func move(_ movers: [Int]) async throws {
        var ports: [Int: Int] = [:]
        for id in movers { ports[id] = try await newAddress(of: id) }
        // Nothing here may suspend, because another fault may start a node at any time.
        kill(movers)
        let old = movers.compactMap { peerPorts[$0] }
        peerPorts.merge(ports) { $1 }
        for id in movers {
            if movers.count > 1 { try writeFile(of: id) } else { files[id]?[id] = ports[id] }
        }
        for port in old { await net.close(port: port) }
    }

    /// Kills a node and deletes its disk. Its next start is that of another machine, at another
    /// port, with the same number.
    ///
    /// - Parameter copy: A place for the data that the node had.
    package func loseDisk(of id: Int, keeping copy: URL? = nil) async throws {
        let port = try await newAddress(of: id)
        kill(id)
        if let copy { try FileManager.default.copyItem(at: dataDirectory(of: id), to: copy) }
        deleteData(of: id)
        joiners.insert(id)
        let old = peerPorts.updateValue(port, forKey: id)
        try writeFile(of: id)
        if let old { await net.close(port: old) }
    }

    private func deleteData(of id: Int) {
        let data = dataDirectory(of: id)
        for name in (try? FileManager.default.contentsOfDirectory(atPath: data.path)) ?? [] {
            try? FileManager.default.removeItem(at: data.appendingPathComponent(name))
        }
    }

    func isDiskEmpty(of id: Int) -> Bool {
        let data = dataDirectory(of: id).path
        return (try? FileManager.default.contentsOfDirectory(atPath: data))?.isEmpty ?? true
    }

    /// Writes the file of a further node, which joins the cluster when it is started.
    package func invite(_ id: Int) async throws {
        peerPorts[id] = try await newAddress(of: id)
        joiners.insert(id)
        try writeFile(of: id)
        guests.insert(id)
    }

    /// From now on a further node may be removed, and is not started again.
    package func letGo(_ id: Int) {
        guests.remove(id)
        expectEnd(of: id, with: .notAMember)
    }

    /// Waits until a node that was removed has ended, and forgets it.
    package func seeOff(_ id: Int) async throws {
        try await until("the end of node \(id), which was removed", within: 30) { !isRunning(id) }
        deleteData(of: id)
        peerPorts[id] = nil
    }

    /// Whether each of ``ids`` has its place in the cluster: it votes, at its present address.
    package func isSettled(_ members: [MemberStatus]) -> Bool {
        ids.allSatisfy { id in
            members.contains {
                $0.id == UInt32(id) && $0.standing == .voter && !$0.isLeaving
                    && $0.peerAddress == "127.0.0.1:\(peerPorts[id] ?? 0)"
            }
        }
    }

    /// Waits until the cluster has these members, and all are up to date.
    package func settle(
        voters: Set<UInt32>, spares: Set<UInt32> = [], observers: Set<UInt32> = []
    ) async throws {
        try await until("voters \(voters), spares \(spares)") {
            let members = try await status(of: leader()).members
            return members.allSatisfy { !$0.hasReplication || $0.replication.lastHeardMs < 2_000 }
                && Set(members.filter { $0.role == .voter }.map(\.id)) == voters
                && Set(members.filter { $0.role == .learner }.map(\.id)) == spares
                && Set(members.filter { $0.role == .observer }.map(\.id)) == observers
        }
    }

    /// Runs `body` with a client that calls all nodes.
    ///
    /// - Parameter timeout: The time limit of its calls.
    package nonisolated func withClient<Result: Sendable>(
        timeout: Duration = LatchSettings().timeout, _ body: (LatchCluster) async throws -> Result
    ) async throws -> Result {
        var settings = LatchSettings()
        settings.timeout = timeout
        let client = try LatchCluster(endpoints: endpoints, settings: settings)
        do {
            let result = try await body(client)
            await client.shutdown()
            return result
        } catch {
            await client.shutdown()
            throw error
        }
    }

    /// Waits until the members are right, as the leader knows them.
    package nonisolated func members(
        _ what: String, within seconds: Double = 60,
        areRight: ([MemberStatus]) async throws -> Bool
    ) async throws {
        try await withClient { client in
            try await until(what, within: seconds) {
                guard let leader = try await client.status().leader else { return false }
                return try await areRight(leader.members)
            }
        }
    }
}
