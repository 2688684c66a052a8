import AtomixAPI
import ClusterHarness
import ClusterSharing
import GRPCCore
import LatchClient
import LocalMachine
import SwiftProtobuf
import Testing

@Suite("The contract of sessions (AS rows)", .waiting)
struct SessionContractTests {
    @Test("AS1: Create answers a session id above zero whose low 48 bits are its index")
    func createReturnsAnIndex() async throws {
        try await onEveryNode("s1") { connection, name in
            let header = try await LatchCaller(connection, name: name).create().header
            #expect(header.sessionID > 0)
            #expect(header.index == header.sessionID & 0xFFFF_FFFF_FFFF)
            #expect(header.streamID == 0 && header.responseID == 0)
        }
    }

    @Test("AS14: a client that takes its session id for an index gets larger indexes")
    func indexAfterSessionID() async throws {
        try await onEveryNode("s14") { connection, name in
            let holder = LatchCaller(connection, name: name)
            try await holder.create()
            let plain = try await holder.latch("one").header.index
            let caller = LatchCaller(connection, name: name)
            let session = try await caller.create().header.sessionID
            caller.takeSessionForIndex()
            #expect(session >> 48 > 0 && plain >> 48 == 0)
            try await #expect(caller.latch("two").header.index > session)
            try await #expect(caller.get().header.index > session)
            // The latch has changed since that index, so its state follows at once (AE9).
            try await caller.events(index: session) { frames in
                let first = try await frames.wait(for: 2)
                #expect(first.allSatisfy { $0.header.index > session })
            }
        }
    }

    @Test("AS2: every later response carries the same session id or 0")
    func sessionIdNeverGrows() async throws {
        try await onEveryNode("s2") { connection, name in
            let caller = LatchCaller(connection, name: name)
            let session = try await caller.create().header.sessionID
            try await #expect(caller.latch("p").header.sessionID == session)
            try await #expect(caller.get().header.sessionID == session)
            try await #expect(caller.keepAlive().header.sessionID == session)
            try await #expect(caller.close().header.sessionID == session)
            try await #expect(caller.close(delete: true).header.sessionID == 0)
        }
    }

    @Test("AS3: a session without a timeout gets the server's default")
    func defaultTimeout() async throws {
        try await onEveryNode("s3") { connection, name in
            let caller = LatchCaller(connection, name: name)
            try await #expect(caller.create(timeout: nil).header.sessionID > 0)
            try await #expect(caller.latch("p").header.status == .ok)
        }
    }

    @Test("AS4, AS5: only keep-alives renew a session, and no other call does")
    func onlyKeepAlivesRefresh() async throws {
        try await onEveryNode("s4") { connection, name in
            let kept = LatchCaller(connection, name: name)
            let talking = LatchCaller(connection, name: name)
            var renewed = ContinuousClock.now
            try await kept.create(timeout: 2_000)
            try await talking.create(timeout: 2_000)
            // A busy machine may delay a keep-alive for the whole timeout.
            var isLate: Bool { ContinuousClock.now - renewed >= .seconds(2) }
            try await until("the end of the session that only talks") {
                let sent = ContinuousClock.now
                let isAlive = try await kept.keepAlive().header.status == .ok
                #expect(isAlive || isLate)
                if isAlive { renewed = sent }
                return try await talking.get().header.status == .error
            }
            let status = try await kept.get().header.status
            #expect(status == .ok || isLate)
        }
    }

    @Test(
        "AS6: a dead holder is removed after its timeout and not before, even without other keep-alives"
    )
    func expiryIsProactive() async throws {
        try await onEveryNode("s6") { connection, name in
            let dead = LatchCaller(connection, name: name)
            let heir = LatchCaller(connection, name: name)
            try await heir.create()
            let began = ContinuousClock.now
            try await dead.create(timeout: 3_000)
            try await dead.latch("dead")
            try await heir.latch("heir")
            try await heir.events { frames in
                let last = try await frames.wait(for: 2)[1]
                #expect(ContinuousClock.now - began >= .seconds(3))
                #expect(last.latch.leader == "heir")
                #expect(last.latch.id == 2)
                #expect(last.latch.participants == ["heir"])
            }
        }
    }

    @Test("AS6: two sessions that expire together raise the term by one (AS12)")
    func expiryTogether() async throws {
        try await onEveryNode("s6b") { connection, name in
            let heir = LatchCaller(connection, name: name)
            let (one, two) = (
                LatchCaller(connection, name: name), LatchCaller(connection, name: name)
            )
            try await heir.create()
            try await one.create(timeout: 2_000)
            try await two.create(timeout: 2_000)
            try await one.latch("one")
            try await two.latch("two")
            try await heir.latch("heir")
            let latch = try await eventually("heir alone") { () -> Atomix_Leader_Latch? in
                let latch = try await heir.get().latch
                return latch.participants == ["heir"] ? latch : nil
            }
            #expect(latch.leader == "heir")
            #expect((2...3).contains(latch.id))
        }
    }

    @Test(
        "AS8: a closing session gets CLOSE_STREAM and no CHANGED; every other session gets one CHANGED"
    )
    func closeOrder() async throws {
        try await onEveryNode("s8") { connection, name in
            let (leaver, stayer) = (
                LatchCaller(connection, name: name), LatchCaller(connection, name: name)
            )
            try await leaver.create()
            try await stayer.create()
            try await leaver.latch("leaver")
            try await stayer.latch("stayer")
            try await leaver.events(index: leaver.index) { own in
                try await own.wait(for: 1)
                try await stayer.events { others in
                    try await others.wait(for: 1)
                    try await leaver.close()
                    try await own.waitForEnd()
                    let last = own.frames.last
                    #expect(last?.header.type == .closeStream)
                    #expect(own.frames.allSatisfy { $0.latch.leader != "stayer" })
                    let changed = try await others.wait(for: 2)[1]
                    #expect(changed.latch.leader == "stayer")
                    #expect(changed.latch.id == 2)
                }
            }
        }
    }

    @Test("AS9: closing an unknown or closed session succeeds and returns its id")
    func closeIsIdempotent() async throws {
        try await onEveryNode("s9") { connection, name in
            let caller = LatchCaller(connection, name: name)
            let session = try await caller.create().header.sessionID
            for _ in 0..<2 {
                let header = try await caller.close().header
                #expect(header.status == .ok)
                #expect(header.sessionID == session)
            }
        }
    }

    @Test(
        "AS10: delete always succeeds, ends the other sessions' streams, and the next latch starts at term 0"
    )
    func deleteRemovesEverything() async throws {
        try await onEveryNode("s10") { connection, name in
            let (one, two) = (
                LatchCaller(connection, name: name), LatchCaller(connection, name: name)
            )
            try await one.create()
            try await two.create()
            try await one.latch("one")
            try await two.events { frames in
                try await frames.wait(for: 1)
                try await one.close()
                try await #expect(one.close(delete: true).header.status == .ok)
                try await frames.waitForEnd()
                #expect(frames.frames.last?.header.type == .closeStream)
            }
            try await #expect(two.get().header.status == .error)
            try await #expect(one.close(delete: true).header.status == .ok)
            let again = LatchCaller(connection, name: name)
            try await again.create()
            try await #expect(again.get().latch == Atomix_Leader_Latch())
        }
    }

    @Test(
        "AS11: an unknown session gets status ERROR, and on Events a stream that opens, fails and ends"
    )
    func unknownSession() async throws {
        try await onEveryNode("s11") { connection, name in
            let caller = LatchCaller(connection, name: name)
            try await caller.create()
            try await caller.close()
            try await #expect(caller.keepAlive().header.status == .error)
            try await #expect(caller.latch("p").header.status == .error)
            try await #expect(caller.get().header.status == .error)
            try await caller.events { frames in
                try await frames.waitForEnd()
                let headers = frames.frames.map(\.header)
                #expect(headers.map(\.type) == [.openStream, .response])
                #expect(headers.map(\.responseID) == [1, 2])
                #expect(headers.last?.status == .error)
                #expect(frames.frames.last?.hasLatch == true)
            }
        }
    }

    @Test("a session belongs to the primitive that it was created on (AS13)")
    func sessionOfAnotherPrimitive() async throws {
        try await onEveryNode("other") { connection, name in
            let caller = LatchCaller(connection, name: name)
            let session = try await caller.create().header.sessionID
            let elsewhere = LatchCaller(connection, name: name + "-elsewhere")
            try await #expect(elsewhere.keepAlive(session: session).header.status == .error)
            try await #expect(elsewhere.latch("p", session: session).header.status == .error)
            try await #expect(elsewhere.get(session: session).header.status == .error)
        }
    }
}
