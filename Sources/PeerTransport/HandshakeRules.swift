package import RaftCore
package import Sockets

/// The conditions that a peer must meet before any Raft message (N14, N16).
package struct HandshakeRules: Sendable {
    package var protocolVersions: ClosedRange<UInt16>
    package var clusterID: UInt64
    package var clusterName: String
    package var serverID: ServerID
    package var memberDigest: UInt64
    /// The random number of this server's data directory. 0 if there is none.
    package var disk: UInt64 = 0
    /// The newest level that this server knows.
    package var level = ClusterConfiguration.newestLevel
    /// The level of the cluster, as this server's log says it.
    package var clusterLevel: UInt8 = 0
    /// The digests of the cluster's lives before it was restored.
    package var formerLives: [UInt64] = []
    package var linkTimeoutMilliseconds: UInt64

    /// Returns the Hello for a connection to `receiver`.
    package func hello(to receiver: ServerID, kind: ConnectionKind, nonce: UInt64) -> Hello {
        Hello(
            protocolVersions: protocolVersions, clusterID: clusterID, clusterName: clusterName,
            sender: serverID, receiver: receiver, memberDigest: memberDigest,
            disk: disk, level: level, kind: kind,
            linkTimeoutMilliseconds: UInt32(clamping: linkTimeoutMilliseconds), nonce: nonce)
    }

    /// Returns the highest protocol version that both sides speak, or the reason for a refusal.
    ///
    /// A stranger learns nothing but what his certificate lacks. The other checks run in this order
    /// so that the message names the largest mistake first: a wrong cluster or server before
    /// smaller differences.
    ///
    /// - Parameter standing: Whether the sender belongs to the cluster, as far as this node knows.
    package func judge(
        _ hello: Hello, by caller: Caller = .unchecked, standing: Standing = .accepted
    ) -> Result<UInt16, HandshakeRefusal> {
        if let objection = objection(to: hello.sender, by: caller) {
            return refuse(.notCertified, objection)
        }
        let version = min(hello.protocolVersions.upperBound, protocolVersions.upperBound)
        guard protocolVersions.contains(version), hello.protocolVersions.contains(version) else {
            return refuse(
                .noCommonVersion,
                "server \(hello.sender) speaks peer protocol \(hello.protocolVersions), "
                    + "server \(serverID) speaks \(protocolVersions)")
        }
        guard hello.clusterID == clusterID else {
            return refuse(
                .wrongCluster,
                "server \(hello.sender) is of cluster \"\(hello.clusterName)\" "
                    + "(\(hex(hello.clusterID))), server \(serverID) of \"\(clusterName)\" "
                    + "(\(hex(clusterID)))")
        }
        // A restore gives this node another id, so an old node may ask for the wrong one.
        guard !formerLives.contains(hello.memberDigest) else {
            return refuse(
                .outlived,
                "server \(hello.sender) belongs to the cluster as it was before a restore; the cluster "
                    + "has gone on without it. To join anew: \(Installation.waysToRejoin)"
            )
        }
        guard hello.memberDigest == memberDigest else {
            return refuse(
                .memberDigestDiffers,
                "the member lists of server \(hello.sender) (digest \(hex(hello.memberDigest))) "
                    + "and server \(serverID) (\(hex(memberDigest))) differ: they do not share one log"
            )
        }
        guard hello.receiver == serverID else {
            return refuse(
                .wrongReceiver,
                "server \(hello.sender) wants server \(hello.receiver), this is \(serverID)")
        }
        guard hello.sender != serverID else {
            return refuse(.claimsOwnID, "both sides say they are server \(serverID)")
        }
        if let objection = objection(toLevel: hello.level, of: hello.sender) {
            return refuse(.outdated, objection)
        }
        switch standing {
        case .accepted: return .success(version)
        case .removed:
            return refuse(
                .removed,
                "node \(hello.sender.number) was removed from cluster \(clusterName). To join anew: "
                    + Installation.waysToRejoin)
        case .otherDisk:
            return refuse(
                .otherDisk,
                "cluster \(clusterName) exists, and node \(hello.sender.number) had another disk "
                    + "there. \(Installation.waysToRejoin) copies everything and takes the old "
                    + "place")
        }
    }

    /// Returns why this node may not join, or nil if it may ask the cluster.
    ///
    /// - Parameter address: The IP address from which the request comes; nil if it is unknown.
    package func objection(
        to request: JoinRequest, by caller: Caller, from address: String?
    ) -> String? {
        if let objection = objection(to: request.member.id, by: caller) { return objection }
        // A connection to such an address proves nothing: this node could reach itself.
        if Endpoint(request.member.peer)?.isLoopback == true, let address, address != "::1",
            !address.trimmingPrefix("::ffff:").hasPrefix("127.")
        {
            return "node \(serverID.number) cannot reach this node at \(request.member.peer) (it "
                + "calls from \(address)). Write the address that others dial under members"
        }
        return request.clusterID == clusterID
            ? objection(toLevel: request.level, of: request.member.id)
            : "it wants to join cluster \(request.clusterName), this is \(clusterName)"
    }

    /// Returns why a server of another version may not have the log, or nil if it knows everything
    /// in it.
    private func objection(toLevel level: UInt8, of server: ServerID) -> String? {
        level >= clusterLevel
            ? nil
            : "node \(server.number) knows only cluster version \(level), and cluster \(clusterName) is at version "
                + "\(clusterLevel). Install the newer latchd there"
    }

    /// Returns why the caller may not speak for `sender`, or nil if its certificate allows it.
    private func objection(to sender: ServerID, by caller: Caller) -> String? {
        switch caller {
        case .unchecked: return nil
        case .plaintext:
            return "server \(sender) speaks no TLS, but server \(serverID) does; the "
                + "configuration of server \(sender) lacks the key tls"
        case .nobody(let reason): return "server \(sender) is a stranger: \(reason)"
        case .known(let identity):
            return identity.role == .node(sender.number)
                ? nil : "server \(sender) shows the certificate of \(identity)"
        }
    }

    /// Returns why a Welcome from the address of `server` is not acceptable, or nil if it is.
    package func objection(to welcome: Welcome, from server: ServerID, nonce: UInt64) -> String? {
        guard welcome.sender == server else {
            return "server \(welcome.sender) answers at the address of server \(server)"
        }
        guard welcome.echoedNonce == nonce else {
            return "the Welcome answers another Hello than ours"
        }
        guard protocolVersions.contains(welcome.protocolVersion) else {
            return "server \(server) chose peer protocol \(welcome.protocolVersion), "
                + "server \(serverID) speaks \(protocolVersions)"
        }
        return objection(toLevel: welcome.level, of: server)
    }

    private func refuse(_ code: HandshakeRefusal.Code, _ text: String) -> Result<
        UInt16, HandshakeRefusal
    > {
        .failure(HandshakeRefusal(code: code, text: text))
    }

    private func hex(_ value: UInt64) -> String { "0x" + String(value, radix: 16) }
}

extension HandshakeRefusal: Error {}
