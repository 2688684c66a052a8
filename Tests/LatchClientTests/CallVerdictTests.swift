import GRPCCore
import Testing

@testable import LatchClient

@Suite("The verdict on a failed attempt")
struct CallVerdictTests {
    @Test("a stream that was given up for its silence is reported as silent")
    func silence() {
        let error = RPCError(code: .unknown, message: "unexpected", cause: CancellationError())
        guard case .retry(.unreachable, "no answer in time") = CallVerdict(error) else {
            Issue.record("\(CallVerdict(error))")
            return
        }
    }

    @Test("without a reason, the gRPC status decides whether another attempt follows")
    func statuses() {
        let codes: [RPCError.Code] = [.invalidArgument, .notFound, .resourceExhausted]
        let found = codes.map { CallVerdict(RPCError(code: $0, message: "no") as any Error) }
        guard case .fail(let invalid) = found[0], case .fail(let missing) = found[1],
            case .retry(.overloaded, "no") = found[2]
        else {
            Issue.record("\(found)")
            return
        }
        #expect(invalid.code == .invalidArgument && missing.code == .notFound)
    }
}
