import LatchMachine

/// One kind of step of the machine with its largest input. `StepTests` counts the work of a small
/// copy, and `latchsim --steps` prints the CPU time of the real size.
package struct LongStep: Sendable, CustomStringConvertible {
    package let description: String
    package let run: @Sendable (inout StepMeter) -> Void

    private init(_ description: String, _ run: @escaping @Sendable (inout StepMeter) -> Void) {
        (self.description, self.run) = (description, run)
    }

    /// The steps that need the portions of level 3.
    package static let portioned: [LongStep] = [
        LongStep("revoke a lease with 200,000 latches") { meter in
            let count = meter.limits.acquisitionsPerLease
            meter.measure(.revokeLease(meter.lease(count, in: 0..<count)))
            meter.lead()
        },
        LongStep("expire a lease with 200,000 latches, each with a waiter") { meter in
            let count = meter.limits.acquisitionsPerLease
            meter.lease(count, in: 0..<count, timeout: 1_000)
            meter.lease(count, in: 0..<count, wait: 60_000)
            meter.lead(after: 2_000)
        },
        LongStep("expire a lease that fills 12 queues of 16,384") { meter in
            meter.lease(
                12 * meter.limits.contendersPerLatch, in: 0..<12, timeout: 1_000, wait: 9_000)
            meter.lead(after: 2_000)
        },
        LongStep("delete 100 latches with 16,384 participants each") { meter in
            let latches = 0..<meter.scale.deleted
            for number in latches {
                meter.lease(meter.limits.contendersPerLatch, in: number..<number + 1)
            }
            meter.measure(.delete(latches.map(StepMeter.name)))
            meter.lead()
        },
        LongStep("delete a latch with 1,000,000 sessions") { meter in
            for _ in 0..<meter.limits.sessions { meter.session(on: 0) }
            meter.measure(.delete([StepMeter.name(0)], evenIfHeld: false))
            meter.lead()
        },
        LongStep("delete a lock whose leases have 99,000 keys") { meter in
            meter.measure(.delete([meter.fillKeys()]))
            meter.lead()
        },
        LongStep("end 16,383 waits, in a latch with a stream") { meter in
            meter.lease(meter.limits.contendersPerLatch, in: 0..<1, wait: 100)
            meter.session(on: 0, hasStream: true)
            meter.lead(after: 200)
        },
        LongStep("forget 256 latches with 1,000 slots each") { meter in
            let slots = meter.scale.slots
            for number in 0..<meter.limits.sessionsPerExpiry {
                meter.apply(.revokeLease(meter.lease(slots, in: number..<number + 1, slots: slots)))
            }
            meter.lead()
            meter.lead(after: meter.limits.forgetAfterMilliseconds + 1)
        },
    ]

    /// The steps that the leader or the limits keep short at every level.
    package static let limited: [LongStep] = ofLimits + ofModes + ofPauses

    private static let ofLimits: [LongStep] = [
        LongStep("elect a leader of 1,000,000 sessions, and expire them") { meter in
            for number in 0..<meter.limits.sessions { meter.session(on: number, participants: 1) }
            meter.time = 900
            meter.measure(.leaderElected(graceMilliseconds: 2_000))
            meter.lead(after: 200)
            meter.lead(after: 2_000)
        },
        LongStep("expire 3 sessions with 16,384 participants each") { meter in
            for number in 0..<3 {
                meter.session(on: number, participants: meter.limits.contendersPerLatch)
            }
            meter.lead(after: 2_000)
        },
        LongStep("expire leases with 1,024 keys each") { meter in
            meter.fillKeys()
            meter.lead(after: 10_000)
        },
        LongStep("evict a lease with 1,024 keys") { meter in
            meter.measure(
                .evict(meter.fillKeys(), participant: "lock/1", session: 0, fencingToken: 0))
        },
        LongStep("release before 16,383 waiters of an ended lease") { meter in
            let holder = meter.lease(1, in: 0..<1)
            meter.apply(.revokeLease(meter.lease(meter.limits.contendersPerLatch - 1, in: 0..<1)))
            meter.measure(.release(ParticipantKey(lease: holder, requestID: 1)))
        },
        LongStep("wake 1,000 readers") { meter in
            let writer = meter.lease(1, in: 0..<1)
            let count = min(meter.scale.slots, meter.limits.contendersPerLatch - 1)
            meter.lease(count, in: 0..<1, mode: Mode(isShared: true))
            meter.measure(.release(ParticipantKey(lease: writer, requestID: 1)))
        },
        LongStep("withdraw the right to 200,000 latches") { meter in
            let (count, most) = (meter.limits.acquisitionsPerLease, meter.limits.workPerEntry)
            let lease = meter.lease(count, in: 0..<count, timeout: 1_000)
            meter.withdraw(from: lease, looks: most) { _ in true }
            meter.time = 900
            meter.apply(.renew([Renewal(lease: lease)]))
            meter.lead(after: 200)
        },
        LongStep("renew 512 of 1,000,000 leases") { meter in
            let leases = (0..<meter.limits.sessions).map { _ in meter.lease(0, in: 0..<1) }
            meter.measure(.renew((0..<512).map { Renewal(lease: leases[$0 * leases.count / 512]) }))
        },
        LongStep("replace 1,000 rules") { meter in
            meter.apply(.changeRules(of: 0, adding: rules("a"), removing: []))
            meter.measure(.changeRules(of: 1, adding: rules("b"), removing: rules("a")))
        },
    ]

    private static let reader = Mode(isShared: true, hearsDrain: true)
    private static let preemptor = Mode(priority: 1, preemptMilliseconds: 500)

    private static let ofModes: [LongStep] = [
        LongStep("preempt 1,000 readers, end 1,000 waits, and force the readers") { meter in
            meter.lease(meter.crowd, in: 0..<1, timeout: 9_000, mode: reader)
            meter.measure { $0.lease(1, in: 0..<1, mode: preemptor) }
            meter.lease(meter.crowd, in: 0..<1, wait: 100, mode: reader)
            for time: UInt64 in [200, 500, 9_000] { meter.lead(after: time) }
        },
        LongStep("end the waits of 1,000 preemptors beside 1,000 readers") { meter in
            meter.lease(meter.crowd, in: 0..<1, mode: reader)
            meter.lease(meter.crowd, in: 0..<1, wait: 100, mode: preemptor)
            meter.lead(after: 200)
        },
        LongStep("force 1,000 slots for 1,000 preemptors") { meter in
            let count = meter.crowd
            meter.lease(
                count, in: 0..<1, timeout: 9_000, slots: count, mode: Mode(hearsDrain: true))
            meter.lease(count, in: 0..<1, slots: count, mode: preemptor)
            for time: UInt64 in [600, 9_000] { meter.lead(after: time) }
        },
        LongStep("pause and resume the preemption of 100 latches with 1,000 readers") { meter in
            let latches = 0..<meter.scale.deleted
            meter.lease(meter.crowd * latches.count, in: latches, mode: reader)
            for _ in 0..<2 {
                meter.measure(
                    .revokeLease(meter.lease(latches.count, in: latches, mode: preemptor)))
                meter.lead()
            }
            meter.lease(latches.count, in: latches, mode: preemptor)
            meter.lead(after: 10_001)
        },
        LongStep("complete 1,000 groups of 64 readers, and preempt them") { meter in
            let (writer, others) = (meter.lease(1, in: 0..<1), 1..<min(64, meter.scale.deleted))
            meter.lease(meter.crowd, in: 0..<1, timeout: 9_000, mode: reader, also: others)
            meter.measure(.release(ParticipantKey(lease: writer, requestID: 1)))
            meter.lease(others.count, in: others, mode: preemptor)
            for time: UInt64 in [600, 9_000] { meter.lead(after: time) }
        },
    ]

    private static let ofPauses: [LongStep] = [
        LongStep("end 10,000 pauses, each before a waiter") { meter in
            let latches = 0..<meter.limits.jobs
            meter.order(.pause(reason: "", by: "", milliseconds: 100), for: latches)
            meter.lease(latches.count, in: latches)
            meter.lead(after: 200)
        },
        LongStep("end 100 pauses, each before 1,000 readers") { meter in
            let latches = 0..<meter.scale.deleted
            meter.order(.pause(reason: "", by: "", milliseconds: 100), for: latches)
            meter.lease(meter.scale.slots * latches.count, in: latches, mode: reader)
            meter.lead(after: 200)
        },
    ]

    /// The steps whose work `StepTests` cannot bound: one revision of keys, the work for streams,
    /// the reads, and the portions of a node, which have the same size at every scale.
    package static let whole: [LongStep] = [
        // A larger transaction runs on another thread.
        LongStep("delete 970 keys in one transaction") { meter in
            meter.fillKeys()
            let range = KeyRange(ByteString("key-2"), end: ByteString("key-208"))
            meter.measure(.keyed(.transact(Transaction(then: [.delete(range)]))))
        },
        LongStep("sort 8,000 keys by value, in a transaction that writes") { meter in
            meter.fillKeys()
            var query = RangeQuery(KeyRange(ByteString("key-2"), end: ByteString("key-273")))
            query.order = .value
            let put = KeyPut(ByteString("lock/1"), value: ByteString("new"), lease: 1)
            meter.measure(.keyed(.transact(Transaction(then: [.range(query), .put(put)]))))
        },
        LongStep("change a latch with 50,000 Atomix streams") { meter in
            for _ in 0..<meter.scale.streams { meter.session(on: 0, hasStream: true) }
            let lease = meter.lease(1, in: 0..<1)
            meter.measure(.release(ParticipantKey(lease: lease, requestID: 1)))
        },
        LongStep("withdraw 16,383 waiters, in a latch with a stream") { meter in
            let lease = meter.lease(meter.limits.contendersPerLatch, in: 0..<1)
            meter.session(on: 0, hasStream: true)
            meter.withdraw(from: lease) { _ in true }
        },
        LongStep("renew 512 sessions that close 64 Atomix streams each") { meter in
            let renewals = (0..<meter.limits.workPerEntry).map { number in
                let (name, session) = (StepMeter.name(number), meter.session(on: number))
                for id: UInt64 in 1...64 {
                    meter.apply(.openStream(name, session, requestID: id, index: .max))
                }
                return Renewal(
                    primitive: name, session: session, acknowledgedRequestID: 64, streams: [])
            }
            meter.measure(.renew(renewals))
        },
        LongStep("read a queue of 16,384, and evict its last") { meter in
            meter.lease(meter.limits.contendersPerLatch, in: 0..<1)
            let (name, last) = (StepMeter.name(0), meter.machine.lastApplied)
            meter.measure { $0.machine.view(name).map { ($0.state, $0.participantSessions) } }
            meter.measure(
                .evict(name, participant: "host-4711-9c1e", session: last, fencingToken: 0))
        },
        LongStep("list 50,000 names") { meter in
            let count = meter.limits.acquisitionsPerLease
            meter.lease(count, in: 0..<count)
            meter.measure { $0.machine.primitives(namespace: nil, limit: 50_000) }
        },
        LongStep("list and judge 10,000 jobs") { meter in
            let latches = 0..<meter.limits.jobs
            meter.order(.expect(Expectation(successEvery: 1, maxHeld: 1)), for: latches)
            meter.lease(latches.count, in: latches)
            meter.measure { $0.machine.jobs().map { $0.violations(atWallTime: 0) } }
        },
        LongStep("search 1,000,000 namespaces for a prefix") { meter in
            for number in 0..<meter.limits.sessions {
                let name = PrimitiveName(namespace: "team-\(number)", name: "a")
                meter.apply(.openSession(name, timeoutMilliseconds: 1_000))
            }
            var search = NameSearch(namespace: nil, prefix: "b", after: nil, limit: 100, in: nil)
            while !search.isDone { meter.measure { search.advance(in: $0.machine) } }
        },
        LongStep("check the rights to 200,000 latches by 1,000 rules") { meter in
            let count = meter.limits.acquisitionsPerLease
            let lease = meter.lease(count, in: 0..<count)
            meter.apply(.changeRules(of: 0, adding: rules("a"), removing: []))
            let table = meter.machine.access.table
            meter.withdraw(from: lease) { !table.allows("a", .hold, on: $0) }
        },
    ]

    private static func rules(_ identity: String) -> [AccessRule] {
        (0..<1_000).map {
            AccessRule(
                identity: identity, right: .hold, namespace: "default", latch: "order-\($0)*")
        }
    }
}
