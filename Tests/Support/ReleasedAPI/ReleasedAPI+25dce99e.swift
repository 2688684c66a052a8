import LatchClient

// Every public symbol that the release 25dce99e added. It adds no case to a public enum. The rules
// of ReleasedAPI.swift hold here too: never change this file to make it compile.

private func hashable(_: (any (Hashable & Sendable).Type)...) {}
private func reads<Root, Value>(_: KeyPath<Root, Value>, _: Value.Type) {}
private func writes<Root, Value>(_: WritableKeyPath<Root, Value>, _: Value.Type) {}

/// Each new argument stands alone, and with all the others.
func callsWithSlots(_ cluster: LatchCluster, name: String, number: UInt64, time: Duration)
    async throws
{
    let slot = Int.max
    let _: Int = try await cluster.withLatch(name, slots: slot) { (_: Grant) async throws in 1 }
    try await cluster.withLatch(name, minimumInterval: time) { _ in }
    try await cluster.withLatch(
        name, namespace: name, participant: String?.none, ttl: time, wait: Duration?.none,
        slots: slot, minimumInterval: time
    ) { _ in }

    let _: LatchHold = try await cluster.hold(name, slots: slot)
    _ = try await cluster.hold(name, minimumInterval: time)
    _ = try await cluster.hold(
        name, namespace: name, participant: String?.none, ttl: time, slots: slot,
        minimumInterval: time)

    let _: LatchInfo = try await cluster.handOver(name, slot: slot, fencingToken: number, to: name)
    try await cluster.handOver(name, namespace: name, slot: slot, fencingToken: number, to: name)
    let _: TokenCheck = try await cluster.checkToken(number, of: name, slot: slot)
    _ = try await cluster.checkToken(number, of: name, namespace: name, slot: slot)
}

func valuesWithSlots(number: UInt64) {
    hashable(LatchError.Reason.self, LatchInfo.Holder.self)
    let _: any CustomStringConvertible.Type = LatchError.Reason.self
    let _: [LatchError.Reason] = [.skipped, .slotsMismatch, .upgradeNeeded, .limit]
    let grant = Grant(fencingToken: number, term: number, slot: Int.max, deadline: .now)
    let _: Void = grant.report(exitStatus: UInt8.max)
}

func propertiesWithSlots() {
    reads(\Grant.slot, Int.self)

    writes(\Latch.Configuration.slots, Int.self)
    writes(\Latch.Configuration.minimumInterval, Duration.self)

    reads(\LatchError.reason, LatchError.Reason?.self)
    reads(\LatchError.sinceLastTerm, Duration?.self)
    reads(\LatchError.Reason.description, String.self)

    reads(\LatchHold.isSkipped, Bool.self)

    reads(\LatchInfo.slots, Int.self)
    reads(\LatchInfo.holders, [LatchInfo.Holder].self)
    reads(\LatchInfo.Holder.slot, Int.self)
    reads(\LatchInfo.Holder.name, String.self)
    reads(\LatchInfo.Holder.sessionID, UInt64?.self)
    reads(\LatchInfo.Holder.fencingToken, UInt64.self)
    reads(\LatchInfo.Holder.term, UInt64.self)
    reads(\LatchInfo.Holder.value, String.self)

    reads(\LatchTerm.slot, Int.self)
    reads(\LatchTerm.exitStatus, UInt8?.self)

    writes(\NodeStatus.problems, [String: String].self)
    writes(\NodeStatus.durableIndex, UInt64?.self)
    writes(\NodeStatus.size, Int?.self)
    writes(\NodeStatus.replaced, [MemberStatus].self)
    writes(\CertificateStatus.warnings, [String].self)
}
