package import LatchCoding

/// One server of a ``ClusterConfiguration``.
package struct Member: Hashable, Sendable {
    package enum Kind: UInt8, Sendable {
        /// Votes, and counts for every majority.
        case voter = 1
        /// Gets what is committed, and waits for a free place among the voters (thesis §4.2.1).
        case learner = 2
        /// Gets what is committed, and never votes.
        case observer = 3
    }

    /// Whether the member is to be removed.
    package enum Departure: UInt8, Sendable {
        case stays = 0
        case wanted = 1
        /// Even if the others could then not stand the loss of one more.
        case forced = 2
    }

    package var id: ServerID
    package var kind: Kind
    package var departure: Departure
    /// The random number of the member's data directory. 0 if no leader has seen it yet.
    package var disk: UInt64
    /// The address for the other members, as host:port. Empty if it is not known.
    package var peer: String
    /// The address for clients, as host:port. Empty if it is not known.
    package var client: String
    /// The address of the member's status site, as host:port. Empty if it has none.
    package var status: String

    package init(
        id: ServerID, kind: Kind = .voter, departure: Departure = .stays, disk: UInt64 = 0,
        peer: String = "", client: String = "", status: String = ""
    ) {
        self.id = id
        self.kind = kind
        self.departure = departure
        self.disk = disk
        self.peer = peer
        self.client = client
        self.status = status
    }
}

/// The members of the cluster. The newest configuration in the log is in force, committed or not
/// (thesis §4.1).
package struct ClusterConfiguration: Hashable, Sendable {
    /// Ascending by id, without duplicates.
    package let members: [Member]
    /// The ids of the members that vote. Ascending, never empty.
    package let voters: [ServerID]
    /// The number of voters that the cluster wants. Learners fill free places.
    package var wantedVoters: Int
    /// The level of the cluster: nothing newer is in its log. Members that do not know it are
    /// locked out. It never falls.
    package var level: UInt8

    /// The newest level that this version of latchd knows.
    package static let newestLevel: UInt8 = 5

    /// Sorts the members. Their ids must be distinct, and at least one member must vote.
    ///
    /// - Parameter wantedVoters: Nil: 3, or as many as vote now.
    package init(members: [Member], wantedVoters: Int? = nil, level: UInt8 = 1) {
        let members = members.sorted { $0.id < $1.id }
        let voters = members.filter { $0.kind == .voter }.map(\.id)
        precondition(!voters.isEmpty && Set(members.map(\.id)).count == members.count)
        self.members = members
        self.voters = voters
        self.wantedVoters = wantedVoters ?? max(3, voters.count)
        self.level = level
    }

    /// The first configuration of a cluster.
    package init(voters: [ServerID]) {
        self.init(members: voters.map { Member(id: $0) })
    }

    /// The smallest number of voters that is more than half.
    package var majority: Int { voters.count / 2 + 1 }

    package subscript(_ id: ServerID) -> Member? { members.first { $0.id == id } }

    /// The same configuration with other members. One of them must vote.
    package func with(members: [Member]) -> ClusterConfiguration {
        ClusterConfiguration(members: members, wantedVoters: wantedVoters, level: level)
    }

    /// The same configuration with `member`, which replaces the one with its id.
    package func with(_ member: Member) -> ClusterConfiguration {
        with(members: members.filter { $0.id != member.id } + [member])
    }

    /// The same configuration without a member. Another one must vote.
    package func without(_ id: ServerID) -> ClusterConfiguration {
        with(members: members.filter { $0.id != id })
    }
}

extension ClusterConfiguration: CustomStringConvertible {
    /// The voters, then the others in brackets; a member that is to be removed has a "-". Then the
    /// level, unless it is the first.
    package var description: String {
        func words(_ isWanted: (Member) -> Bool) -> String {
            members.filter(isWanted)
                .map { "\($0.id)\($0.departure == .stays ? "" : "-")" }.joined(separator: " ")
        }
        let others = words { $0.kind != .voter }
        return words { $0.kind == .voter } + (others.isEmpty ? "" : " (\(others))")
            + (level == 1 ? "" : ", level \(level)")
    }
}

// MARK: As bytes

extension ClusterConfiguration {
    /// The first byte of an entry with a configuration. The host's commands begin with another one.
    package static let mark: UInt8 = 0xC0

    /// The largest number of members. It bounds the entry, and the links of each server.
    package static let maximumMembers = 32
    /// The longest address, in bytes.
    package static let maximumAddressBytes = 300

    /// The payload of the entry with this configuration.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(reservingCapacity: 8 + 100 * members.count)
        writer.write(Self.mark)
        writer.write(level)
        writer.write(UInt8(clamping: wantedVoters))
        writer.write(UInt32(members.count))
        for member in members {
            writer.write(member.id.rawValue)
            writer.write(member.kind.rawValue)
            writer.write(member.departure.rawValue)
            writer.write(member.disk)
            writer.write(member.peer)
            writer.write(member.client)
            writer.write(member.status)
        }
        return writer.bytes
    }

    /// Reads the output of ``encoded()``.
    package init(decoding bytes: [UInt8]) throws(DecodingFailure) {
        self = try ByteReader.withReader(over: bytes) { reader throws(DecodingFailure) in
            guard try reader.read(UInt8.self, "configuration") == Self.mark else {
                throw .invalid(field: "configuration", reason: "these bytes are no configuration")
            }
            let level = try reader.read(UInt8.self, "level")
            let wanted = try reader.read(UInt8.self, "wanted voters")
            let members = try reader.readArray(
                "members", minimumBytesEach: 30, limit: Self.maximumMembers
            ) { reader throws(DecodingFailure) in try Member(from: &reader) }
            guard zip(members, members.dropFirst()).allSatisfy({ $0.id < $1.id }) else {
                throw .invalid(field: "members", reason: "they are not in order")
            }
            guard wanted > 0, members.contains(where: { $0.kind == .voter }) else {
                throw .invalid(field: "members", reason: "none of them votes")
            }
            return ClusterConfiguration(
                members: members, wantedVoters: Int(wanted), level: level)
        }
    }
}

extension Member {
    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        let id = ServerID(rawValue: try reader.read(UInt64.self, "member"))
        let kind = Kind(rawValue: try reader.read(UInt8.self, "kind"))
        let departure = Departure(rawValue: try reader.read(UInt8.self, "departure"))
        guard id.number > 0, let kind, let departure else {
            throw .invalid(field: "member", reason: "\(id) has an unknown value")
        }
        let disk = try reader.read(UInt64.self, "disk")
        func address(_ field: StaticString) throws(DecodingFailure) -> String {
            try reader.readString(field, limit: ClusterConfiguration.maximumAddressBytes)
        }
        self.init(
            id: id, kind: kind, departure: departure, disk: disk, peer: try address("peer address"),
            client: try address("client address"), status: try address("status address"))
    }
}
