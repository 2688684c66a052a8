import LatchAPI
import LatchNode
import SwiftProtobuf
import Testing

@Suite("The field steady on its way to the node")
struct SteadyRenewalTests {
    @Test("only later beats that say so are steady", arguments: [false, true])
    func steady(says: Bool) throws {
        let stage = try ServiceStage("/latchd.v1.LatchService/KeepAlive")
        let request = Latchd_V1_KeepAliveRequest.with {
            $0.steady = says
            $0.leases = [.with { $0.leaseID = 7 }]
            $0.sessions = [
                .with {
                    $0.id = 8
                    $0.latch = .with { ($0.namespace, $0.name) = ("app", "demo") }
                }
            ]
        }
        for expected in [false, says, says] {
            stage.send(try request.serializedBytes())
            var found: [Bool] = []
            for case .renew(_, let sink) in stage.takeRequests() { found.append(sink.isSteady) }
            #expect(found == [expected, expected])
        }
    }
}
