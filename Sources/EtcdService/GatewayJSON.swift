import LatchServiceSupport
import Sockets
import SwiftProtobuf

/// Protobuf's JSON mapping, as etcd's gateway applies it.
enum GatewayJSON {
    struct Mistake: Error, CustomStringConvertible {
        let description: String
    }

    /// Returns the JSON of a response.
    static func json(_ type: any SwiftProtobuf.Message.Type, from bytes: UnsafeRawBufferPointer)
        throws -> [UInt8]
    {
        var options = JSONEncodingOptions()
        options.preserveProtoFieldNames = true
        return try type.init(decoding: bytes).jsonUTF8Bytes(options: options)
    }

    /// Returns the bytes of a request.
    static func message(
        _ type: any SwiftProtobuf.Message.Type, from json: UnsafeRawBufferPointer
    ) throws -> [UInt8] {
        var options = JSONDecodingOptions()
        options.ignoreUnknownFields = true
        let (text, wrongName) = prepared(json)
        do {
            return try type.init(jsonUTF8Bytes: text, options: options).serializedBytes()
        } catch {
            let cause: String = wrongName ?? "\(error); bytes are base64, and numbers whole"
            throw Mistake(description: "latchd: the JSON is no \(type.protoMessageName): \(cause)")
        }
    }

    /// The fields of requests that are enums, with their values.
    private static let enums: [String: [String]] = {
        let (orders, targets) = (
            ["NONE", "ASCEND", "DESCEND"], ["VERSION", "CREATE", "MOD", "VALUE"]
        )
        return [
            "result": ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"], "target": targets + ["LEASE"],
            "sort_order": orders, "sortOrder": orders,
            "sort_target": ["KEY"] + targets, "sortTarget": ["KEY"] + targets,
            "filters": ["NOPUT", "NODELETE"], "action": ["GET", "ACTIVATE", "DEACTIVATE"],
        ]
    }()

    /// Rewrites the strings that SwiftProtobuf reads otherwise than Go does.
    ///
    /// It ignores an unknown enum value together with unknown fields, which would turn a misspelled
    /// NOT_EQUAL into EQUAL. Such a value becomes `{}`, which only an unknown field can take.
    private static func prepared(_ json: UnsafeRawBufferPointer) -> ([UInt8], wrongName: String?) {
        var (text, wrongName): ([UInt8], String?) = ([], nil)
        var (rest, field): (Slice<UnsafeRawBufferPointer>, String) = (json[...], "")
        while let byte = rest.popFirst() {
            guard byte == quote else {
                text.append(byte)
                continue
            }
            let content: [UInt8] = string(from: &rest)
            let word = String(decoding: content.prefix(40), as: UTF8.self)
            if rest.first(where: { $0 > 0x20 }) == UInt8(ascii: ":") {
                field = word
            } else if let names = enums[field], !names.contains(word) {
                wrongName = wrongName ?? "\(field) is \(orList(names)), not \(quoted(word))"
                text += "{}".utf8
                continue
            }
            text.append(quote)
            text += content
            text.append(quote)
        }
        return (text, wrongName)
    }

    private static let quote: UInt8 = UInt8(ascii: "\"")
    private static let backslash: UInt8 = UInt8(ascii: "\\")

    /// Takes a string up to its closing quote, without the escapes that SwiftProtobuf refuses in
    /// base64. Gson escapes "=" and .NET "+". Perl and Ruby break their base64 into lines.
    private static func string(from rest: inout Slice<UnsafeRawBufferPointer>) -> [UInt8] {
        var content: [UInt8] = []
        while let byte = rest.popFirst(), byte != quote {
            guard byte == backslash, let kind = rest.popFirst() else {
                content.append(byte)
                continue
            }
            if kind == UInt8(ascii: "u"), rest.starts(with: "00".utf8),
                let plain = UInt8(String(decoding: rest.prefix(4), as: UTF8.self), radix: 16),
                plain == 0x0A || plain == 0x0D || (0x20..<0x7F).contains(plain),
                plain != quote, plain != backslash
            {
                if plain >= 0x20 { content.append(plain) }
                rest = rest.dropFirst(4)
            } else if kind != UInt8(ascii: "n"), kind != UInt8(ascii: "r") {
                content += [backslash, kind]
            }
        }
        return content
    }
}
