import LatchMachine

/// The Events streams that this node serves, with the last response id of each.
struct Subscribers {
    private struct Subscriber {
        let sink: any SubscriberSink
        var lastResponseID: UInt64
    }

    private var streams: [StreamKey: Subscriber] = [:]

    var count: Int { streams.count }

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

    /// Sends each stream the frames that it missed because of a snapshot. Ends the stream if they
    /// are gone.
    mutating func resume(from machine: LatchMachine, into outbox: inout Outbox) {
        for (key, subscriber) in streams.sorted(by: { $0.key < $1.key }) {
            guard let frames = machine.frames(of: key, after: subscriber.lastResponseID) else {
                abandon(key, isTaken: false, at: machine.lastApplied, into: &outbox)
                continue
            }
            for frame in frames { deliver(frame, of: key, into: &outbox) }
        }
    }

    mutating func removeAll() -> [any SubscriberSink] {
        let all = streams.keys.sorted().compactMap { streams[$0]?.sink }
        streams = [:]
        return all
    }
}
