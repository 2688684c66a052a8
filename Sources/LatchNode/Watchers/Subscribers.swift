import DequeModule
import LatchMachine

/// The Events streams that this node serves, with the last response id of each.
struct Subscribers {
    private struct Subscriber {
        let sink: any SubscriberSink
        var lastResponseID: UInt64
    }

    private var streams: [StreamKey: Subscriber] = [:]

    /// The streams that lack the frames of a snapshot.
    private var behind: Deque<StreamKey> = []

    var count: Int { streams.count }
    /// Whether ``resume(from:limit:into:)`` has work. No entry may be applied until it is done.
    var isResuming: Bool { !behind.isEmpty }

    func serves(_ key: StreamKey) -> Bool { streams[key] != nil }

    /// Sends all later frames of the stream to `sink`, instead of its previous subscriber.
    mutating func add(
        _ key: StreamKey, _ sink: any SubscriberSink, after last: UInt64, into outbox: inout Outbox
    ) {
        let previous = streams.updateValue(
            Subscriber(sink: sink, lastResponseID: last), forKey: key)
        if let previous { outbox.abandon(previous.sink, because: .takenOver) }
    }

    /// Delivers the stream's next frame. A CLOSE frame removes the subscriber.
    mutating func deliver(_ frame: Frame, of key: StreamKey, into outbox: inout Outbox) {
        guard let subscriber = streams[key] else { return }
        switch frame.content {
        case .close: streams.removeValue(forKey: key)
        case .open, .changed: streams[key]?.lastResponseID = frame.responseID
        }
        outbox.deliver(frame, to: subscriber.sink)
    }

    /// Ends a stream that another connection has taken, or else one that has lost frames.
    mutating func abandon(
        _ key: StreamKey, isTaken: Bool, at index: UInt64, into outbox: inout Outbox
    ) {
        guard let subscriber = streams.removeValue(forKey: key) else { return }
        outbox.abandon(
            subscriber.sink,
            because: isTaken ? .takenOver : .lagged(after: subscriber.lastResponseID, index: index))
    }

    /// Removes the stream if `sink` still serves it.
    mutating func remove(_ key: StreamKey, servedBy sink: any SubscriberSink) {
        if streams[key]?.sink === sink { streams.removeValue(forKey: key) }
    }

    mutating func machineRestored() { behind = Deque(streams.keys.sorted()) }

    /// Sends streams the frames that they missed because of a snapshot, about `limit` in all. Ends
    /// a stream if they are gone.
    mutating func resume(from machine: LatchMachine, limit: Int, into outbox: inout Outbox) {
        var left: Int = limit
        while left > 0, let key = behind.popFirst() {
            guard let subscriber = streams[key] else { continue }
            left -= 1
            guard let frames = machine.frames(of: key, after: subscriber.lastResponseID) else {
                abandon(key, isTaken: false, at: machine.lastApplied, into: &outbox)
                continue
            }
            left -= frames.count
            for frame in frames { deliver(frame, of: key, into: &outbox) }
        }
    }

    mutating func removeAll() -> [any SubscriberSink] {
        let all = streams.keys.sorted().compactMap { streams[$0]?.sink }
        streams = [:]
        return all
    }
}
