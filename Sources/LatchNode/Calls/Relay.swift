import LatchMachine
import NIOCore

/// Takes the result of a call in the place of another sink, and has all properties of that sink.
class Relay: ReplySink, @unchecked Sendable {
    private let sink: any ReplySink
    private let receive: @Sendable (NodeResult) -> Void
    let longestDelayMilliseconds: UInt64

    /// - Parameter receive: Must complete `sink`, or submit another request with it.
    init(
        for sink: any ReplySink, longestDelayMilliseconds: UInt64 = .max,
        _ receive: @escaping @Sendable (NodeResult) -> Void
    ) {
        self.sink = sink
        self.receive = receive
        self.longestDelayMilliseconds = min(longestDelayMilliseconds, sink.longestDelayMilliseconds)
    }

    var loop: any EventLoop { sink.loop }
    var canAskElsewhere: Bool { sink.canAskElsewhere }
    var shownLatch: PrimitiveName? { sink.shownLatch }
    var lateSink: (any ReplySink)? { sink.lateSink }
    var isSteady: Bool { sink.isSteady }
    var renewsElsewhere: Bool { sink.renewsElsewhere }
    var claims: [GrantClaim] { sink.claims }

    func complete(_ result: NodeResult) { receive(result) }
}

/// The same for a participant.
final class PlaceRelay: Relay, PlaceSink, @unchecked Sendable {
    let follower: any PlaceSink

    init(of sink: any PlaceSink, _ receive: @escaping @Sendable (NodeResult) -> Void) {
        follower = sink
        super.init(for: sink, receive)
    }

    var interest: Interest { follower.interest }
    var isPoll: Bool { follower.isPoll }

    func show(_ place: Place, index: UInt64) { follower.show(place, index: index) }
    func end(_ failure: NodeFailure) { follower.end(failure) }
}
