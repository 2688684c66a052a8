import AtomixAPI
import ClusterHarness
import ClusterSharing
import GRPCCore
import LatchAPI
import LatchClient
import LocalMachine
import SwiftProtobuf
import Testing

@Suite("latchd.v1: leases, Acquire and Release", .waiting)
struct LeaseContractTests {
    @Test("GrantLease gives a new id each time, and moves the TTL into its limits")
    func grant() async throws {
        try await onEveryNode("lease-grant") { connection, _ in
            var last: UInt64 = 0
            let day: UInt64 = 86_400_000
            for (asked, ttl) in [(0, 30_000), (1, 10), (5_000, 5_000), (UInt64.max, day)] {
                let granted = try await connection.latchV1.grantLease(.with { $0.ttlMs = asked })
                #expect(granted.leaseID > last)
                #expect((ttl * 9 / 10..<ttl).contains(granted.validForMs), "\(asked)")
                last = granted.leaseID
            }
            try await LeaseCaller(connection, "", id: last).revoke()
        }
    }

    @Test("one beat renews sessions and leases, and answers for each in its order")
    func beat() async throws {
        try await onEveryNode("lease-beat") { connection, name in
            let live = try await LeaseCaller(connection, name)
            let over = try await LeaseCaller(connection, name)
            let session = try await LatchV1Caller(connection, name).open()
            try await over.revoke()
            let held = try await live.acquire(1, "one")
            // A session's id is no lease.
            let wrong = LeaseCaller(connection, name, id: session.id)
            let request = Latchd_V1_KeepAliveRequest.with {
                $0.sequence = 7
                $0.sessions = [session]
                $0.leases = [over.renewal(), live.renewal(), wrong.renewal()]
            }
            let answer = try await live.beat(request)
            #expect(answer.sequence == 7 && answer.sessions.map(\.state) == [.alive])
            #expect(answer.leases.map(\.leaseID) == [over.id, live.id, session.id])
            try #require(answer.leases.map(\.state) == [.lost, .alive, .lost])
            let state = answer.leases[1]
            #expect((599_000..<600_000).contains(state.validForMs) && state.index > held.index)
            #expect(state.lossCount == 0 && state.losses.isEmpty && !state.reset)
            let refused = try await failure { try await wrong.acquire(1, "two") }
            #expect(refused.reason == "unknown-session")
        }
    }

    @Test("Acquire holds or queues; after Release the next one holds, with its value")
    func queue() async throws {
        try await onEveryNode("lease-queue") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            let held = try await lease.follow(lease.request(1, "one", value: "a:1")) { stream in
                try await #expect(stream.waitForEnd() == nil, "a held latch needs no stream")
                return try #require(stream.messages.count == 1 ? stream.messages.first : nil)
            }
            #expect(held.state == .holding && held.term > 0 && !held.heartbeat)
            #expect(held.fencingToken == held.index && held.sessionID == held.index)
            // Two numbers of one lease exclude each other, and numbers may be left out.
            try await lease.follow(lease.request(9, "two", value: "b:2")) { stream in
                let place = stream.messages[0]
                #expect(place.state == .queued && place.position == 1 && place.holder == "one")
                #expect(place.fencingToken == 0 && place.index > held.index)
                let state = try await lease.state()
                #expect(state.participants == ["one", "two"] && state.value == "a:1")
                #expect(state.sessionIds == [held.sessionID, place.sessionID])
                let index = try await lease.release(1)
                let next = try await stream.wait("a grant") { $0.state == .holding }
                #expect(next.fencingToken == index && next.term == held.term + 1)
                #expect(next.sessionID == place.sessionID)
                try await #expect(stream.waitForEnd() == nil)
                try await #expect(lease.state().value == "b:2")
                let terms = try await lease.terms()
                #expect(terms.map(\.holder) == ["one", "two"])
                #expect(terms.map(\.sessionID) == state.sessionIds)
                #expect(terms.map(\.fencingToken) == [held.fencingToken, next.fencingToken])
                #expect(terms.map(\.ended.cause) == [.closed, .unspecified])
            }
        }
    }

    @Test("a try and a timeout end as BUSY, leave nothing behind, and use up their number")
    func busy() async throws {
        try await onEveryNode("lease-busy") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            try await #expect(lease.acquire(1, "one", wait: 0).state == .holding)
            let tried = try await lease.acquire(2, "try", wait: 0)
            #expect(tried.state == .busy && tried.holder == "one" && tried.sessionID == 0)
            let began = ContinuousClock.now
            try await lease.follow(lease.request(3, "late", wait: 300)) { stream in
                try await #expect(stream.waitForEnd() == nil)
                #expect(stream.messages.filter { !$0.heartbeat }.map(\.state) == [.queued, .busy])
                #expect(ContinuousClock.now - began >= .milliseconds(299))
            }
            // The limit is in the cluster's state, so it needs no stream.
            try await #expect(lease.acquire(4, "gone", wait: 300).state == .queued)
            try await until("the end of the wait") {
                try await lease.state().participants == ["one"]
            }
            try await lease.release(1)
            for (number, participant) in zip(2..., ["try", "late", "gone"]) {
                let again = try await lease.acquire(UInt64(number), participant)
                #expect(again.state == .out && again.cause == .unspecified, "\(participant)")
            }
            try await #expect(lease.terms().map(\.holder) == ["one"])
        }
    }

    @Test("a repetition on any node reports the present place; a late copy has no effect")
    func repetition() async throws {
        let cluster = try await SharedCluster.get()
        try await onEveryNode("lease-repeat") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            let held = try await lease.acquire(2, "one")
            let queued = try await lease.acquire(1, "two")
            try await lease.release(3)
            try await NodeConnection.withEach(of: cluster.endpoints) { nodes in
                let copies = nodes.map { LeaseCaller($0, name, id: lease.id) }
                for copy in copies {
                    try await #expect(copy.acquire(2, "one").fencingToken == held.fencingToken)
                    let again = try await copy.acquire(1, "two")
                    #expect(again.sessionID == queued.sessionID && again.position == 1)
                    // Its release came first.
                    try await #expect(copy.acquire(3, "three").state == .out)
                }
                for copy in copies {
                    try await copy.release(2)
                    try await #expect(copy.acquire(2, "one").state == .out)
                    try await #expect(copy.acquire(1, "two").term == held.term + 1)
                }
            }
            let other = try await failure { try await lease.acquire(1, "other") }
            let elsewhere = try await failure { try await lease.on(name + "-2").acquire(1, "two") }
            #expect(other.reason == "invalid" && elsewhere.reason == "invalid")
            try await #expect(lease.state().participants == ["two"])
        }
    }

    @Test("only report_position brings new positions; a Release ends the wait as OUT")
    func positions() async throws {
        try await onEveryNode("lease-position") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            for number in 1...3 as ClosedRange<UInt64> { try await lease.acquire(number, "ahead") }
            var curious = lease.request(5, "curious")
            curious.reportPosition = true
            try await lease.follow(lease.request(4, "quiet")) { quiet in
                try await lease.follow(curious) { stream in
                    #expect(stream.messages[0].position == 4)
                    try await lease.release(2)
                    try await stream.wait("a new position") { $0.position == 3 && !$0.heartbeat }
                }
                try await lease.release(4)
                try await #expect(quiet.waitForEnd() == nil)
                let news = quiet.messages.filter { !$0.heartbeat }
                #expect(news.map(\.state) == [.queued, .out] && news.last?.cause == .closed)
            }
        }
    }

    @Test("a waiter gets a sign of life while nothing changes")
    func heartbeat() async throws {
        let cluster = try await SharedCluster.get()
        try await NodeConnection.with(endpoint: cluster.endpoint(of: 2)) { connection in
            let lease = try await LeaseCaller(connection, "lease-heartbeat")
            try await lease.acquire(1, "one")
            try await lease.follow(lease.request(2, "two")) { stream in
                let beat = try await stream.wait("a heartbeat", for: \.heartbeat)
                #expect(beat.state == .queued && beat.position == 1)
            }
        }
    }

    @Test("the end of a lease frees all its latches in one entry", arguments: [true, false])
    func end(isRevoked: Bool) async throws {
        try await onEveryNode("lease-end-\(isRevoked)", ttl: isRevoked ? 120_000 : 4_000) {
            connection, name, ttl in
            let heir = try await LeaseCaller(connection, name)
            try await heir.on(name + "-3").acquire(3, "holder")
            let lease = try await LeaseCaller(connection, name, ttl: ttl)
            let names = [name + "-1", name + "-2"]
            try await beforeExpiry {
                for (number, name) in zip(UInt64(1)..., names) {
                    // The lease's own second waiter gets no term.
                    try await lease.on(name).acquire(number, "old")
                    try await lease.on(name).acquire(number + 10, "older")
                    try await heir.on(name).acquire(number, "heir")
                    try inTime(await lease.renew().state == .alive, "the lease has ended")
                }
                try await lease.follow(lease.on(name + "-3").request(3, "waiter")) { waiter in
                    try await lease.watch { watch in
                        if isRevoked { try await lease.revoke() }
                        try await #expect(watch.waitForEnd() == nil)
                        #expect(watch.messages.last?.state == .lost)
                    }
                    let error = try await waiter.waitForEnd()
                    #expect(
                        error?.code == .failedPrecondition && error?.reason == "unknown-session")
                }
            }
            var tokens: Set<UInt64> = []
            for name in names {
                let terms = try await heir.on(name).terms()
                #expect(terms.map(\.holder) == ["old", "heir"])
                #expect(terms.first?.ended.cause == (isRevoked ? .closed : .expired))
                tokens.insert(terms.last?.fencingToken ?? 0)
            }
            #expect(tokens.count == 1)
            try await #expect(lease.renew().state == .lost)
            try await #expect(
                failure { try await lease.acquire(7, "x") }.reason == "unknown-session")
            // These two succeed although the lease is over.
            try await lease.release(1)
            try await lease.revoke()
        }
    }

    @Test("a renewal and WatchLease report each loss; the lease keeps its other latches")
    func losses() async throws {
        try await onEveryNode("lease-loss") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            let (evicted, handed) = (lease.on(name + "-1"), lease.on(name + "-2"))
            let deleted = lease.on(name + "-3")
            var held: [Latchd_V1_AcquireResponse] = []
            for (number, caller) in zip(UInt64(1)..., [evicted, handed, deleted, lease]) {
                held.append(try await caller.acquire(number, "one"))
            }
            try await handed.acquire(5, "two")
            let watched = try await lease.watch { watch in
                #expect(watch.messages[0].state == .alive && watch.messages[0].lossCount == 0)
                try await evicted.evict("one", session: held[0].sessionID)
                try await watch.wait("the eviction") { $0.lossCount == 1 }
                try await handed.handOver(to: "two", token: held[1].fencingToken, asOperator: true)
                for (evenIfHeld, result) in [(false, Latchd_V1_Deletion.spared), (true, .deleted)] {
                    let request = Latchd_V1_DeleteRequest.with {
                        $0.latches = [deleted.latch]
                        $0.evenIfHeld = evenIfHeld
                    }
                    try await #expect(lease.stub.delete(request).deletions == [result])
                }
                try await watch.wait("all losses") { $0.lossCount == 3 }
                #expect(watch.messages.allSatisfy { $0.validForMs == 0 && !$0.reset })
                return watch.messages.flatMap(\.losses)
            }
            #expect(watched.map(\.requestID) == [1, 2, 3])
            #expect(watched.map(\.cause) == [.evicted, .handedOver, .deleted])
            #expect(watched.map(\.fencingToken) == held.prefix(3).map(\.fencingToken))
            try await #expect(evicted.terms().map(\.ended.index) == watched.prefix(1).map(\.index))
            for known in 0...4 {
                let state = try await lease.renew(knownLosses: UInt64(known))
                #expect(state.state == .alive && state.lossCount == 3 && !state.reset)
                #expect(state.losses == Array(watched.dropFirst(known)))
            }
            try await lease.watch(knownLosses: 2) { #expect($0.messages[0].losses == [watched[2]]) }
            try await #expect(evicted.acquire(1, "one").state == .out)
            try await #expect(handed.acquire(2, "one").state == .queued)
            try await #expect(deleted.acquire(3, "one").state == .out)
            try await #expect(lease.acquire(4, "one").fencingToken == held[3].fencingToken)
        }
    }

    @Test("a renewal says `reset` if the client has missed more than 256 losses")
    func reset() async throws {
        let cluster = try await SharedCluster.get()
        try await NodeConnection.with(endpoint: cluster.endpoint(of: 3)) { connection in
            let lease = try await LeaseCaller(connection, "lease-reset")
            for first in stride(from: UInt64(1), to: 260, by: 20) {
                let callers = (first..<first + 20).map { ($0, lease.on("lease-reset-\($0)")) }
                try await withThrowingDiscardingTaskGroup { group in
                    for (number, caller) in callers {
                        group.addTask { try await caller.acquire(number, "one") }
                    }
                }
                _ = try await lease.stub.delete(
                    .with {
                        $0.latches = callers.map(\.1.latch)
                        $0.evenIfHeld = true
                    })
            }
            let late = try await lease.renew(knownLosses: 3)
            #expect(late.reset && late.lossCount == 260 && late.losses.count == 256)
            let justInTime = try await lease.renew(knownLosses: 4)
            #expect(!justInTime.reset && justInTime.losses == late.losses)
        }
    }

    @Test("an evicted or deleted waiter is told why it is out, and its lease has no loss")
    func waiterIsRemoved() async throws {
        try await onEveryNode("lease-out") { connection, name in
            try await LeaseCaller(connection, name).acquire(1, "holder")
            let lease = try await LeaseCaller(connection, name)
            try await lease.follow(lease.request(1, "twin")) { first in
                try await lease.follow(lease.request(2, "twin")) { second in
                    try await lease.evict("twin", session: second.messages[0].sessionID)
                    try await #expect(second.wait("its end") { $0.state == .out }.cause == .evicted)
                }
                _ = try await lease.stub.delete(
                    .with {
                        $0.latches = [lease.latch]
                        $0.evenIfHeld = true
                    })
                try await #expect(first.wait("its end") { $0.state == .out }.cause == .deleted)
                try await #expect(first.waitForEnd() == nil)
            }
            let state = try await lease.renew()
            #expect(state.state == .alive && state.lossCount == 0)
        }
    }

    @Test("only the holder's lease publishes and hands over; its own hand-over is no loss")
    func holder() async throws {
        try await onEveryNode("lease-holder") { connection, name in
            let one = try await LeaseCaller(connection, name)
            let two = try await LeaseCaller(connection, name)
            let token = try await one.acquire(1, "one").fencingToken
            try await two.acquire(1, "two", value: "b:2")
            try await one.publish("a:1", token: token)
            for error in [
                try await failure { try await two.publish("x", token: token) },
                try await failure { try await one.publish("x", token: token + 1) },
                try await failure { try await two.handOver(to: "two", token: token) },
            ] {
                #expect(error.code == .failedPrecondition && error.reason == "token-moved")
            }
            let nobody = try await failure { try await one.handOver(to: "nobody", token: token) }
            #expect(nobody.code == .notFound && nobody.reason == "no-such-participant")
            try await #expect(one.state().value == "a:1")
            let handed = try await one.handOver(to: "two", token: token)
            #expect(handed.participants == ["two", "one"] && handed.value == "b:2")
            try await #expect(one.renew().lossCount == 0)
            try await one.follow(one.request(1, "one")) { stream in
                try await two.revoke()
                let back = try await stream.wait("a second grant") { $0.state == .holding }
                #expect(back.fencingToken > handed.fencingToken)
            }
            let over = try await failure { try await two.publish("x", token: handed.fencingToken) }
            #expect(over.reason == "unknown-session")
            let terms = try await one.terms()
            #expect(terms.map(\.ended.cause) == [.handedOver, .closed, .unspecified])
            #expect(terms.allSatisfy { $0.overlapBoundMs == 0 })
        }
    }

    @Test("Atomix, Join and Acquire stand in one queue, and an Events stream shows them all")
    func oneQueue() async throws {
        try await onEveryNode("lease-mixed") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            let (v1, atomix) = (
                LatchV1Caller(connection, name),
                LatchCaller(connection, name: name, namespace: "v1")
            )
            let session = try await v1.open()
            try await atomix.create()
            try await atomix.events { frames in
                try await frames.wait(for: 1)
                try await lease.acquire(1, "first")
                try await #expect(atomix.latch("atomix").latch.leader == "first")
                let joined = try await v1.joinOnce(session, "join", requestID: 1)
                #expect(joined.position == 2 && joined.holder == "first")
                try await lease.follow(lease.request(2, "last")) { stream in
                    #expect(stream.messages[0].position == 3)
                    try await lease.release(1)
                    try await lease.evict("atomix")
                    _ = try await v1.stub.closeSession(.with { $0.session = session })
                    try await stream.wait("a grant") { $0.state == .holding }
                }
                let queues = try await frames.wait(for: 8).dropFirst().map(\.latch.participants)
                let all = ["first", "atomix", "join", "last"]
                let grown = (1...4).map { Array(all.prefix($0)) }
                #expect(queues == grown + (1...3).map { Array(all.dropFirst($0)) })
                let terms = try await lease.terms()
                #expect(terms.map(\.holder) == all)
                #expect(
                    zip(terms, terms.dropFirst()).allSatisfy { $0.fencingToken < $1.fencingToken })
            }
        }
    }

    @Test("bad input gets INVALID_ARGUMENT with the name of its field, and has no effect")
    func badInput() async throws {
        try await onEveryNode("lease-bad") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            let none = LeaseCaller(connection, name, id: 0)
            let session = try await LatchV1Caller(connection, name).open()
            let long = String(repeating: "é", count: 513)
            func refused(_ field: String, _ call: () async throws -> Void) async throws {
                let error = try await failure(call)
                #expect(error.code == .invalidArgument && error.reason == "invalid", "\(field)")
                #expect(error.message.contains(field), "\(error.message)")
            }
            let changes: [(String, (inout Latchd_V1_AcquireRequest) -> Void)] = [
                ("lease_id", { $0.leaseID = 0 }), ("request_id", { $0.requestID = 0 }),
                ("latch", { $0.clearLatch() }), ("latch.name", { $0.latch.name = "" }),
                ("latch.name", { $0.latch.name = long }),
                ("latch.namespace", { $0.latch.namespace = long }),
                ("participant", { $0.participant = "" }),
                ("participant", { $0.participant = long }), ("value", { $0.value = long }),
                ("slots", { $0.slots = 1_001 }), ("min_interval_ms", { $0.minIntervalMs = .max }),
            ]
            for (field, change) in changes {
                var request = lease.request(1, "one")
                change(&request)
                try await refused(field) { _ = try await lease.first(request) }
            }
            try await refused("lease_id") { try await none.revoke() }
            try await refused("lease_id") { try await none.release(1) }
            try await refused("request_id") { try await lease.release(0) }
            try await refused("lease_id") {
                try await lease.stub.watchLease(.init()) { for try await _ in $0.messages {} }
            }
            try await refused("lease_id") {
                _ = try await lease.beat(.with { $0.leases = [none.renewal()] })
            }
            try await refused("at most 1000") {
                _ = try await lease.beat(
                    .with {
                        $0.sessions = [session]
                        $0.leases = Array(repeating: lease.renewal(), count: 1_000)
                    })
            }
            try await refused("fencing_token") { try await lease.publish("x", token: 0) }
            try await refused("value") { try await lease.publish(long, token: 1) }
            try await refused("to") { try await lease.handOver(to: "", token: 1) }
            let publishes: [(String, (inout Latchd_V1_PublishRequest) -> Void)] = [
                ("session", { $0.session = session }), ("request_id", { $0.requestID = 1 }),
                ("latch", { $0.clearLatch() }),
            ]
            for (field, change) in publishes {
                var request = Latchd_V1_PublishRequest.with {
                    ($0.leaseID, $0.latch, $0.fencingToken) = (lease.id, lease.latch, 1)
                }
                change(&request)
                try await refused(field) { _ = try await lease.stub.publish(request) }
            }
            // Number 1 is still free, and the largest values are allowed.
            let full = String(long.dropFirst())
            try await #expect(lease.acquire(1, full, value: full).state == .holding)
            try await #expect(lease.acquire(.max, "two", wait: .max - 1).state == .queued)
            let unborn = LeaseCaller(connection, name, id: .max)
            let unknown = try await failure { try await unborn.acquire(1, "x") }
            #expect(unknown.reason == "unknown-session", "\(unknown)")
            try await #expect(lease.state().participants == [full, "two"])
        }
    }

    @Test(
        "a full latch refuses a request id with `limit` for good; a new id gets the free place (AQ1)"
    )
    func fullLatch() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            try await NodeConnection.with(endpoint: cluster.endpoint(of: 1)) { connection in
                let name = "full"
                let guest = LatchCaller(connection, name: name, namespace: "v1")
                let late = LatchCaller(connection, name: name, namespace: "v1")
                for caller in [guest, late] { try await caller.create() }
                try await guest.latch("guest")
                // The answers of Acquire do not list the queue, so they cost less.
                let crowd = try await LeaseCaller(connection, name)
                try await withThrowingDiscardingTaskGroup { group in
                    for first: UInt64 in 2...33 {
                        group.addTask {
                            for number in stride(from: first, through: 1_024, by: 32) {
                                try await crowd.acquire(number, "p\(number)")
                            }
                        }
                    }
                }

                func join(requestID: UInt64) async throws -> String? {
                    let request = Atomix_Leader_LatchRequest.with {
                        $0.header = late.header(requestID: requestID)
                        $0.participantID = "late"
                    }
                    return try await connection.latch.latch(request) { response in
                        let isRefused = try response.message.header.status == .error
                        return isRefused ? response.trailingMetadata.reason : "taken"
                    }
                }
                try await #expect(join(requestID: 1) == "limit")
                try await guest.close()
                try await #expect(join(requestID: 1) == "limit")
                try await #expect(join(requestID: 2) == "taken")
            }
        }
    }
}
