import LatchMachine
import NIOCore

/// All clients that wait for news of the machine on this node. Each kind has its own index.
struct Watchers {
    var subscribers: Subscribers = Subscribers()
    var observers: Observers = Observers()
    var contenders: Contenders = Contenders()
    var leases: LeaseWatchers = LeaseWatchers()
    var keys: KeyWatches
    let viewBacklog: Backlog
    var absence: Absence = Absence()
    /// Whether the last turn had more news than it could show.
    var isCutShort: Bool = false

    var isEmpty: Bool {
        subscribers.count + observers.count + contenders.count + leases.count + keys.count == 0
    }

    mutating func cancel(_ watcher: WatcherHandle) {
        switch watcher {
        case .subscriber(let key, let sink): subscribers.remove(key, servedBy: sink)
        case .observer(let name, let sink): observers.remove(sink, from: name)
        case .participant(let sink): contenders.remove(sink)
        case .lease(let lease, let sink): leases.remove(sink, from: lease)
        case .keys(let sink): keys.remove(sink)
        }
    }

    /// Notes an outcome of the entry that `machine` has just applied. Frames and the events of keys
    /// go out at once. All other news waits for the end of the turn.
    mutating func note(
        _ outcome: Outcome, of machine: inout LatchMachine, into outbox: inout Outbox
    ) {
        switch outcome {
        case .frame(let key, let frame):
            subscribers.deliver(frame, of: key, into: &outbox)
        case .keysChanged(let events):
            if keys.count > 0 { keys.show(events, into: &outbox) }
        case .changed(let name):
            observers.latchChanged(name)
            contenders.latchChanged(name)
        case .slotChanged(let name, let slot):
            if let key = machine.view(name)?.owner(of: slot) { contenders.noteGrant(to: key) }
        case .groupChanged(let key):
            contenders.noteGrant(to: key)
        case .departed(let key, let departure):
            contenders.noteDeparture(of: key, departure)
        case .sessionEnded(let session):
            contenders.noteDeparture(of: ParticipantKey(session: session), nil)
        case .leaseChanged(let lease):
            leases.leaseChanged(lease)
        case .answer, .earlyAnswer, .streamTaken, .acquisitionBegan:
            break
        }
    }

    /// Notes that a snapshot has replaced the entries after `index`. The streams and the watches of
    /// keys are then behind. Returns memory for another thread to free.
    mutating func restored(after index: UInt64) -> (any Sendable)? {
        subscribers.machineRestored()
        observers.machineRestored()
        contenders.machineRestored()
        leases.machineRestored()
        return keys.leaveAllBehind(from: index + 1)
    }

    /// Ends all watchers, because the node stops.
    mutating func endAll(into outbox: inout Outbox) {
        for sink in subscribers.removeAll() { outbox.abandon(sink, because: .shuttingDown) }
        for sink in observers.removeAll() { outbox.end(sink, because: .shuttingDown) }
        for sink in contenders.removeAll() { outbox.run(on: sink.loop) { sink.end(.shuttingDown) } }
        for sink in leases.removeAll() { outbox.run(on: sink.loop) { sink.end(.shuttingDown) } }
        for watch in keys.all { keys.end(watch, with: .ended(.shuttingDown), into: &outbox) }
    }
}
