import NIOCore
import NIOHTTP1

/// The facts that the server needs from a request's headers, collected field by field.
struct RequestHead {
    private(set) var methodIndex: Int?
    /// False for the trailers of a request.
    var isRequest = true
    private(set) var encoding = MessageEncoding.identity
    /// See ``Call/needsLeader``.
    private(set) var needsLeader: Bool = false
    private(set) var form: RequestForm = RequestForm()
    private var httpMethod: HTTPMethod = .GET
    /// The path and the regular fields of a request, until its content-type shows gRPC.
    private var plain: HTTPRequestHead?
    private var isGRPC = false
    private var timeout: TimeAmount?
    private var isTimeoutMalformed = false
    /// The request names another server.
    private var isMisdirected = false
    /// The size of the header list: for each field name, value and 32 bytes (RFC 9113 §6.5.2).
    private(set) var listBytes = 0

    /// Takes one header field.
    mutating func take(
        name: UnsafeBufferPointer<UInt8>, value: UnsafeBufferPointer<UInt8>, methods: MethodTable,
        addressee: Addressee?
    ) {
        listBytes &+= name.count &+ value.count &+ 32
        form.take(name: name, value: value)
        // The length of a name rules out most fields. Only these six and the addressee matter.
        switch name.count {
        case 5 where name.equals(":path"):
            methodIndex = methods.index(of: value)
            guard methodIndex == nil else { break }
            plain = HTTPRequestHead(version: .http2, method: .GET, uri: value.text)
        case 7 where name.equals(":method"):
            httpMethod = value.equals("POST") ? .POST : HTTPMethod(rawValue: value.text)
        case 9 where name.equals("hasleader"): needsLeader = value.equals("true")
        case 12:
            if name.equals("content-type") {
                isGRPC = isGRPC || Self.isGRPCContentType(value)
            } else if name.equals("grpc-timeout") {
                timeout = GRPCTimeout.parse(value)
                isTimeoutMalformed = timeout == nil
                if methodIndex != nil { return }
            }
        case 13 where name.equals("grpc-encoding"): encoding = MessageEncoding(value)
        default: if addressee?.isOther(name: name, value: value) == true { isMisdirected = true }
        }
        // gRPC's clients send at most `te` and the timeout before the content-type.
        guard !isGRPC, name.count > 2, name[0] != UInt8(ascii: ":"), !form.isBroken else { return }
        if plain == nil { plain = HTTPRequestHead(version: .http2, method: .GET, uri: "") }
        plain?.headers.add(name: name.text, value: value.text)
    }

    /// Returns the request, unless it is gRPC.
    ///
    /// As in etcd, the content-type alone makes a request a call. Erlang's clients send no `te`.
    func plainRequest(among shared: EdgeShared) -> HTTPRequestHead? {
        guard !isGRPC else { return nil }
        let uri: String? = methodIndex.map { shared.methods.methods[$0].path } ?? plain?.uri
        return HTTPRequestHead(
            version: .http2, method: httpMethod, uri: uri ?? "", headers: plain?.headers ?? [:])
    }

    /// Returns the time at which the client gives up, counted from now.
    func deadline() -> NIODeadline? {
        timeout.map { .now() + $0 }
    }

    /// Returns the reason for a refusal, or nil if the server can handle the request of gRPC.
    func refusal(by addressee: Addressee?) -> GRPCStatusFailure? {
        if isTimeoutMalformed {
            return GRPCStatusFailure(.internalError, "grpc-timeout is malformed")
        }
        if isMisdirected, let addressee { return addressee.refusal }
        guard methodIndex != nil else {
            return GRPCStatusFailure(.unimplemented, "this server has no such method")
        }
        // Clients compress only the messages that shrink. So the first call fails, not a later one.
        return encoding == .unknown ? MessageEncoding.refusal : nil
    }

    /// Accepts "application/grpc", alone or followed by "+" or ";".
    private static func isGRPCContentType(_ value: UnsafeBufferPointer<UInt8>) -> Bool {
        let base: StaticString = "application/grpc"
        let length = base.utf8CodeUnitCount
        guard value.count >= length else { return false }
        guard UnsafeBufferPointer(rebasing: value[..<length]).equals(base) else { return false }
        guard value.count > length else { return true }
        return value[length] == UInt8(ascii: "+") || value[length] == UInt8(ascii: ";")
    }
}

/// The grpc-timeout header: at most eight digits and a unit (gRPC over HTTP/2, Timeout).
enum GRPCTimeout {
    /// The longest timeout. It prevents an overflow of the clock, and is as good as no timeout.
    private static let longest = TimeAmount.hours(24 * 365)

    /// Returns the timeout, or nil if `value` is malformed.
    static func parse(_ value: UnsafeBufferPointer<UInt8>) -> TimeAmount? {
        guard (2...9).contains(value.count), let unit = value.last else { return nil }
        // Go's parser takes a sign. A negative timeout has passed.
        let hasSign = value.count > 2 && "+-".utf8.contains(value[0])
        var number: Int64 = 0
        for byte in value.dropLast().dropFirst(hasSign ? 1 : 0) {
            guard (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) else { return nil }
            number = number * 10 + Int64(byte - UInt8(ascii: "0"))
        }
        if value[0] == UInt8(ascii: "-") { number = 0 }
        // Eight digits of hours are 3.6e20 ns, which overflows 64 bits. So apply the limit before
        // the multiplication.
        switch unit {
        case UInt8(ascii: "H"): return .hours(min(number, 24 * 365))
        case UInt8(ascii: "M"): return min(.minutes(number), longest)
        case UInt8(ascii: "S"): return min(.seconds(number), longest)
        case UInt8(ascii: "m"): return .milliseconds(number)
        case UInt8(ascii: "u"): return .microseconds(number)
        case UInt8(ascii: "n"): return .nanoseconds(number)
        default:  // default: open set (bytes)
            return nil
        }
    }
}

extension UnsafeBufferPointer<UInt8> {
    fileprivate var text: String { String(decoding: self, as: UTF8.self) }

    /// Returns whether these are the bytes of `text`.
    func equals(_ text: StaticString) -> Bool {
        guard count == text.utf8CodeUnitCount else { return false }
        for index in 0..<count where self[index] != text.utf8Start[index] { return false }
        return true
    }
}
