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
        guard !bytes.hasTooManyEntries else {
            fail(.invalid("the request has more than \(mostEntries) entries"))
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

/// Far more texts and messages than any valid request has.
private let mostEntries: Int = 65_536

extension UnsafeRawBufferPointer {
    /// An empty entry of a list has two bytes, and takes about a hundred when it is decoded. No
    /// request has a list below its second level.
    var hasTooManyEntries: Bool { count > 2 * mostEntries && entries(levels: 2) > mostEntries }

    private func entries(levels: Int) -> Int {
        var (reader, found): (WireReader, Int) = (WireReader(self), 0)
        while reader.offset < count, found <= mostEntries {
            // It goes on after a fault, because SwiftProtobuf skips the groups of proto2.
            guard case .bytes(_, let inner)? = try? reader.read() else { continue }
            found += 1 + (levels > 1 ? inner.entries(levels: levels - 1) : 0)
        }
        return found
    }
}
