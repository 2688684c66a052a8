import NIOHTTP1

// In HTTP/2, a reset follows an answer that is complete before its request (RFC 9113 §8.1). curl
// then loses the answer. So such an answer waits a little, and the body is discarded meanwhile.

extension Call {
    private static let sweepsForBody: Int = 5

    /// Returns whether the answer waits for `submitDelayedAnswer`. It does so only once.
    func delayAnswer() -> Bool {
        guard !isOpen, request.isAwaited, let connection, let translation,
            translation.delayedSinceSweep == nil, !translation.isUrgent
        else { return false }
        translation.delayedSinceSweep = connection.liveness.sweeps
        if translation.takeInvitation() { connection.session?.invite(self) }
        return true
    }

    /// Submits a waiting answer if the request is complete, or has had its time.
    func submitDelayedAnswer() {
        guard let translation, let since = translation.delayedSinceSweep, let connection,
            !request.isAwaited || connection.liveness.sweeps - since > Self.sweepsForBody
        else { return }
        connection.session?.submitAnswer(self)
        translation.delayedSinceSweep = nil
        connection.setNeedsFlush()
    }
}

extension Translation {
    /// Whether the time is over, or the client of a stream, whose request need not end, must go on.
    fileprivate var isUrgent: Bool {
        status == .gatewayTimeout || format == .envelopes
            || isStream && status == .serviceUnavailable
                && !request.headers.contains(name: "content-length")
    }
}
