import LatchMachine
import SeededRandom
import Testing

/// The largest number of sessions and latches that a cluster supports (L18, A11).
@Suite("Many sessions and latches")
struct ScaleTests {
    private static func name(_ number: Int) -> PrimitiveName {
        PrimitiveName(namespace: "app", name: "latch-\(number)")
    }

    /// A check of the whole state after each entry would take too long.
    private static func replica(_ limits: Limits = .standard) -> Replica {
        var replica = Replica(limits)
        replica.checksRestore = false
        replica.checksInvariants = false
        return replica
    }

    @Test(
        "thousands of sessions that expire at once end in short entries, with other commands in between (L18)"
    )
    func allAtOnce() throws {
        let (crowd, latches) = effort(short: (2_400, 300), long: (20_000, 500))
        var replica = Self.replica()
        for number in 0..<crowd {
            let name = Self.name(number % latches)
            replica.latch(replica.open(name, timeout: 1_000), 1, "gone", of: name)
        }
        // In each latch another participant waits, whose session lives.
        let survivors = (0..<latches).map { number in
            let session = replica.open(Self.name(number), timeout: 60_000)
            replica.latch(session, 1, "p\(session)", of: Self.name(number))
            return "p\(session)"
        }
        #expect(replica.state(Self.name(0))?.participants.count == crowd / latches + 1)

        replica.time = 1_001
        var expected = survivors.map { [$0] }
        var entries = 0
        while true {
            let due = replica.machine.expiredSessions(at: replica.time)
            guard !due.isEmpty else { break }
            #expect(due.count <= replica.limits.sessionsPerExpiry)
            replica.apply(.expire(due))
            entries += 1
            guard entries.isMultiple(of: 8) else { continue }
            let session = replica.open(Self.name(entries), timeout: 60_000)
            let answer = replica.latch(session, 1, "late", of: Self.name(entries))
            #expect(answer?.latch?.participants.suffix(2) == [survivors[entries], "late"])
            expected[entries].append("late")
            guard entries == effort(short: 8, long: 40) else { continue }
            let copy = try LatchMachine(
                snapshot: replica.machine.encodeSnapshot(), limits: replica.limits)
            #expect(copy.digest == replica.machine.digest)
        }
        let limit = replica.limits.sessionsPerExpiry
        #expect(entries == (crowd + limit - 1) / limit)
        for number in 0..<latches {
            let state = try #require(replica.state(Self.name(number)))
            #expect(state.participants == expected[number])
            #expect(state.term == UInt64(crowd / latches) + 1)
        }
        #expect(replica.machine.sessionCount == expected.joined().count)
        #expect(replica.machine.brokenInvariants() == [])
    }

    @Test(
        "the machine accepts sessions and latches up to their limits, and more when one is gone (A11)"
    )
    func limits() {
        // `CrowdTests` measures the cost of a million latches.
        var limits = Limits.standard
        #expect(limits.sessions == 1_000_000 && limits.primitives == 1_000_000)
        let most = effort(short: 600, long: 20_000)
        (limits.sessions, limits.primitives) = (most, most)
        var full = Self.replica(limits)
        let sessions = (0..<limits.sessions).map { full.open(Self.name($0)) }
        #expect(full.machine.sessionCount == most && full.machine.primitiveCount == most)
        expectRefusal(of: Self.name(0), "sessions: \(most) are open, which is the limit", &full)
        full.apply(.closeSession(Self.name(7), sessions[7]))
        #expect(full.open(Self.name(8)) > 0)

        limits.sessions += 10
        var narrow = Self.replica(limits)
        for number in 0..<limits.primitives { _ = narrow.open(Self.name(number)) }
        expectRefusal(
            of: .demo, "latches: \(most) have an open session, which is the limit", &narrow)
        #expect(narrow.open(Self.name(0)) > 0)
        narrow.apply(.delete([Self.name(7)]))
        #expect(narrow.latch(narrow.open(), 1, "a")?.latch?.holder == "a")
        #expect(narrow.machine.primitiveCount == most)
    }

    private func expectRefusal(
        of name: PrimitiveName, _ reason: String, _ replica: inout Replica
    ) {
        let answer = replica.answer(.openSession(name, timeoutMilliseconds: 3_000))
        guard case .refused(.limit(let text)) = answer else {
            Issue.record("taken: \(String(describing: answer))")
            return
        }
        #expect(text.hasPrefix(reason + "; close "))
    }
}
