import AtomixAPI
import ClusterHarness
import Foundation
import LatchAPI
import LatchCertificates
import LatchClient
import LatchFiles
import LocalMachine
import Sockets
import Testing

// Nodes and their certificates in one folder.
extension TestCluster {
    /// Runs `body` before any certificate is made, and before any node is started.
    static func withCertificates(
        of size: Int = 3, timing: Timing = .patient, _ body: (TestCluster) async throws -> Void
    ) async throws {
        var settings = Settings(size: size, timing: timing)
        (settings.name, settings.security) = ("Secure", .certificates)
        try await with(settings, body)
    }

    /// Makes the certificates of all nodes and of some clients, and starts the nodes.
    func begin(with clients: [String]) async throws {
        for words in [["cluster", "node1.yaml"]] + clients.map({ ["client", $0] }) {
            let made = try await latchctl(["cert"] + words)
            #expect(made.code == 0, "\(made.text)")
        }
        try await begin()
    }

    /// Kills some nodes, and starts them with another security.
    func change(_ ids: [Int], to security: Security) async throws {
        kill(ids)
        for id in ids {
            set(security, on: id)
            try start(id)
        }
        for id in ids { try await catchUp(id) }
    }

    /// Runs `latchctl access` as the administrator.
    func access(_ words: String...) async throws -> String {
        let result = try await latchctl(["access"] + words, as: "admin")
        #expect(result.code == 0, "\(words): \(result.text)")
        return result.text
    }

    /// Stops all nodes, and begins the cluster anew from a backup, with node 1 alone.
    ///
    /// - Returns: The output of `latchd restore`.
    func restore(_ backup: String) async throws -> String {
        kill(ids)
        let restored = try await restore(backup, on: 1)
        #expect(restored.code == 0, "\(restored.text)")
        try start(1)
        try await catchUp(1)
        return restored.text
    }

    /// Starts another machine: a node that joins the cluster, or one in the place of a node that is
    /// killed here for ever.
    func join(_ id: Int) async throws {
        if ids.contains(id) { try await loseDisk(of: id) } else { try await invite(id) }
        // It makes only what is missing.
        let made = try await latchctl(["cert", "cluster", "node\(id).yaml"])
        #expect(made.code == 0, "\(made.text)")
        try start(id)
    }

    /// Waits until latchctl shows all these lines about the members.
    func expectMembers(_ lines: [String]) async throws {
        _ = try await eventually("\(lines)", longestPause: .seconds(2)) {
            let text = try await latchctl(["members"], as: "admin").text
            let rows = text.split(separator: "\n").map { row in
                row.split(separator: " ").filter { !$0.contains(":") }.joined(separator: " ")
            }
            return lines.allSatisfy(rows.contains) ? true : nil
        }
    }

    /// Runs latchctl in the folder.
    /// - Parameter identity: The directory with its certificate. Nil: none.
    func latchctl(
        _ words: [String], as identity: String? = nil
    ) async throws -> (code: Int32, text: String) {
        try await Tool(self).start(words, as: identity).result()
    }

    /// Lets a thousand strangers a second connect to a node's port for peers.
    func flood(_ id: UInt32, for seconds: Int) async throws {
        let authority = try FileBytes.read(folder.path + "/ca/ca.crt", atMost: 1 << 16)
        try await StrangerFlood.run(
            for: seconds, against: peerPorts[Int(id)] ?? 0, of: "secure", trusting: authority)
        #expect(log(of: Int(id)).contains("too many connections from 127.0.0.1"))
    }

    /// Makes a directory with the certificate of an administrator, by another authority.
    func makeForeignClient(_ name: String) throws {
        let path = "\(folder.path)/\(name)"
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        try credentials(.client("admin"), by: Authority(cluster: "other")).current.files
            .write(to: path)
    }

    /// The names and addresses in the certificate of a directory.
    func hosts(of name: String) throws -> [String] {
        try Authority.hosts(in: Credentials.Files(directory: "\(folder.path)/\(name)").certificate)
    }

    /// The resident bytes of a node.
    func memory(of id: UInt32) throws -> Int {
        let path = "/proc/\(try process(Int(id)).pid)/statm"
        let words = try String(contentsOfFile: path, encoding: .utf8).split(separator: " ")
        return try #require(words.dropFirst().first.flatMap { Int($0) }) * 4_096
    }

    /// Leaves the files as a power cut does after `latchctl cert rotate` has saved the certificates
    /// of the new authority, but not its key.
    func cutOffRotation() async throws {
        let names = try FileManager.default.contentsOfDirectory(atPath: folder.path)
            .filter { $0.hasPrefix("node-") || $0 == "admin" || $0 == "ca" }
        let saved = folder.appendingPathComponent("saved")
        try FileManager.default.createDirectory(at: saved, withIntermediateDirectories: true)
        for name in names {
            try FileManager.default.copyItem(
                at: folder.appendingPathComponent(name), to: saved.appendingPathComponent(name))
        }
        #expect(try await latchctl(["cert", "rotate"]).code == 0)
        let new = ["ca.crt", "voucher.crt"].map { name in
            (name, FileManager.default.contents(atPath: folder.path + "/ca/" + name))
        }
        for name in names {
            try FileManager.default.removeItem(at: folder.appendingPathComponent(name))
            try FileManager.default.moveItem(
                at: saved.appendingPathComponent(name), to: folder.appendingPathComponent(name))
        }
        for (name, bytes) in new {
            try #require(bytes).write(to: folder.appendingPathComponent("ca/" + name))
        }
    }

    /// Runs `body` with a connection to one node that repeats no call.
    nonisolated func withConnection(
        as identity: String, to id: Int = 1, _ body: (NodeConnection) async throws -> Void
    ) async throws {
        let directory = folder.appendingPathComponent(identity).path
        try await NodeConnection.with(endpoint: endpoints[id - 1], tls: directory, body)
    }

    /// Holds an Events stream of the Atomix service open while `body` runs. The nodes end it, and
    /// the client that opens it again has missed nothing.
    nonisolated func withEvents(_ body: () async throws -> Void) async throws {
        try await withConnection(as: "admin") { connection in
            let caller = LatchCaller(connection, name: "events")
            try await caller.create(timeout: 300_000)
            let stream = caller.nextRequestID()
            try await caller.events(requestID: stream, index: caller.index) { old in
                try await old.wait(for: 1)
                try await caller.latch("a")
                try await body()
                let end = await #expect(throws: (any Error).self) {
                    try await old.waitForEnd()
                }
                #expect(end.map { "\($0)".contains("the server ends the connection") } == true)
                try await caller.events(requestID: stream) { new in
                    try await caller.latch("b")
                    let frames = try await new.wait(for: 3)
                    #expect(frames.map(\.header.responseID) == [1, 2, 3])
                }
            }
        }
    }

    /// Changes the certificates, and waits until all nodes use the new ones.
    func rotate(_ words: [String]) async throws {
        func news(_ id: Int) -> Int { log(of: id).ranges(of: "new certificates are in use").count }
        let before = ids.map(news)
        // Only --finish asks the nodes. With --force it does not.
        let result = try await latchctl(words)
        #expect(result.code == 0, "\(result.text)")
        // A node that looks between two writes takes only the new ca.crt, and logs that too.
        let new = try Credentials(Credentials.Files(directory: "\(folder.path)/admin"))
        for (id, old) in zip(ids, before) {
            try await until("new certificates on node \(id)") {
                let node = try? await status(of: id).node
                return node?.authority == new.authority
                    && node?.trustsOldAuthority == new.trustsOldAuthority
            }
            try await until("its log line") { news(id) > old }
        }
        let fresh = try await latchctl(["get", "payments/primary"], as: "admin")
        #expect(fresh.code == 0, "\(fresh.text)")
    }
}
