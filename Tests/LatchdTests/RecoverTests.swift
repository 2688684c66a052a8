import PeerTransport
import RaftCore
import Testing

@testable import latchd

@Suite("latchd recover refuses if something better than a loss is possible (O11)")
struct RecoverTests {
    /// Judges what node 1 of five hears from the others. Returns the message of a refusal.
    private func refusal(
        alive: [UInt16], answered: [UInt16]? = nil, knowingMore: [UInt16] = [],
        hearsLeader: Bool = false, refusal: String? = nil
    ) -> String? {
        let answered = answered ?? alive
        let inquiry = Inquiry.Result(
            alive: Set(alive.map { ServerID($0) }),
            knowingMore: Set(knowingMore.map { ServerID($0) }), hearsLeader: hearsLeader,
            answered: Set(answered.map { ServerID($0) }), refusal: refusal)
        do {
            try Recover.judge(inquiry, others: [2, 3, 4, 5].map { ServerID($0) }, needed: 2)
            return nil
        } catch {
            return error.message
        }
    }

    @Test("a majority lives, another node knows more, or neither")
    func judgement() throws {
        #expect(refusal(alive: []) == nil)
        #expect(refusal(alive: [4]) == nil)
        let majority = try #require(refusal(alive: [2, 4]))
        #expect(majority.hasPrefix("nodes 2 and 4 answer. With this node that is a majority"))
        #expect(refusal(alive: [4], hearsLeader: true)?.contains("nothing to recover") == true)
        #expect(
            refusal(alive: [4], knowingMore: [4])
                == "node 4 lives and knows more than this one. Recover that node instead")
        #expect(
            refusal(alive: [6], knowingMore: [6])?.hasPrefix("node 6 lives and knows more") == true,
            "a spare may have what the voters lost")
        #expect(refusal(alive: [4], answered: [])?.hasPrefix("node 4 lives, but") == true)
        #expect(
            refusal(alive: [], refusal: "node 1 was replaced")?.contains("second cluster") == true)
    }

    @Test("in the middle of a replacement, nobody looks for the lost node at its successor")
    func replacement() {
        let two = Member(id: ServerID(2), peer: "b:1")
        let lost = Member(id: ServerID(3), peer: "c:1")
        let new = Member(id: ServerID(3, admittedAt: LogIndex(9)), kind: .learner, peer: "c:1")
        let file: [UInt16: Member] = [2: two, 3: lost]
        #expect(Inquiry.peers([lost, new], of: 2, file: file).map(\.id) == [new.id])
        #expect(Inquiry.peers([two, lost], of: 3, file: file).map(\.id) == [two.id])
        // At another address, the lost node may still live.
        let elsewhere = Member(id: lost.id, peer: "d:1")
        #expect(Inquiry.peers([elsewhere], of: 3, file: file).map(\.id) == [lost.id])
    }
}
