// The bodies of a call in the Connect protocol. Each is one message without a prefix.

extension Call {
    /// Whether the method gets one JSON object, or no bytes, and must answer with `send(json:)`.
    package var speaksJSON: Bool {
        guard let translation else { return false }
        return translation.connect != nil && translation.format == .json
    }

    /// Sets the answer of a call that speaks JSON. It leaves with `finish`.
    package func send(json: [UInt8]) {
        if isOpen { translation?.body = json }
    }

    /// Gives the message of a whole body to the method.
    func dispatch(body: UnsafeRawBufferPointer, _ connection: Connection) {
        guard translation?.isCompressed == true, !body.isEmpty else { return handle(body) }
        let inflation: Inflation = connection.inflate(body)
        guard let failure = inflation.failure else {
            return inflation.bytes.withUnsafeBytes { handle($0) }
        }
        let text: String = "the body is damaged, or not compressed as Content-Encoding says"
        refuse(failure.isForSize ? failure : GRPCStatusFailure(.invalidArgument, text))
    }

    /// The refusal of a body that exceeds its limit.
    var oversize: GRPCStatusFailure {
        guard translation?.format == .protobuf else { return JSONScanner.tooLarge(request.limit) }
        return GRPCStatusFailure(
            .resourceExhausted, "the request exceeds the limit of \(request.limit) bytes")
    }

    private func handle(_ body: UnsafeRawBufferPointer) {
        guard body.count <= request.limit else { return refuse(oversize) }
        guard speaksJSON else { return method.handler(self, body) }
        let mark: Int = body.starts(with: "\u{FEFF}".utf8) ? 3 : 0
        let json: UnsafeRawBufferPointer = UnsafeRawBufferPointer(rebasing: body[mark...])
        switch request.singleObject(in: json) {
        // The decoder gets what follows the object too, and refuses it.
        case .success(let object): method.handler(self, object.isEmpty ? object : json)
        case .failure(let failure): refuse(failure)
        }
    }
}
