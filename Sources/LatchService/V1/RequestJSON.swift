import Sockets
import SwiftProtobuf

extension SwiftProtobuf.Message {
    /// Decodes a request in JSON. No bytes are the empty message.
    ///
    /// An unknown field is an error, because a misspelled mode would silently be a plain lock.
    init(requestJSON bytes: UnsafeRawBufferPointer) throws(Failure) {
        let json: [UInt8] = bytes.isEmpty ? Array("{}".utf8) : Array(bytes)
        do { try self.init(jsonUTF8Bytes: json) } catch {
            throw .invalid(
                "the JSON is no \(Self.protoMessageName): \(Self.cause(error, in: json))")
        }
    }

    private static func cause(_ error: any Error, in json: [UInt8]) -> String {
        let fault: String
        switch error as? JSONDecodingError {
        case .unknownField(let name): return "the field \(quoted(name)) is unknown at its place"
        case .trailingGarbage: return "more text follows the object"
        case .malformedNumber, .leadingZero, .numberRange:
            fault = "a whole number within the field's range is expected"
        case .malformedBool: fault = "true or false is expected"
        case .malformedString, .invalidUTF8: fault = "UTF-8 in double quotes is expected"
        case .unrecognizedEnumValue: fault = "the enum has no such value"
        case .conflictingOneOf: fault = "two fields exclude each other"
        default: fault = "the syntax or the type is wrong"  // default: open set (errors)
        }
        return fault
            + (lastGoodField(in: json).map { ", at or after the field \(quoted($0))" } ?? "")
    }

    /// SwiftProtobuf's errors have no position. So this searches for the last field up to which the
    /// JSON decodes. A large request is not worth that work.
    private static func lastGoodField(in json: [UInt8]) -> String? {
        guard json.count <= 16 << 10 else { return nil }
        var rest: ArraySlice<FieldName> = FieldName.all(in: json)[...]
        var found: String?
        while !rest.isEmpty {
            let middle: Int = rest.startIndex + rest.count / 2
            let field: FieldName = rest[middle]
            var beginning: [UInt8] = Array(json[..<field.bytes.upperBound])
            beginning += "\":null".utf8
            beginning += field.closers.reversed()
            if (try? Self(jsonUTF8Bytes: beginning)) == nil {
                rest = rest[..<middle]
            } else {
                found = String(decoding: json[field.bytes], as: UTF8.self)
                rest = rest[(middle + 1)...]
            }
        }
        return found
    }
}

/// The place of a field's name in JSON.
private struct FieldName {
    var bytes: Range<Int> = 0..<0
    /// The closing brackets of the values around it, from the outside in.
    var closers: [UInt8] = []

    static func all(in json: [UInt8]) -> [FieldName] {
        var (all, last): ([FieldName], FieldName) = ([], FieldName())
        var (start, isEscaped): (Int?, Bool) = (nil, false)
        for (position, byte) in json.enumerated() {
            if let first = start {
                if !isEscaped, byte == UInt8(ascii: "\"") {
                    (last.bytes, start) = (first..<position, nil)
                }
                isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
                continue
            }
            switch Unicode.Scalar(byte) {
            case "\"": start = position + 1
            case ":": all.append(last)
            case "{": last.closers.append(UInt8(ascii: "}"))
            case "[": last.closers.append(UInt8(ascii: "]"))
            case "}", "]":
                guard last.closers.count > 1 else { return all }
                last.closers.removeLast()
            default: break  // default: open set (bytes)
            }
        }
        return all
    }
}
