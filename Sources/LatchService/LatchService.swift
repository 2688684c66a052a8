package import GRPCEdge
import LatchAPI
import LatchMachine
package import LatchNode
import RaftCore

/// The services on the client port. They translate gRPC requests into calls of the node, and
/// outcomes into replies. They decide nothing.
package struct LatchService: Sendable {
    let node: LatchNode
    let cluster: String
    let version: String
    /// The digest of the cluster's first members, for backups.
    let life: UInt64

    package init(node: LatchNode, cluster: String, version: String, life: UInt64) {
        self.node = node
        self.cluster = cluster
        self.version = version
        self.life = life
    }

    /// All methods of the client port.
    package var methods: [Method] {
        latchMethods + clusterMethods + accessMethods + atomixLatchMethods + atomixDirectoryMethods
            + healthMethods
            + reflectionMethods + atomixOtherMethods
    }

    /// Refuses calls for another cluster, whose session ids and tokens may be the same numbers.
    package var addressee: Addressee {
        let disk: UInt64 = node.settings.introduction.disk
        let failure = Failure(
            .otherCluster,
            "this node belongs to cluster \(cluster), not to the one that the call is for; nothing was done"
        )
        return Addressee(
            field: Self.clusterField, name: cluster,
            list: (field: "latchd-known-disks", entry: String(disk, radix: 16)),
            token: (field: "latchd-identity", fits: { isOwn(identity: $0) }),
            refusal: GRPCStatus(.failedPrecondition, failure.message),
            trailers: failure.trailers + [(Self.clusterField, cluster)])
    }

    /// The header field with the name of the cluster. A request names the cluster that it wants, a
    /// refusal names the cluster of this node.
    private static let clusterField = "latchd-cluster"

    /// This node first, then the other members in ascending order.
    var membersFromHere: [Member] {
        let members = node.status.members
        let own = members.filter { $0.id == node.settings.server }
        return own + members.filter { $0.id != node.settings.server }
    }
}
