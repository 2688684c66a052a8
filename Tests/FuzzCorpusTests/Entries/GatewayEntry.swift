import GRPCEdge
import LatchService

@testable import LatchNode

extension PlainConnection {
    /// Returns a connection that also reaches `latchd.v1`, in the cluster "test".
    static func withConnect(_ stage: EtcdStage, _ change: (inout EdgeSettings) -> Void = { _ in })
        throws -> PlainConnection
    {
        let service = LatchService(node: stage.node, cluster: "test", version: "0", life: 99)
        return try PlainConnection(stage, more: service.methods) {
            $0.addressee = service.addressee
            change(&$0)
        }
    }

    /// Returns a request of Connect in JSON. `method` has its service.
    static func connect(_ method: String, _ body: String = "", _ field: String = "A: b") -> String {
        post("/latchd.v1." + method, body, "Content-Type: application/json", field)
    }
}

/// Input: the size of the pieces less one, and a client's bytes in HTTP/1. They reach a real node.
/// No answer may blame the server, and the closed connection must leave nothing behind.
func fuzzGateway(_ input: [UInt8]) throws(FuzzFinding) {
    guard let stage = try? EtcdStage(),
        let client = try? PlainConnection.withConnect(stage, { $0.maximumRequestBytes = 1 << 10 })
    else { throw FuzzFinding("the stage does not stand") }
    var reader = InputReader(input)
    let size: Int = Int(reader.byte()) + 1
    var answers: String = ""
    while !reader.isEmpty { answers += client.send(bytes: reader.bytes(size)) }
    FuzzWork.countRequests(answers.ranges(of: "HTTP/1.1 ").count)
    guard !answers.contains(#""code":13,"#), !answers.contains(#""code":14,"#),
        !answers.contains(#"{"code":"internal","#)
    else {
        throw FuzzFinding("the server fails: \(answers)")
    }
    client.close()
    guard client.isClean, stage.node.watchers.keys.count == 0 else {
        throw FuzzFinding("a call, a watch or reserved bytes are left behind")
    }
}

let gatewaySeeds: [[UInt8]] = {
    let grant: String = PlainConnection.post("lease/grant", #"{"TTL":30,"ID":"7","x":["\"}"]}"#)
    let transaction: String =
        #"{"compare":[{"key":"YQ\u003d\u003d\n","target":"CREATE","result":0}],"#
        + #""success":[{"requestPut":{"key":"YQ","lease":7}}]}"#
    let stories: [String] = [
        grant + PlainConnection.post("kv/txn", transaction, "Expect: 100-continue")
            + PlainConnection.post(
                "watch", #"{"create_request":{"key":"YQ","filters":["NOPUT"]}} "#),
        grant
            + "POST /v3beta/lease/keepalive?a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
            + "4\r\n{\"ID\r\n9\r\n\":7}\n{} \n\r\n0\r\nA: b\r\n\r\n"
            + "HEAD http://a/health HTTP/1.1\r\nOrigin: http://[::1]:1\r\nHost: [::1]:1\r\n\r\n",
        PlainConnection.post("lock/lock", #"{"name":"YQ"}"#, "Host: a.b:1", "Via: 1.1 c")
            + PlainConnection.post("lock/lock", #"{"name":"YQ"}"#, "Grpc-Timeout: 5S")
            + "GET /version HTTP/1.0\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n",
    ]
    return zip([6, 0, 255] as [UInt8], stories).map { [$0] + Array($1.utf8) } + connectSeeds
}()

private let connectSeeds: [[UInt8]] = {
    let calls: [(method: String, body: String, field: String)] = [
        ("GrantLease", "\u{FEFF}{\"ttlMs\":9000}", "Connection: Upgrade\r\nUpgrade: h2c"),
        ("Renew", #"{"leaseId":"1","grants":[{"requestId":1},{"requestId":"\""}]}"#, "A: b "),
        ("Identify", "", "Latchd-Known-Disks: 1,ab"), ("Acquire", "{}", "Latchd-Cluster: test"),
        ("PollLatch", #"{"latch":{"name":"a\n"},"version":"1"}"#, "Connect-Timeout-Ms: 50"),
    ]
    let json: String = calls.map { PlainConnection.connect("LatchService/" + $0, $1, $2) }.joined()
    let deflated: [UInt8] = [0x78, 0x9C, 3, 0, 0, 0, 0, 1]
    let binary: String = PlainConnection.post(
        "/latchd.v1.Cluster/Status", "12345678", "Content-Type: application/proto; a=b",
        "Content-Encoding: deflate", "Connect-Protocol-Version: 1")
    let head: [UInt8] = Array(binary.utf8.dropLast(deflated.count))
    return [[255] + Array(json.utf8), [9] + head + deflated]
}()
