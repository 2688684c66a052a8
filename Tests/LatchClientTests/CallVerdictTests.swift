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
}
