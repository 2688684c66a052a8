package import RaftCore

/// The owner of a data directory. Only the identity that created a directory may open it. A server
/// with another server's votes and entries would break every promise (D15).
package struct StorageIdentity: Sendable, Equatable {
    package let clusterName: String
    package let serverID: ServerID
    /// The members with which the cluster began, in canonical order, each as `id=host:port`. Equal
    /// on all nodes. A restored cluster has one more line: `restored=INDEX after=DIGEST,…`.
    package let members: [String]
    /// The number by which the cluster knows the disk. 0 before there is a data directory.
    package internal(set) var disk: UInt64 = 0

    package init(clusterName: String, serverID: ServerID, members: [String]) {
        self.clusterName = clusterName
        self.serverID = serverID
        self.members = members
    }

    /// The identity of the only member of a cluster that begins a new life.
    ///
    /// - Parameters:
    ///   - index: The index at which the new life begins.
    ///   - lives: The digests of earlier lives. The first 16 are kept, which fit into a frame.
    package init(
        clusterName: String, restoring server: ServerID, at address: String, from index: LogIndex,
        after lives: [UInt64]
    ) {
        let former = lives.prefix(16).map { String($0, radix: 16) }.joined(separator: ",")
        self.init(
            clusterName: clusterName, serverID: server,
            members: ["\(server)=\(address)", "restored=\(index) after=\(former)"])
    }

    /// The digests of the cluster's lives before it was restored.
    package var formerLives: [UInt64] {
        members.flatMap { $0.split(separator: " after=").dropFirst() }
            .flatMap { $0.split(separator: ",") }.compactMap { UInt64($0, radix: 16) }
    }
}
