import LatchClient
import Logging

// Every public symbol that the release 8e0d2f68 added. It adds no case to an older enum. The rules
// of ReleasedAPI.swift hold here too: never change this file to make it compile.

private func hashable(_: (any (Hashable & Sendable).Type)...) {}
private func named<Value: RawRepresentable<String>>(_: Value.Type) {}
private func reads<Root, Value>(_: KeyPath<Root, Value>, _: Value.Type) {}
private func writes<Root, Value>(_: WritableKeyPath<Root, Value>, _: Value.Type) {}

/// Each new argument stands alone, and with all the others.
func callsWithModes(_ cluster: LatchCluster, name: String, number: UInt64, time: Duration)
    async throws
{
    let (count, flag) = (Int.max, true)
    let _: Int = try await cluster.withLatch(name, shared: flag) { (_: Grant) async throws in 1 }
    try await cluster.withLatch(name, priority: count) { _ in }
    try await cluster.withLatch(name, preempt: flag) { _ in }
    try await cluster.withLatch(name, drain: time) { _ in }
    try await cluster.withLatch(
        name, namespace: name, participant: String?.none, ttl: time, wait: Duration?.none,
        slots: count, minimumInterval: time, shared: flag, priority: count, preempt: flag,
        drain: time
    ) { _ in }

    let _: Int = try await cluster.withLatches([name]) { (_: [Grant]) async throws in 1 }
    try await cluster.withLatches(
        [name], namespace: name, participant: String?.none, ttl: time, wait: Duration?.none,
        shared: flag
    ) { _ in }

    let _: LatchHold = try await cluster.hold(name, also: [name])
    _ = try await cluster.hold(name, shared: flag)
    _ = try await cluster.hold(name, priority: count)
    _ = try await cluster.hold(name, preempt: flag)
    _ = try await cluster.hold(name, drain: time)
    _ = try await cluster.hold(
        name, also: [name], namespace: name, participant: String?.none, ttl: time, slots: count,
        minimumInterval: time, shared: flag, priority: count, preempt: flag, drain: time,
        file: name, line: count)

    let _: LatchInfo = try await cluster.handOver(name, fencingToken: number, to: name, drain: time)
    try await cluster.handOver(
        name, namespace: name, slot: count, fencingToken: number, to: name, drain: time)
    let _: LatchInfo = try await cluster.evict(holderOf: name, fencingToken: number, drain: time)
    try await cluster.evict(
        holderOf: name, namespace: name, slot: count, fencingToken: number, drain: time)
}

func valuesWithModes(grant: Grant, latch: LatchInfo) async {
    hashable(Drain.self, Drain.Kind.self, LatchInfo.Mode.self, LatchTerm.DrainEnd.self)
    named(Drain.Kind.self)
    named(LatchTerm.DrainEnd.self)
    let _: Duration = LatchCluster.defaultDrain
    let _: LossReason = .preempted
    let _: Drain? = await grant.draining()
    let _: LatchInfo.Mode = latch.mode(at: Int.max)
}

func casesWithModes(kind: Drain.Kind, end: LatchTerm.DrainEnd) {
    switch kind {
    case .handOver, .eviction, .preemption, .unknown: break
    }
    switch end {
    case .inTime, .forced, .unknown: break
    }
}

func propertiesWithModes() {
    reads(\Drain.kind, Drain.Kind.self)
    reads(\Drain.successor, String?.self)
    reads(\Drain.fencingToken, UInt64.self)
    reads(\Drain.slot, Int.self)
    reads(\Drain.remaining, Duration.self)

    reads(\Grant.group, [Grant].self)
    reads(\Grant.drain, Drain?.self)
    reads(\Grant.isDraining, Bool.self)

    writes(\Latch.Configuration.shared, Bool.self)
    writes(\Latch.Configuration.priority, Int.self)
    writes(\Latch.Configuration.preempt, Bool.self)
    writes(\Latch.Configuration.drain, Duration.self)
    writes(\LatchSettings.logger, Logger?.self)

    reads(\LatchInfo.isShared, Bool.self)
    reads(\LatchInfo.modes, [Int: LatchInfo.Mode].self)
    reads(\LatchInfo.drains, [Drain].self)
    reads(\LatchInfo.priorityPause, Duration.self)
    reads(\LatchInfo.Mode.isShared, Bool.self)
    reads(\LatchInfo.Mode.priority, Int.self)
    reads(\LatchInfo.Mode.preempts, Bool.self)
    reads(\LatchInfo.Mode.groupSize, Int.self)
    reads(\LatchInfo.Mode.hearsDrain, Bool.self)

    reads(\LatchTerm.isShared, Bool.self)
    reads(\LatchTerm.drainEnd, LatchTerm.DrainEnd?.self)
    reads(\LatchTerm.isPreempted, Bool.self)
}
