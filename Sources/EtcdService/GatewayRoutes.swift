package import GRPCEdge
package import LatchNode
import RaftCore
import Sockets
import SwiftProtobuf

// etcd's JSON gateway: its paths, and the messages of each.
extension EtcdService {
    package static func gateway(of node: LatchNode) -> Gateway {
        Gateway { path in
            switch path {
            case "/version":
                // Clients take it as three numbers.
                return .page(#"{"etcdserver":"3.6.0","etcdcluster":"3.6.0"}"#, isWell: true)
            case "/health":
                let isWell: Bool = node.status.isSound
                let reason: String = isWell ? "" : "latchd: this node cannot decide calls"
                return .page(#"{"health":"\#(isWell)","reason":"\#(reason)"}"#, isWell: isWell)
            default:  // default: open set (paths)
                guard let prefix = ["/v3/", "/v3beta/"].first(where: path.hasPrefix) else {
                    return nil
                }
                return route(String(path.dropFirst(prefix.count)))
            }
        } isOwnHost: { name in
            node.status.members.contains { Endpoint($0.client)?.host == name }
        }
    }

    private static func route(_ path: String) -> Gateway.Route? {
        let core: String = "/etcdserverpb."
        let (lease, election) = (core + "Lease/Lease", "/v3electionpb.Election/")
        return switch path {
        case "kv/range": route(core + "KV/Range", Etcd_RangeRequest.self, Etcd_RangeResponse.self)
        case "kv/put": route(core + "KV/Put", Etcd_PutRequest.self, Etcd_PutResponse.self)
        case "kv/deleterange":
            route(
                core + "KV/DeleteRange", Etcd_DeleteRangeRequest.self, Etcd_DeleteRangeResponse.self
            )
        case "kv/txn": route(core + "KV/Txn", Etcd_TxnRequest.self, Etcd_TxnResponse.self)
        case "watch": route(core + "Watch/Watch", Etcd_WatchRequest.self, Etcd_WatchResponse.self)
        case "lease/grant":
            route(lease + "Grant", Etcd_LeaseGrantRequest.self, Etcd_LeaseGrantResponse.self)
        case "lease/keepalive":
            route(
                lease + "KeepAlive", Etcd_LeaseKeepAliveRequest.self,
                Etcd_LeaseKeepAliveResponse.self)
        case "lease/revoke", "kv/lease/revoke":
            route(lease + "Revoke", Etcd_LeaseRevokeRequest.self, Etcd_LeaseRevokeResponse.self)
        case "lease/timetolive", "kv/lease/timetolive":
            route(
                lease + "TimeToLive", Etcd_LeaseTimeToLiveRequest.self,
                Etcd_LeaseTimeToLiveResponse.self)
        case "lease/leases", "kv/lease/leases":
            route(lease + "Leases", Etcd_LeaseLeasesRequest.self, Etcd_LeaseLeasesResponse.self)
        case "lock/lock":
            route("/v3lockpb.Lock/Lock", Etcd_LockRequest.self, Etcd_LockResponse.self)
        case "lock/unlock":
            route("/v3lockpb.Lock/Unlock", Etcd_UnlockRequest.self, Etcd_UnlockResponse.self)
        case "election/campaign":
            route(election + "Campaign", Etcd_CampaignRequest.self, Etcd_CampaignResponse.self)
        case "election/proclaim":
            route(election + "Proclaim", Etcd_ProclaimRequest.self, Etcd_ProclaimResponse.self)
        case "election/leader":
            route(election + "Leader", Etcd_LeaderRequest.self, Etcd_LeaderResponse.self)
        case "election/observe":
            route(election + "Observe", Etcd_LeaderRequest.self, Etcd_LeaderResponse.self)
        case "election/resign":
            route(election + "Resign", Etcd_ResignRequest.self, Etcd_ResignResponse.self)
        case "cluster/member/list":
            route(
                core + "Cluster/MemberList", Etcd_MemberListRequest.self,
                Etcd_MemberListResponse.self)
        case "maintenance/status":
            route(core + "Maintenance/Status", Etcd_StatusRequest.self, Etcd_StatusResponse.self)
        case "maintenance/alarm":
            route(core + "Maintenance/Alarm", Etcd_AlarmRequest.self, Etcd_AlarmResponse.self)
        case "auth/authenticate": refused(core + "Auth/Authenticate")
        case "kv/compaction": refused(core + "KV/Compact")
        case _ where path.hasPrefix("auth/"): refused(core + "Auth/")
        case _ where path.hasPrefix("cluster/"): refused(core + "Cluster/")
        case _ where path.hasPrefix("maintenance/"): refused(core + "Maintenance/")
        default: nil  // default: open set (paths)
        }
    }

    private static func route(
        _ method: String, _ request: any SwiftProtobuf.Message.Type,
        _ response: any SwiftProtobuf.Message.Type
    ) -> Gateway.Route {
        .method(
            method, request: { try GatewayJSON.message(request, from: $0) },
            response: { try GatewayJSON.json(response, from: $0) })
    }

    /// These methods answer before they read a request.
    private static func refused(_ method: String) -> Gateway.Route {
        .method(method, request: { _ in [] }, response: { _ in [] })
    }
}
