import LatchCoding
import Testing

@testable import LatchMachine

@Suite("The checks of a snapshot")
struct SnapshotCheckTests {
    /// Returns the error of `check` as text. Nil if there is none.
    private func refusal(_ check: () throws(DecodingFailure) -> Void) -> String? {
        do throws(DecodingFailure) {
            try check()
            return nil
        } catch {
            return error.description
        }
    }

    /// Returns the decoder's error for the busy state after a change.
    private func refusal(
        limits: Limits = .standard, after change: (inout ReplicatedState) -> Void
    ) -> String? {
        var machine = SnapshotTests.busyReplica().machine
        change(&machine.state)
        let bytes = machine.encodeSnapshot()
        return refusal { () throws(DecodingFailure) in
            _ = try LatchMachine(snapshot: bytes, limits: limits)
        }
    }

    @Test("a token ahead of the log is refused, so that no later grant can fall behind (I14)")
    func tokens() {
        #expect(refusal(after: { _ in }) == nil)
        #expect(refusal(after: { $0.incarnation = 6 }) == "token: it is ahead of the log")
        #expect(refusal(after: { $0.lastApplied = 1 << 48 }) == "last applied: no log is as long")
        #expect(
            refusal(after: { $0.time = LogTime(nowMilliseconds: 5, graceStartMilliseconds: 6) })
                == "grace start: it is in the future")
    }

    /// Returns the error for a latch with two changes, at index 9 of the log.
    private func refusal(
        of latch: LatchState? = nil, events: [(index: UInt64, token: UInt64)]
    ) -> String? {
        var ring = EventRing()
        var newest = LatchState()
        for event in events {
            newest = LatchState(
                term: 1, holder: "a", participants: ["a"], fencingToken: event.token)
            ring.append(LatchEvent(index: event.index, state: newest), limits: .standard)
        }
        var state = ReplicatedState(incarnation: 0)
        state.lastApplied = 9
        return refusal { () throws(DecodingFailure) in
            try ring.check(against: latch ?? newest, upTo: state)
        }
    }

    @Test("events that do not lead to the latch are refused")
    func events() {
        #expect(refusal(events: []) == nil)
        #expect(refusal(events: [(4, 4), (4, 4), (9, 9)]) == nil)
        #expect(refusal(events: [(4, 4), (3, 4)]) == "events: they are not in order")
        #expect(refusal(events: [(4, 4), (5, 3)]) == "events: they are not in order")
        #expect(refusal(events: [(4, 4), (10, 4)]) == "event index: it is in the future")
        #expect(refusal(events: [(4, 10)]) == "token: it is ahead of the log")
        let other = LatchState(term: 2)
        let reason = "events: the newest is not the state of the latch"
        #expect(refusal(of: other, events: [(4, 4)]) == reason)
        #expect(refusal(of: other, events: []) == reason)
    }

    /// Returns the error for a session that was opened at index 2 and whose ids up to 9 are
    /// decided, at index 9 and time 100.
    private func refusal(
        deadline: UInt64 = 1_100, limits: Limits = .standard, _ change: (inout Session) -> Void
    ) -> String? {
        var session = Session(
            primitive: .demo, owner: "", timeoutMilliseconds: 1_000, deadlineMilliseconds: deadline)
        session.lastRequestID = 9
        change(&session)
        var state = ReplicatedState(incarnation: 0)
        state.lastApplied = 9
        state.time.advance(to: 100)
        return refusal { () throws(DecodingFailure) in try session.check(2, in: state, limits) }
    }

    @Test(
        "closed gaps that overlap, touch, go back or are ahead are refused",
        arguments: [
            [(2, 3), (3, 3)], [(2, 2), (3, 3)], [(3, 3), (1, 1)], [(3, 2)], [(0, 1)], [(4, 10)],
        ])
    func voids(_ ranges: [(UInt64, UInt64)]) {
        let refused = refusal { session in
            session.voids = ranges.map { VoidRange(first: $0.0, last: $0.1) }
        }
        #expect(refused == "voids: they are not in order")
        #expect(refusal { $0.voids = [VoidRange(first: 1, last: 2)] } == nil)
    }

    @Test("deadlines and openings outside a session's life are refused")
    func sessions() {
        func opening(_ index: UInt64) -> (inout Session) -> Void {
            {
                $0.streams = [
                    EventStream(id: 1, openIndex: index, baseEvent: 0, hasInitial: false)
                ]
            }
        }
        let early = "open index: it is not in the session's life"
        #expect(refusal(opening(2)) == early)
        #expect(refusal(opening(3)) == nil)
        #expect(refusal(opening(10)) == early)
        #expect(
            refusal(deadline: 1_101) { _ in } == "deadline: it is past a full timeout from now")
        var limits = Limits()
        limits.streamsPerSession = 0
        #expect(refusal(limits: limits, opening(3)) == "session: 2 is past a limit")
    }

    @Test("a state past a limit is refused (I19)")
    func limits() {
        func refused(_ change: (inout Limits) -> Void) -> String? {
            var limits = Limits()
            change(&limits)
            return refusal(limits: limits, after: { _ in })
        }
        #expect(refused { $0.primitives = 1 } == "primitives: length 2 is over the limit of 1")
        #expect(refused { $0.sessions = 2 } == "sessions: length 3 is over the limit of 2")
        #expect(
            refused { $0.participantsPerLatch = 1 }
                == "participants: length 2 is over the limit of 1")
        #expect(refused { $0.eventsPerLatch = 1 } == "events: length 4 is over the limit of 1")
    }

    /// Changes one byte of the snapshot at a time, under a right checksum, until each of these
    /// refusals has come.
    private func expectRefusals(of replica: Replica, _ wanted: String...) {
        let body: [UInt8] = Array(replica.machine.encodeSnapshot().dropLast(4))
        func reason(_ bytes: [UInt8]) -> String? {
            var writer = ByteWriter()
            writer.writeRaw(bytes)
            writer.write(CRC32C.checksum(bytes))
            return refusal { () throws(DecodingFailure) in
                _ = try LatchMachine(snapshot: writer.bytes)
            }
        }
        #expect(reason(body) == nil)
        var missing: [String] = wanted
        for (position, byte) in body.enumerated() where !missing.isEmpty {
            for value: UInt8 in [byte &- 1, byte &+ 1, byte ^ 4] {
                var damaged: [UInt8] = body
                damaged[position] = value
                if let found = reason(damaged) { missing.removeAll { $0 == found } }
            }
        }
        #expect(missing == [])
    }

    @Test("damaged leases, modes, drains and groups are refused with their reason")
    func modes() {
        var replica = Replica()
        replica.machine.state.layout = 10
        let lease = replica.grant()
        var grouped = replica
        grouped.ask(lease, 1, Mode(), [.demo, .other])
        expectRefusals(of: grouped, "group: it has a time in the future")
        for number: UInt64 in 1...3 { replica.ask(lease, number, .hearing, wait: 100) }
        replica.drain()
        let failures = Failures(count: Failures.mostCounted, priority: 1, endMilliseconds: 0)
        replica.machine.state.change(.demo) { $0.changeExtras { $0.failures = failures } }
        expectRefusals(
            of: replica, "lease: 0 is out of order or in the future",
            "time limits: they are not in order", "drain: its kind is not known",
            "mode: a plain participant has none", "mode: it cannot be an extra run",
            "failures: they are too many", "priority: the waiters are not in order")
    }

    @Test("slots and readers that do not fit their latch, the log or the limit are refused")
    func slots() {
        var (replica, limits) = (Replica(), Limits())
        let lease = replica.grant()
        for number: UInt64 in 1...2 { replica.ask(lease, number, slots: 2) }
        expectRefusals(of: replica, "held slots: there are fewer participants")
        limits.primitives = 1
        #expect(throws: DecodingFailure.tooLong(field: "slots", length: 2, limit: 1)) {
            try LatchMachine(snapshot: replica.machine.encodeSnapshot(), limits: limits)
        }
        #expect(throws: DecodingFailure.invalid(field: "token", reason: "it is ahead of the log")) {
            try Slot(term: 1, fencingToken: 4).check([], heldBy: nil, upTo: replica.machine.state)
        }
        for number: UInt64 in 3...4 { replica.ask(lease, number, .reader, [.other]) }
        let readers: Queue = replica.machine.state.primitives[.other]?.value.queue ?? Queue()
        #expect(throws: DecodingFailure.invalid(field: "readers", reason: "they have no ledgers")) {
            try Primitive(queue: readers).checkModes(upTo: replica.machine.state)
        }
    }

    @Test("a session of two latches, an impossible answer, and a stream without events are refused")
    func audience() {
        var replica = Replica()
        let (session, _, _) = (replica.open(), replica.open(.other), replica.grant())
        replica.latch(session, 1, "a")
        replica.apply(.publish(.demo, session, requestID: 2, fencingToken: 1, value: "late"))
        expectRefusals(of: replica, "session: 1 occurs twice", "rejection: 5 is never stored")
        let stream = EventStream(id: 1, openIndex: 4, baseEvent: 0, hasInitial: false)
        replica.machine.state.change(session: session) { $0.streams = [stream] }
        let failure = DecodingFailure.invalid(field: "events", reason: "a stream needs the newest")
        #expect(throws: failure) { try LatchMachine(snapshot: replica.machine.encodeSnapshot()) }
    }

    @Test("a name with two numbers is refused, but two spellings of an accent are two names (I22)")
    func names() {
        var replica = Replica()
        for name in ["\u{e9}", "e\u{301}", "a", "b"] { replica.latch(replica.open(), 1, name) }
        expectRefusals(of: replica, "name: it has two numbers")
    }

    @Test("tables out of order, and unknown codes of jobs, are refused")
    func tables() {
        var keyed = Replica.withLeases()
        keyed.transact(.put("a/1", lease: 1), .put("a/2", lease: 2))
        expectRefusals(of: keyed, "keys: they are not in order")
        var replica = Replica()
        replica.machine.state.layout = 11
        for name in ["a", "b"].map({ PrimitiveName(namespace: "app", name: $0) }) {
            replica.machine.state.doomedLatches.insert("op", for: name)
            replica.machine.noteForcedHolder(of: name, until: 9)
        }
        replica.machine.state.jobs.value.log.note(
            PauseChange(name: .demo, kind: .paused, author: "op", wallMilliseconds: 0))
        expectRefusals(
            of: replica, "deletion: app/a is out of order", "forced holders: they are not in order",
            "pauses: the kind of a change is not known")
        let order: String? = refusal { () throws(DecodingFailure) in
            _ = try ByteReader.withReader(over: [4, 0]) { reader throws(DecodingFailure) in
                try reader.readJobOrder()
            }
        }
        #expect(order == "job order: it has another code")
    }
}
