import LatchAPI
import LatchMachine
import SwiftProtobuf

/// A lease with the evidence of its cluster (Docs/Internals/Decisions/0017-identity.md).
///
/// The text is `LEASE.SERVER-DISK.SERVER-DISK…` in base 36. The life is mixed into each disk, which
/// leaves room for at least three servers.
struct LeaseTicket {
    static let mostBytes: Int = 100

    let lease: LeaseID
    private var disks: [UInt64: UInt64] = [:]

    /// Empty if the disk of the granting `server` is not known.
    static func text(of lease: LeaseID, in identity: Latchd_V1_Identity, by server: UInt64)
        -> String
    {
        guard identity.disks[server] != nil else { return "" }
        var text: String = String(lease, radix: 36)
        let others: [UInt64] = identity.disks.keys.filter { $0 != server }.sorted()
        for id in [server] + others {
            let disk: UInt64 = identity.disks[id, default: 0] ^ identity.life
            let fact: String = ".\(String(id, radix: 36))-\(String(disk, radix: 36))"
            if text.utf8.count + fact.utf8.count <= mostBytes { text += fact }
        }
        return text
    }

    init?(_ text: String) {
        guard text.utf8.count <= Self.mostBytes else { return nil }
        let facts: [ArraySlice<UInt8>] = Array(text.utf8)
            .split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard facts.count > 1, let id: UInt64 = Self.number(facts[0]), id != 0 else { return nil }
        lease = id
        for fact in facts.dropFirst() {
            guard let dash: Int = fact.firstIndex(of: UInt8(ascii: "-")),
                let server: UInt64 = Self.number(fact[..<dash]),
                let disk: UInt64 = Self.number(fact[dash...].dropFirst())
            else { return nil }
            disks[server] = disk
        }
    }

    private static func number(_ digits: ArraySlice<UInt8>) -> UInt64? {
        UInt64(String(decoding: digits, as: UTF8.self), radix: 36)
    }

    /// Whether a node with this identity has the log that granted the lease.
    func fits(_ own: Latchd_V1_Identity) -> Bool {
        var theirs: Latchd_V1_Identity = own
        theirs.disks = disks.mapValues { $0 ^ own.life }
        return own.sharesDisk(with: theirs) && !own.contradicts(theirs)
    }
}
