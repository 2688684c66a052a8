import GRPCEdge
import LatchMachine
import LatchNode
import LatchServiceSupport
import NIOCore
import SwiftProtobuf

extension LatchNode {
    /// Uses up the request id of a request that this node refuses without asking the cluster.
    /// Otherwise the session's next request would wait for it (AQ11).
    func useUp(
        _ requestID: UInt64, of session: SessionID, on name: PrimitiveName, for call: Call
    ) {
        guard requestID > 0, session > 0 else { return }
        let sink = ResultSink(on: call.loop) { _ in }
        submit(.command(.useUp(requestID, of: session, on: name), sink), from: call.caller)
    }
}

extension Call {
    /// Returns the sink of a unary call that waits for the node.
    /// - Parameters:
    ///   - name: The latch that `answer` needs to see right after the command.
    ///   - refuse: Ends the call after a failure.
    ///   - answer: Returns the response for a result. Nil: the result is a failure.
    func sink(
        about subject: Subject = Subject(), showing name: PrimitiveName? = nil,
        refuse: @escaping (Call, Failure) -> Void = { $0.fail($1) },
        answer: @escaping (NodeResult) throws(Failure) -> (any SwiftProtobuf.Message)?
    ) -> ResultSink {
        let canAskElsewhere = method.connect != nil
        return ResultSink(on: loop, canAskElsewhere: canAskElsewhere, showing: name) { result in
            guard self.isOpen else { return }
            do throws(Failure) {
                guard let response = try answer(result) else { throw subject.failure(result) }
                self.reply(response)
            } catch {
                refuse(self, error)
            }
        }
    }
}

extension Reply {
    /// Answers a unary call with the response that `answer` makes of the value.
    init(
        to call: Call,
        answer: @escaping @Sendable (Value) throws(Failure) -> any SwiftProtobuf.Message
    ) {
        self.init(on: call.loop) { result in
            guard call.isOpen else { return }
            do throws(Failure) {
                switch result {
                case .success(let value): call.reply(try answer(value))
                case .failure(let failure): throw Failure(failure)
                }
            } catch {
                call.fail(error)
            }
        }
    }
}

extension OpenCalls {
    /// - Parameter step: Tells one call of a change of the node's readiness.
    convenience init(_ node: LatchNode, step: @escaping @Sendable (Call, Readiness) -> Void) {
        self.init()
        node.observeReadiness { [weak self] readiness in self?.tell { step($0, readiness) } }
    }
}
