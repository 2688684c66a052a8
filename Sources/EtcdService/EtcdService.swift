package import GRPCEdge
import LatchMachine
package import LatchNode
import LatchServiceSupport
import RaftCore
import SwiftProtobuf

/// etcd's v3 API on the client port (Docs/Etcd.md). It translates requests into calls of the node,
/// and answers into responses.
package final class EtcdService: Sendable {
    typealias Handler<Request> = @Sendable (Call, Request) throws(EtcdFailure) -> Void

    let node: LatchNode
    private let clusterID: UInt64
    let conversations: Conversations

    /// - Parameter life: The digest of the cluster's first members.
    package init(node: LatchNode, life: UInt64) {
        self.node = node
        clusterID = life
        conversations = Conversations(node)
    }

    package var methods: [Method] {
        keyMethods + leaseMethods + lockMethods + clusterMethods + Self.refusedMethods
    }

    /// Creates a method with one request. The call ends with the failure that `serve` throws.
    func method<Request: SwiftProtobuf.Message>(
        _ path: String, kind: Method.Kind = .unary, _ serve: @escaping Handler<Request>
    ) -> Method {
        method(
            path, kind: kind,
            reading: { call, bytes throws(EtcdFailure) in
                try serve(call, try Request(request: bytes))
            })
    }

    /// The same for a method that decodes its request itself.
    func method(
        _ path: String, kind: Method.Kind = .unary,
        reading serve: @escaping Handler<UnsafeRawBufferPointer>
    ) -> Method {
        let refusal: Method.Refusal = { call, _, _ in self.fail(call, .refused(.tooLarge)) }
        return Method(path, kind: kind, startsAtFirstMessage: true, refusal: refusal) {
            [self] call, bytes in
            do throws(EtcdFailure) {
                try requireLeader(for: call)
                try bytes.requireSmallRequest()
                try serve(call, bytes)
            } catch {
                fail(call, error)
            }
        }
    }

    /// Creates a method with any number of requests.
    func stream(
        _ path: String, _ conversation: @escaping @Sendable (Call) -> Conversation
    ) -> Method {
        Method(path, kind: .bidirectional, isResumable: true) { [self] call, _ in
            do throws(EtcdFailure) {
                try requireLeader(for: call)
                conversation(call).open()
            } catch {
                call.fail(error)
            }
        }
    }

    /// A short election only delays a call.
    private func requireLeader(for call: Call) throws(EtcdFailure) {
        if call.needsLeader, node.isLeaderless() { throw .undecided(.noLeader) }
    }

    func header(_ revision: Revision) -> Etcd_ResponseHeader {
        var header = Etcd_ResponseHeader()
        header.clusterID = clusterID
        header.memberID = UInt64(node.settings.server.number)
        header.revision = Int64(clamping: revision)
        header.raftTerm = node.beacon.term
        return header
    }

    // MARK: The way to the node

    /// Sends a question to the node for the caller of `call`. `receive` runs once, on the call's
    /// loop, even if the call has ended by then.
    ///
    /// - Parameter isRepeatable: Whether the client can repeat the call even if it writes keys.
    func ask(
        _ question: Question, for call: Call, isRepeatable: Bool = false,
        late: (any ReplySink)? = nil, _ receive: @escaping (NodeResult) -> Void
    ) {
        let sink = ResultSink(
            on: call.loop, canAskElsewhere: isRepeatable || question.isRepeatable, late: late,
            receive: receive)
        let request: NodeRequest =
            switch question {
            case .command(let command): .command(.keyed(command), sink)
            case .read(let query): .read(.keyed(query), sink)
            case .readLocally(let query): .keyed(.readLocally(query, sink))
            case .renew(let id): .keyed(.renew(id, sink))
            case .progress: .keyed(.progress(sink))
            }
        node.submit(request, from: call.caller)
    }

    /// Answers a unary call with the response that `respond` makes of the node's ruling.
    func answer(
        _ call: Call, after question: Question,
        _ respond: @escaping (Ruling) throws(EtcdFailure) -> some SwiftProtobuf.Message
    ) {
        answer(call, framedAfter: question) { ruling throws(EtcdFailure) in
            try respond(ruling).framed()
        }
    }

    func answer(
        _ call: Call, framedAfter question: Question,
        _ respond: @escaping (Ruling) throws(EtcdFailure) -> FramedMessage
    ) {
        ask(question, for: call) { result in
            guard call.isOpen else { return }
            do throws(EtcdFailure) {
                call.send(try respond(Ruling(result)))
                call.finishWithEmptyMessage()
            } catch .undecided(.shuttingDown) {
                // Go's client never repeats a write after a status. gRPC itself repeats a call
                // that was turned away, at another node.
                call.turnAway()
            } catch {
                self.fail(call, error)
            }
        }
    }
}

extension Call {
    func send(_ message: some SwiftProtobuf.Message) {
        do throws(EtcdFailure) {
            send(try message.framed())
        } catch {
            fail(error)
        }
    }

    func reply(_ message: some SwiftProtobuf.Message) {
        send(message)
        finishWithEmptyMessage()
    }

    /// Ends the call. Its `onCancel` runs.
    func fail(_ failure: EtcdFailure) { interrupt(with: failure.status) }
}

extension SwiftProtobuf.Message {
    init(request bytes: UnsafeRawBufferPointer) throws(EtcdFailure) {
        do { try self.init(decoding: bytes) } catch {
            throw .other(.invalidArgument, "latchd: \(error.text)")
        }
    }

    fileprivate func framed() throws(EtcdFailure) -> FramedMessage {
        do { return try FramedMessage(self) } catch {
            throw .other(.internalError, "latchd: the answer does not encode")
        }
    }
}

extension UnsafeRawBufferPointer {
    /// No valid request is larger, and to decode one would take long.
    func requireSmallRequest() throws(EtcdFailure) {
        guard count <= 1 << 20 else { throw .refused(.tooLarge) }
    }
}
