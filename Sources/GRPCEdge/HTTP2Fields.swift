import CLatchNGHTTP2

// Header fields in the form of libnghttp2.

/// The two header fields of every answer. Their bytes are static, so nghttp2 copies nothing.
nonisolated(unsafe) let headFields: UnsafeMutablePointer<nghttp2_nv> = {
    let fields = UnsafeMutablePointer<nghttp2_nv>.allocate(capacity: 2)
    fields.initialize(to: staticField(":status", "200"))
    (fields + 1).initialize(to: staticField("content-type", "application/grpc"))
    return fields
}()

/// The trailer of a successful call.
nonisolated(unsafe) let okTrailer: UnsafeMutablePointer<nghttp2_nv> = {
    let field = UnsafeMutablePointer<nghttp2_nv>.allocate(capacity: 1)
    field.initialize(to: staticField("grpc-status", "0"))
    return field
}()

/// The header fields of an answer that is a single HEADERS frame.
let answerHead: HeaderBlock = {
    var block = HeaderBlock()
    block.append(":status", "200")
    block.append("content-type", "application/grpc")
    return block
}()

private func staticField(_ name: StaticString, _ value: StaticString) -> nghttp2_nv {
    nghttp2_nv(
        name: UnsafeMutablePointer(mutating: name.utf8Start),
        value: UnsafeMutablePointer(mutating: value.utf8Start),
        namelen: name.utf8CodeUnitCount, valuelen: value.utf8CodeUnitCount,
        flags: UInt8(NGHTTP2_NV_FLAG_NO_COPY_NAME.rawValue | NGHTTP2_NV_FLAG_NO_COPY_VALUE.rawValue)
    )
}

/// Passes the fields of `block` to `body` in the form of nghttp2, which copies them.
func withFields(
    _ block: HeaderBlock, _ body: (UnsafePointer<nghttp2_nv>?, Int) -> Void
) {
    block.bytes.withUnsafeBufferPointer { bytes in
        guard let base = bytes.baseAddress.map(UnsafeMutablePointer.init(mutating:)) else { return }
        let fields = block.fields.map { field in
            nghttp2_nv(
                name: base + field.name.lowerBound, value: base + field.value.lowerBound,
                namelen: field.name.count, valuelen: field.value.count,
                flags: UInt8(NGHTTP2_NV_FLAG_NONE.rawValue))
        }
        fields.withUnsafeBufferPointer { body($0.baseAddress, $0.count) }
    }
}
