import Chaos
import HistoryChecker
import Testing

/// A checker that accepts every history proves nothing, so these tests feed it damaged ones.
@Suite("The checker finds damage in a run's own history")
struct DamageTests {
    private static let good = """
        1 c1 n1 1ms..2ms open "a" timeout=4s => opened session=5 @5
        2 c1 n1 3ms..4ms join "a" session=5 request=1 participant="p" => state term=1 \
        holder="p" participants="p" @6
        3 c1 n2 5ms..6ms read "a" session=5 => state term=1 holder="p" participants="p" @6
        4 c2 n2 5ms..7ms open "a" timeout=4s => opened session=7 @7
        5 c2 n2 8ms..9ms join "a" session=7 request=1 participant="q" => state term=1 \
        holder="p" participants="p","q" @8
        6 c1 n3 10ms..11ms close "a" session=5 => closed
        7 c2 n3 12ms..13ms read "a" session=7 => state term=2 holder="q" participants="q" @9
        8 c2 n3 14ms..15ms join "a" session=7 request=2 participant="r" => state term=2 \
        holder="q" participants="q","r" @10
        9 c2 n3 16ms..17ms publish "a" session=7 request=3 token=9 value="here" => done @11
        10 c2 n3 18ms..19ms leave "a" session=7 request=4 participant="r" => done
        11 c2 n3 18ms..19ms read "a" => state term=2 token=9 holder="q" participants="q" \
        value="here" @12
        12 c2 n3 20ms..21ms read "a" session=7 => state term=2 holder="q" participants="q" @12
        13 c3 n1 22ms..23ms grant-lease ttl=4s => opened session=13 @13
        14 c3 n1 24ms..25ms acquire "b" lease=13 request=1 participant="s" => holding session=14 \
        term=1 token=14 @14
        15 c3 n2 26ms..27ms release lease=13 request=1 => done @15
        16 c3 n1 28ms..29ms acquire "b" lease=13 request=2 participant="t" => holding session=16 \
        term=2 token=16 @16
        17 c4 n1 30ms..31ms evict "b" participant="t" token=16 => done
        18 c3 n3 32ms..33ms renew-lease lease=13 known=0 => renewed losses=1 evicted request=2 \
        token=16 @18
        19 c3 n3 34ms..35ms revoke-lease lease=13 => closed
        20 c4 n3 36ms..37ms read "b" => state term=2 token=16 @19
        21 c5 n1 38ms..39ms grant-lease ttl=4s => opened session=20 @20
        22 c5 n1 40ms..41ms acquire "c" lease=20 request=1 participant="u" slots=2 interval=1s => \
        holding session=21 term=1 token=21 @21
        23 c5 n1 42ms..43ms acquire "d" lease=20 request=3 participant="w" hears => \
        holding session=22 term=1 token=22 @22
        24 c5 n1 44ms..45ms pause "e" time=1s => done @23
        25 c5 n1 46ms..47ms resume "e" => done @24
        26 c5 n1 48ms..49ms acquire "e" lease=20 request=4 participant="x" => \
        holding session=25 term=1 token=25 @25
        """

    private func history() throws -> [ClientOperation] { try HistoryText.parse(Self.good) }

    @Test("the history itself is good")
    func undamaged() throws {
        guard case .linearizable = HistoryChecker.check(try history()) else {
            Issue.record("\(HistoryChecker.check(try history()))")
            return
        }
    }

    @Test("the checker finds each kind of damage", arguments: Damage.allCases)
    func damaged(damage: Damage) throws {
        let damaged = try #require(damage.done(to: try history()))
        #expect(HistoryChecker.check(damaged).isViolation)
    }

    @Test(
        "an unanswered call of the holder excuses no concealed loss",
        arguments: [#"hand-over "b" lease=13 token=16 to="t""#, "release lease=13 request=2"])
    func unanswered(call: String) throws {
        let history = try HistoryText.parse(Self.good + "\n27 c6 n2 29500000ns..? \(call)")
        #expect(!HistoryChecker.check(history).isViolation)
        let damaged = try #require(Damage.concealedLoss.done(to: history))
        #expect(HistoryChecker.check(damaged).isViolation)
    }

    @Test("a history that cannot have a damage says so, and the checker misses nothing")
    func nothingToDamage() {
        let check = SelfCheck(of: [], budget: .standard)
        #expect(check.impossible == Damage.allCases)
        #expect(check.accused.isEmpty && check.missed.isEmpty)
        #expect("\(check)".contains("no place for: a stranger holds"))
    }
}
