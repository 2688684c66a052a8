import AtomixAPI
import LatchMachine
import LatchNode
import SwiftProtobuf

/// The checked header of a request to the Atomix latch service. A stock client gets each `Failure`
/// as status ERROR (AQ9).
struct AtomixRequest {
    let primitive: PrimitiveName
    let session: SessionID
    let requestID: UInt64
    /// The highest log index that the client has seen.
    let index: UInt64
    /// The high bits of the indexes for this client. The stock client takes its session id for an
    /// index, and ignores the headers with a smaller one (AS14).
    let indexPrefix: UInt64
    /// The names of the texts in the request that are not UTF-8.
    private let notText: Set<String>

    /// The number of streams that one keep-alive may name.
    private static let maximumStreams = 256

    init(_ header: Atomix_Headers_RequestHeader, notText: Set<String>) throws(Failure) {
        guard !header.name.name.isEmpty else {
            throw .invalid(
                "the name is empty; a name has 1 to \(Limits.nameBytes) bytes of UTF-8")
        }
        try Self.check(header.name.name, "name", notText)
        try Self.check(header.name.namespace, "namespace", notText)
        primitive = PrimitiveName(namespace: header.name.namespace, name: header.name.name)
        session = header.sessionID
        requestID = header.requestID
        indexPrefix = header.index >> 48 == session >> 48 ? (session >> 48) << 48 : 0
        index = header.index - indexPrefix
        self.notText = notText
    }

    /// Throws unless the text is UTF-8 and within the limit for names.
    private static func check(
        _ text: String, _ field: String, _ notText: Set<String>
    ) throws(Failure) {
        guard !notText.contains(field) else {
            throw .invalid("the \(field) is not UTF-8")
        }
        try LatchRequest.check(text, "the \(field)")
    }

    /// Checks the name of a participant.
    func participant(_ text: String) throws(Failure) -> String {
        guard !text.isEmpty else { throw .invalid("the participant id is empty") }
        try Self.check(text, "participant id", notText)
        return text
    }

    /// Returns the streams that the client still reads, from its keep-alive.
    static func streams(
        _ header: Atomix_Headers_RequestHeader
    ) throws(Failure) -> [StreamAcknowledgement] {
        guard header.streams.count <= maximumStreams else {
            throw .invalid(
                "the keep-alive names \(header.streams.count) streams; the limit is \(maximumStreams)"
            )
        }
        return header.streams.map {
            StreamAcknowledgement(stream: $0.streamID, responseID: $0.responseID)
        }
    }

    /// Returns the session timeout in milliseconds, rounded up. Without a timeout it is the default
    /// (AS3). A timeout outside the range is refused (A3).
    static func timeoutMilliseconds(
        _ timeout: Google_Protobuf_Duration, isPresent: Bool
    ) throws(Failure) -> UInt64 {
        guard isPresent else { return Limits.defaultTimeoutMilliseconds }
        let least = Limits.minimumTimeoutMilliseconds
        let most = Limits.maximumTimeoutMilliseconds
        let isSane =
            (0...Int64(most / 1_000)).contains(timeout.seconds)
            && (0..<1_000_000_000).contains(timeout.nanos)
        let milliseconds =
            isSane
            ? UInt64(timeout.seconds) * 1_000 + (UInt64(timeout.nanos) + 999_999) / 1_000_000 : 0
        guard isSane, (least...most).contains(milliseconds) else {
            throw .invalid(
                "the timeout of \(timeout.seconds) s and \(timeout.nanos) ns is outside "
                    + "\(least) ms to 24 h")
        }
        return milliseconds
    }
}
