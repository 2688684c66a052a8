import NIOCore

/// The version of HTTP on one connection, as its calls and its timer see it.
protocol HTTPSession: AnyObject {
    /// Appends the next bytes to send, and returns their number: 0 if there are none, and nil if
    /// the session is broken.
    func writeNext(to output: inout ByteBuffer) -> Int?
    /// Whether neither side has anything more to send, so that the connection can close.
    var isDone: Bool { get }

    /// Takes a strong reference to the call of a new request. Returns false if its stream is gone.
    func adopt(_ call: Call) -> Bool
    /// Gives that reference up, because the connection is lost.
    func release(_ call: Call) -> Call
    /// Answers `Expect: 100-continue`.
    func invite(_ call: Call)
    /// Starts an answer, whose bytes come from `Call.fill`.
    func submitAnswer(_ call: Call)
    /// Asks `Call.fill` for bytes again, after it had none.
    func resume(_ call: Call)
    /// Lets the client send `count` more bytes.
    func credit(_ call: Call, _ count: Int)
    func reset(_ streamID: Int32, because reason: ResetReason)

    func ping()
    /// Asks the client to begin no more calls: the first half of a drain.
    func submitShutdownNotice()
    /// Takes no more calls: the second half of a drain.
    func submitFinalGoAway()
    /// Ends the session because the client has exceeded a limit.
    func terminate()
}
