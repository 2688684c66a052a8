import LatchMachine
import NIOCore

/// Collects one turn's results for the callers. Delivers them with one `execute` for each event
/// loop.
struct Outbox {
    private enum Delivery: Sendable {
        case complete(any ReplySink, NodeResult)
        case reply(@Sendable () -> Void)
        indirect case frame(any SubscriberSink, Frame)
        indirect case show([any ObserverSink], LatchView?, index: UInt64)
        indirect case place(any PlaceSink, Place, index: UInt64)

        func run() {
            switch self {
            case .complete(let sink, let result): sink.complete(result)
            case .reply(let complete): complete()
            case .frame(let sink, let frame): sink.deliver(frame)
            case .show(let sinks, let view, let index):
                for sink in sinks { sink.show(view, index: index) }
            case .place(let sink, let place, let index): sink.show(place, index: index)
            }
        }
    }

    private struct Bundle {
        let loop: any EventLoop
        var deliveries: [Delivery]
    }

    /// One bundle for each event loop. There are only a few, so a linear search is the fastest.
    private var bundles: [Bundle] = []

    /// The loop that gets the most deliveries, and their number.
    var busiest: (loop: any EventLoop, count: Int)? {
        bundles.map { ($0.loop, $0.deliveries.count) }.max { $0.1 < $1.1 }
    }

    mutating func complete(_ sink: any ReplySink, with result: NodeResult) {
        append(.complete(sink, result), on: sink.loop)
    }

    mutating func complete<Value>(_ reply: Reply<Value>, with value: Value) {
        append(.reply { reply.complete(.success(value)) }, on: reply.loop)
    }

    mutating func fail<Value>(_ reply: Reply<Value>, _ failure: NodeFailure) {
        append(.reply { reply.complete(.failure(failure)) }, on: reply.loop)
    }

    mutating func fail(_ waiter: Waiter, _ failure: NodeFailure) {
        switch waiter {
        case .reply(let sink): complete(sink, with: .failed(failure))
        case .participant(let sink): complete(sink, with: .failed(failure))
        case .subscriber(let sink): complete(sink, with: .failed(failure))
        case .renewals(let batch):
            for sink in batch.sinks.joined() { complete(sink, with: .failed(failure)) }
        case .nobody, .probe: break
        }
    }

    mutating func deliver(_ frame: Frame, to sink: any SubscriberSink) {
        append(.frame(sink, frame), on: sink.loop)
    }

    mutating func abandon(_ sink: any SubscriberSink, because reason: AbandonReason) {
        run(on: sink.loop) { sink.abandon(reason) }
    }

    /// Adds one delivery for all sinks of a loop.
    mutating func show(
        _ view: LatchView?, index: UInt64, to sinks: [any ObserverSink], on loop: any EventLoop
    ) {
        append(.show(sinks, view, index: index), on: loop)
    }

    mutating func end(_ sink: any ObserverSink, because failure: NodeFailure) {
        run(on: sink.loop) { sink.end(failure) }
    }

    mutating func show(_ place: Place, index: UInt64, to sink: any PlaceSink) {
        append(.place(sink, place, index: index), on: sink.loop)
    }

    mutating func run(on loop: any EventLoop, _ delivery: @escaping @Sendable () -> Void) {
        append(.reply(delivery), on: loop)
    }

    private mutating func append(_ delivery: consuming Delivery, on loop: any EventLoop) {
        if let position = bundles.firstIndex(where: { $0.loop === loop }) {
            bundles[position].deliveries.append(delivery)
        } else {
            bundles.append(Bundle(loop: loop, deliveries: [delivery]))
        }
    }

    /// Delivers everything. Each caller gets its part in order.
    mutating func flush() {
        for position in bundles.indices where !bundles[position].deliveries.isEmpty {
            let deliveries = bundles[position].deliveries
            bundles[position].deliveries = []
            bundles[position].loop.execute {
                for delivery in deliveries { delivery.run() }
            }
        }
    }
}
