import GRPCEdge
import LatchServiceSupport
import SwiftProtobuf

extension Call {
    /// Answers a unary call.
    func reply(_ message: some SwiftProtobuf.Message, failure: Failure? = nil) {
        send(message)
        finish(trailers: failure?.trailers ?? [])
    }

    /// Sends one message.
    func send(_ message: some SwiftProtobuf.Message) {
        do {
            guard !speaksJSON else { return send(json: try message.jsonUTF8Bytes()) }
            send(try FramedMessage(message))
        } catch {
            finish(GRPCStatus(.internalError, "the message does not encode: \(error)"))
        }
    }

    /// Decodes the request of a call. If that fails, ends the call with INVALID_ARGUMENT and
    /// returns nil (AQ9).
    func decode<Request: SwiftProtobuf.Message>(
        _ type: Request.Type, from bytes: UnsafeRawBufferPointer
    ) -> Request? {
        guard !speaksJSON else {
            do { return try Request(requestJSON: bytes) } catch { fail(error) }
            return nil
        }
        do {
            return try Request(decoding: bytes)
        } catch {
            finish(GRPCStatus(.invalidArgument, error.text))
            return nil
        }
    }

    /// Ends a call with a gRPC status. The Atomix latch service does not use this, because its
    /// clients expect status ERROR instead.
    func fail(_ failure: Failure) {
        let code: GRPCStatusCode =
            switch failure.reason {
            case .noLeader, .outcomeUnknown: .unavailable
            case .overloaded, .limit: .resourceExhausted
            case .invalid: .invalidArgument
            case .noSuchParticipant, .noSuchLatch: .notFound
            case .denied: .permissionDenied
            case .unknownSession, .alreadyAcknowledged, .gap, .tokenMoved, .otherCluster,
                .rulesMoved, .upgradeNeeded, .slotsMismatch, .paused:
                .failedPrecondition
            }
        let reason: Failure.Reason = failure.mayPass ? .noLeader : failure.reason
        let hint: ConnectAPI.Trailers =
            method.connect == nil ? [] : reason.retryHint(isRepeatable: isRepeatable)
        finish(GRPCStatus(code, failure.message), trailers: failure.trailers + hint)
    }
}
