import LatchMachine
import Logging
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import RaftStorage
import Sockets
import Stage

@testable import GRPCEdge
@testable import LatchNode
@testable import LatchService

/// One call of a method of the client port, without a socket. The node does not run. Its inbox
/// keeps the requests of the call, and the test makes up the answers of the cluster.
final class ServiceStage {
    let call: Call
    private let loop = EmbeddedEventLoop()
    private let node: LatchNode
    private let connection: Connection

    /// - Parameter path: "/package.Service/Method".
    init(_ path: String) throws(FuzzFinding) {
        do {
            node = try LatchNode.staged(NodeSettings(of: 1), on: loop)
            let methods = LatchService(node: node, cluster: "c", version: "0", life: 1).methods
            guard let method = methods.serving(path) else { throw FuzzFinding("no \(path)") }
            connection = try Connection.staged([method], on: loop)
            call = connection.stageCall(of: method, as: .unchecked)
        } catch {
            throw FuzzFinding("the stage does not stand: \(error)")
        }
        loop.run()
    }

    /// Sends a message of the client.
    func send(_ message: [UInt8]) {
        FuzzWork.countRequests()
        call.stageMessage(message)
    }

    /// Ends the client's side of a bidirectional call.
    func halfClose() { call.requestEnded() }

    /// Lets more time pass than any call waits for the cluster.
    func passTime() { loop.advanceTime(by: .seconds(6)) }

    /// Returns the requests to the node since the last call of this method.
    func takeRequests() -> [NodeRequest] {
        loop.run()
        return node.inbox.drain().requests.map(\.request)
    }

    func takeMessages() -> [[UInt8]] { connection.takeMessages(of: call) }

    /// Ends the client's connection, and checks that nothing of the call is left.
    func end() throws(FuzzFinding) {
        call.streamClosed()
        for _ in 0..<20 { passTime() }
        let rest = takeRequests()
        connection.writableCalls = []
        guard rest.allSatisfy(\.isFarewell) else {
            throw FuzzFinding("a call that is over asks the node for something")
        }
        guard connection.queuedBytes == 0, call.request.kept.storedBytes == 0, call.onCancel == nil
        else {
            throw FuzzFinding("a call leaves something behind")
        }
    }
}

extension NodeRequest {
    fileprivate var isFarewell: Bool {
        if case .cancel(.subscriber) = self { return false }
        if case .cancel = self { return true }
        return false
    }
}

// MARK: - How a call ends

extension ServiceStage {
    /// The fields that end the call, as a client decodes them. Nil while the call is open.
    func trailers() throws(FuzzFinding) -> [String: String]? {
        guard !call.isOpen else { return nil }
        switch call.answer.end {
        case .open, .cancelled: throw FuzzFinding("the call was reset")
        case .ok: return ["grpc-status": "0"]
        case .trailers(let block):
            var found: [String: String] = [:]
            for field in block.fields {
                let name = String(decoding: block.bytes[field.name], as: UTF8.self)
                let value = Array(block.bytes[field.value])
                guard value.allSatisfy({ (0x20...0x7E).contains($0) }),
                    value.count <= HeaderBlock.maximumValueBytes, value.first != 0x20,
                    value.last != 0x20, let text = Self.percentDecoded(value)
                else { throw FuzzFinding("trailer \(name) may not stand on the wire") }
                found[name] = text
            }
            return found
        }
    }

    private static func percentDecoded(_ value: [UInt8]) -> String? {
        var bytes: [UInt8] = []
        var rest = value[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte)
                continue
            }
            let digits = String(decoding: rest.prefix(2), as: UTF8.self)
            guard digits.utf8.count == 2, let decoded = UInt8(digits, radix: 16) else {
                return nil
            }
            bytes.append(decoded)
            rest = rest.dropFirst(2)
        }
        return String(validating: bytes, as: UTF8.self)
    }

    /// Checks that the call ended with INVALID_ARGUMENT, and that the reason is clear for programs
    /// and for people.
    ///
    /// - Parameter isMessage: whether the request could be decoded. If not, the reason is only the
    ///   gRPC status.
    func expectRefusal(isMessage: Bool) throws(FuzzFinding) {
        guard let trailers = try trailers() else {
            throw FuzzFinding("what is to be refused was accepted")
        }
        let message = trailers["grpc-message"] ?? ""
        if trailers["latchd-reason"] == "other-cluster", message.contains("ticket") { return }
        let isClear =
            isMessage
            ? trailers["latchd-reason"] == "invalid" && trailers["latchd-message"] == message
            : trailers["latchd-reason"] == nil
        guard trailers["grpc-status"] == "3", !message.isEmpty, isClear else {
            throw FuzzFinding("the refusal is not clear: \(trailers)")
        }
    }

    /// Checks that the call ended with `failure`.
    func expect(_ failure: Failure) throws(FuzzFinding) {
        let trailers = try trailers()
        guard let trailers, let status = trailers["grpc-status"], status != "0",
            trailers["latchd-reason"] == failure.reason.rawValue,
            trailers["latchd-message"] == trailers["grpc-message"],
            !(trailers["latchd-message"] ?? "").isEmpty
        else {
            throw FuzzFinding("not \(failure.reason), but \(trailers ?? ["open": ""])")
        }
    }
}
