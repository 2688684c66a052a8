import LatchTesting

// Every public symbol that the release 8c1ef503 added. It adds no case to an older enum. The rules
// of ReleasedAPI.swift hold here too: never change this file to make it compile.

private func sendable(_: (any Sendable.Type)...) {}
private func hashable(_: (any (Hashable & Sendable).Type)...) {}
private func printable(_: (any CustomStringConvertible.Type)...) {}
private func reads<Root, Value>(_: KeyPath<Root, Value>, _: Value.Type) {}
private func writes<Root, Value>(_: WritableKeyPath<Root, Value>, _: Value.Type) {}

func callsWithOptions(name: String, time: Duration, count: Int, flag: Bool) async throws {
    _ = try LatchCluster()
    let cluster = try LatchCluster(settings: LatchSettings())
    _ = LatchOptions()
    let options = LatchOptions(
        namespace: name, participant: String?.none, ttl: time, slots: count, minimumInterval: time,
        shared: flag, priority: count, preempt: flag, drain: time, preemptible: flag)
    _ = Latch.Configuration(options: options)

    let _: Int = try await cluster.withLatch(name, options: options) { (_: Grant) in 1 }
    try await cluster.withLatch(name, options: options, wait: Duration?.none) { _ in }
    let _: Int = try await cluster.withLatch(name, preemptible: flag) { (_: Grant) in 1 }
    try await cluster.withLatch(
        name, namespace: name, participant: String?.none, ttl: time, wait: Duration?.none,
        slots: count, minimumInterval: time, shared: flag, priority: count, preempt: flag,
        drain: time, preemptible: flag
    ) { _ async throws in }

    let _: Int = try await cluster.withLatches([name], options: options) { (_: [Grant]) in 1 }
    try await cluster.withLatches([name], options: options, wait: Duration?.none) { _ in }
    let _: Int = try await cluster.withLatches([name], preemptible: flag) { (_: [Grant]) in 1 }
    try await cluster.withLatches(
        [name], namespace: name, participant: String?.none, ttl: time, wait: Duration?.none,
        shared: flag, preemptible: flag
    ) { _ async throws in }

    let _: LatchHold = try await cluster.hold(name, options: options)
    _ = try await cluster.hold(name, also: [name], options: options, file: name, line: count)
    let _: LatchHold = try await cluster.hold(name, preemptible: flag)
    _ = try await cluster.hold(
        name, also: [name], namespace: name, participant: String?.none, ttl: time, slots: count,
        minimumInterval: time, shared: flag, priority: count, preempt: flag, drain: time,
        preemptible: flag, file: name, line: count)
}

func callsOfTests(name: String, maybe: String?, time: Duration) async throws {
    let _: Int = try await LatchTestServer.run { (_: LatchTestServer) async throws in 1 }
    try await LatchTestServer.run(program: maybe, timeout: time, isolation: nil) { _ in }
    _ = try await LatchTestServer()
    let server = try await LatchTestServer(program: maybe, timeout: time)
    let _: LatchCluster = try server.client()
    _ = try server.client(settings: LatchSettings())
    let _: LatchInfo.Holder = try await server.holder(name)
    _ = try await server.holder(name, namespace: name, participant: maybe)
    try await server.evict(name)
    try await server.evict(name, namespace: name, participant: maybe)
    try await server.drain(name)
    try await server.drain(name, within: time, namespace: name, participant: maybe)
    try await server.expire(name)
    try await server.expire(name, namespace: name, participant: maybe)
    server.stop()
    server.resume()
    await server.close()
}

func valuesWithPauses() {
    sendable(LatchOptions.self, LatchTestServer.self)
    hashable(LatchPause.self, LatchTerm.DrainRecord.self)
    printable(LatchPause.self, LatchTestServer.Failure.self)
    let _: any Error.Type = LatchTestServer.Failure.self
    let _: LatchError.Reason = .paused

    writes(\Latch.Configuration.preemptible, Bool.self)
    writes(\LatchOptions.namespace, String.self)
    writes(\LatchOptions.participant, String?.self)
    writes(\LatchOptions.ttl, Duration.self)
    writes(\LatchOptions.slots, Int.self)
    writes(\LatchOptions.minimumInterval, Duration.self)
    writes(\LatchOptions.shared, Bool.self)
    writes(\LatchOptions.priority, Int.self)
    writes(\LatchOptions.preempt, Bool.self)
    writes(\LatchOptions.drain, Duration.self)
    writes(\LatchOptions.preemptible, Bool.self)
    reads(\LatchHold.pause, LatchPause?.self)
    reads(\LatchInfo.pause, LatchPause?.self)
    reads(\LatchPause.by, String.self)
    reads(\LatchPause.reason, String.self)
    reads(\LatchPause.since, Duration.self)
    reads(\LatchPause.until, Duration?.self)
    reads(\LatchTerm.drains, [LatchTerm.DrainRecord].self)
    reads(\LatchTerm.isIncomplete, Bool.self)
    reads(\LatchTerm.isAbandoned, Bool.self)
    reads(\LatchTerm.DrainRecord.kind, Drain.Kind.self)
    reads(\LatchTerm.DrainRecord.participant, String?.self)
    reads(\LatchTerm.DrainRecord.by, String?.self)
    reads(\LatchTerm.DrainRecord.logTime, Duration.self)
    reads(\LatchTerm.DrainRecord.wallTime, Duration?.self)
    reads(\LatchTerm.DrainRecord.isCalledOff, Bool.self)
    reads(\LatchTerm.DrainRecord.isInPause, Bool.self)
    reads(\LatchTestServer.endpoint, String.self)
    reads(\LatchTestServer.page, String.self)
    reads(\LatchInfo.Mode.keepsGrant, Bool.self)
    reads(\LatchInfo.Mode.isIncomplete, Bool.self)
    reads(\LatchInfo.Mode.waitsFor, (namespace: String, name: String)?.self)
}
