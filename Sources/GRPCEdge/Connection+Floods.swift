import NIOCore

#if canImport(Glibc)
import Glibc
#endif

// The limits on frames that cost the server more than the client. Real work raises them again, so
// a busy client or a proxy never reaches them.

/// A budget that a connection spends, and that work and time fill again.
struct Allowance {
    private let limit: Int
    private var left: Int

    init(_ limit: Int) {
        self.limit = limit
        left = limit
    }

    mutating func earn(_ count: Int) { left = min(left &+ count, limit) }

    /// Gives back one of `parts` equal parts of the limit.
    mutating func refill(oneOf parts: Int) { earn(limit / parts) }

    /// Returns false if the budget is overdrawn.
    mutating func spend(_ count: Int = 1) -> Bool {
        left &-= count
        return left >= 0
    }
}

/// The allowances of one connection.
struct Allowances {
    var idleFrames: Allowance
    var rapidResets: Allowance
    var faultyStreams: Allowance
    var inflatedBytes: Allowance

    init(_ settings: EdgeSettings) {
        idleFrames = Allowance(settings.maximumIdleFrames)
        rapidResets = Allowance(settings.maximumResets)
        faultyStreams = Allowance(settings.maximumResets)
        inflatedBytes = Allowance(4 * settings.maximumRequestBytes)
    }

    mutating func sweep() {
        idleFrames.refill(oneOf: 20)
        rapidResets.refill(oneOf: 1)
        faultyStreams.refill(oneOf: 30)
        inflatedBytes.refill(oneOf: 4)
    }

    /// Returns the age from which the reset of an unanswered call is not rapid.
    ///
    /// A client that waits so long opens at most 50,000 calls a second. A call that has used half
    /// of its timeout is given up for its deadline, which the client's clock reaches first.
    static func patience(openCalls: Int, timeout: TimeAmount?) -> TimeAmount {
        let usual = max(TimeAmount.milliseconds(20), .microseconds(20 * Int64(openCalls)))
        guard let timeout else { return usual }
        return min(usual, max(.nanoseconds(timeout.nanoseconds / 2), .milliseconds(1)))
    }
}

extension Connection {
    /// Raises the allowance for frames without work. Each request and each part of an answer brings
    /// some: window updates, and the PING frames by which many clients measure bandwidth.
    func earnIdleFrames(bytes: Int = 0) {
        allowances.idleFrames.earn(4 &+ bytes >> 10)
    }

    /// Each call that gets an answer pays for one that does not.
    func earnResets() {
        allowances.rapidResets.earn(1)
        allowances.faultyStreams.earn(1)
    }

    /// Counts a frame that asks for no work. A flood of them costs the server more than the client
    /// (CVE-2019-9512, -9515, -9518), even if the client reads all answers.
    func spendIdleFrame() {
        if !allowances.idleFrames.spend() { endFlood("too many frames without work") }
    }

    /// The client has reset an open stream, which is gRPC's way to cancel a call.
    ///
    /// That is free if the call has had an answer, or has waited for one. A client that resets its
    /// calls at once starts work faster than the limit on streams allows (CVE-2023-44487).
    /// - Parameter call: Nil if the request was refused, and the refusal has not left yet.
    func resetReceived(of call: Call?) {
        if let call {
            let timeout = call.deadline.map { $0 - call.began }
            let patience = Allowances.patience(openCalls: callCount, timeout: timeout)
            if call.isAnswered || loop.now - call.began >= patience { return }
        }
        if !allowances.rapidResets.spend() { endFlood("too many streams were reset at once") }
    }

    /// Counts a stream that the server ends because the client breaks a rule or does not read. A
    /// flood of them has the effect of rapid resets (CVE-2025-8671, MadeYouReset).
    func spendFaultyStream() {
        if !allowances.faultyStreams.spend() { endFlood("too many streams broke the rules") }
    }

    /// Decompresses a message. Only growth beyond that of ordinary data counts against the client:
    /// 4 KiB can stand for 4 MiB.
    func inflate(_ compressed: UnsafeRawBufferPointer) -> Inflation {
        let inflation = Inflation(of: compressed, limit: settings.maximumRequestBytes)
        let excess = max(0, inflation.bytes.count - 32 * compressed.count)
        if !allowances.inflatedBytes.spend(excess) { endFlood("too many decompressed bytes") }
        return inflation
    }

    /// Closes the connection if its client has hung up. NIO would read all the rest at once, and
    /// after a failed write without a `channelReadComplete` in between. So the calls of a flood
    /// that nobody awaits any more would hold renewals up.
    func dropAbandonedBacklog(of channel: any Channel) {
        #if canImport(Glibc)
        guard !isClosing else { return }
        (channel as? any SocketOptionProvider)?.getTCPInfo().whenSuccess { [self] info in
            if Int(info.tcpi_state) != Int(TCP_ESTABLISHED) { close() }
        }
        #endif
    }

    private func endFlood(_ reason: String) {
        guard !isClosing else { return }
        report(reason)
        session?.terminate()
    }
}
