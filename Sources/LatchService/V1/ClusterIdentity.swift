import GRPCEdge
import LatchAPI
import LatchNode
import NIOCore
import RaftCore
import SwiftProtobuf

// The identity as an opaque text, which clients carry from node to node, and nodes compare
// (Docs/Internals/Decisions/0017-identity.md).

extension LatchService {
    @Sendable func identify(_ call: Call, _ request: Latchd_V1_IdentifyRequest) throws(Failure) {
        let theirs: Latchd_V1_Identity? = Latchd_V1_Identity(text: request.identity.utf8)
        guard theirs != nil || request.identity.isEmpty else {
            throw .invalid("identity is damaged: send the text that Identify returned")
        }
        // The identity of a renewal names no process, so it cannot show a cloned machine.
        guard !request.hasWithinMs || theirs?.processes.isEmpty == false else {
            throw .invalid("within_ms needs the identity of a new Identify, not that of Renew")
        }
        let reply: Reply<NodeStatus> = Reply(to: call) {
            status throws(Failure) -> any SwiftProtobuf.Message in
            let own: Latchd_V1_Identity = identity(status)
            // Two nodes that know a majority of the disks know a common one.
            let isSure: Bool =
                status.readiness == .ready && own.disks.count >= status.raft.configuration.majority
            if let theirs,
                own.contradicts(theirs) || isSure && !own.sharesDisk(with: theirs)
                    || request.hasWithinMs && own.hasTwin(in: theirs, within: request.withinMs)
            {
                throw Failure(
                    .otherCluster,
                    "this node of cluster \(cluster) has another log than the node that told the identity; "
                        + "two clusters would grant a latch twice, so name the endpoints of only one",
                    mayPass: !isSure
                )
            }
            guard isSure else {
                throw Failure(.noLeader, "this node is not ready; use another one")
            }
            return Latchd_V1_IdentifyResponse.with {
                $0.identity = own.text
                $0.cluster = cluster
                $0.endpoints = status.members.map(\.client).filter { !$0.isEmpty }
                $0.leader = status.raft.role == .leader
            }
        }
        node.submit(.status(reply), from: call.caller)
    }

    func identity(_ status: NodeStatus) -> Latchd_V1_Identity {
        Latchd_V1_Identity(status, of: node.settings.introduction, life: life)
    }

    /// Whether the metadata `latchd-identity` of a call fits this node.
    func isOwn(identity text: UnsafeBufferPointer<UInt8>) -> Bool {
        guard let theirs = Latchd_V1_Identity(text: text), theirs.life == life else { return false }
        let member: Member = node.settings.introduction
        if let disk: UInt64 = theirs.disks[member.id.rawValue] { return disk == member.disk }
        // This node has joined since.
        let own: Latchd_V1_Identity = identity(node.status)
        return !own.contradicts(theirs) && own.sharesDisk(with: theirs)
    }
}

extension Latchd_V1_Identity {
    /// Facts with dots between them. A fact is hexadecimal numbers with dashes between them: one
    /// for the life, two for a disk, and four for a process. Later versions may add longer facts.
    var text: String {
        var facts: [[UInt64]] = [[life]]
        facts += disks.sorted { $0.key < $1.key }.map { [$0.key, $0.value] }
        facts += processes.map { [$0.server, UInt64($0.number), $0.ageMs, $0.silenceMs] }
        return facts.map { $0.map { String($0, radix: 16) }.joined(separator: "-") }
            .joined(separator: ".")
    }

    init?(text: some Collection<UInt8>) {
        self.init()
        guard text.count <= 4_096 else { return nil }
        for fact in text.split(separator: UInt8(ascii: ".")) {
            var numbers: [UInt64] = []
            for digits in fact.split(separator: UInt8(ascii: "-")) {
                guard let number = UInt64(String(decoding: digits, as: UTF8.self), radix: 16)
                else { return nil }
                numbers.append(number)
            }
            if numbers.count == 1 { life = numbers[0] }
            if numbers.count == 2 { disks[numbers[0]] = numbers[1] }
            guard numbers.count == 4 else { continue }
            processes.append(
                .with {
                    ($0.server, $0.number) = (numbers[0], UInt32(clamping: numbers[1]))
                    ($0.ageMs, $0.silenceMs) = (numbers[2], numbers[3])
                })
        }
        if disks.isEmpty { return nil }
    }

    func contradicts(_ other: Self) -> Bool {
        life != other.life || disks.contains { other.disks[$0.key] ?? $0.value != $0.value }
    }

    func sharesDisk(with other: Self) -> Bool { disks.contains { other.disks[$0.key] == $0.value } }

    /// Whether two processes certainly ran as one server at the same time.
    ///
    /// - Parameter milliseconds: The longest time since `earlier` was made.
    func hasTwin(in earlier: Self, within milliseconds: UInt64) -> Bool {
        // The margin covers clocks whose rates differ.
        let margin: Double = 1.2
        return processes.contains { own in
            earlier.processes.contains { theirs in
                let sinceTheirs: Double = Double(theirs.silenceMs) + Double(milliseconds)
                return theirs.server == own.server && theirs.number != own.number
                    && Double(own.ageMs) > sinceTheirs * margin
                    && Double(theirs.ageMs) > Double(own.silenceMs) * margin
            }
        }
    }
}
