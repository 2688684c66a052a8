import LatchAPI
import Testing

@testable import LatchService

@Suite("The identity that clients carry from node to node")
struct CarriedIdentityTests {
    private func identity(_ text: String) throws -> Latchd_V1_Identity {
        try #require(Latchd_V1_Identity(text: text.utf8))
    }

    @Test("a text keeps its facts, and a fact of a later version is skipped")
    func text() throws {
        let text = "ffffffffffffffff.1-a.2-b.1-7-3e8-0"
        #expect(try identity(text + ".1-2-3-4-5").text == text)
        for damaged in ["", "f", "f.1-x", "f.1-10000000000000000"] {
            #expect(Latchd_V1_Identity(text: damaged.utf8) == nil)
        }
    }

    @Test("another life or another disk of one server is another cluster, but a new member is not")
    func comparison() throws {
        let own = try identity("f.1-a.2-b")
        #expect(own.contradicts(try identity("e.1-a.2-b")))
        #expect(own.contradicts(try identity("f.1-a.2-c")))
        #expect(!own.sharesDisk(with: try identity("f.3-a")))
        let later = try identity("f.2-b.3-c")
        #expect(!own.contradicts(later) && own.sharesDisk(with: later))
    }

    @Test("two processes of one server are twins only if their lives certainly overlap")
    func twins() throws {
        let earlier = try identity("f.1-a.1-7-1000-0")
        let other = try identity("f.1-a.1-8-1000-0")
        #expect(other.hasTwin(in: earlier, within: 1_000))
        #expect(!earlier.hasTwin(in: earlier, within: 1_000))
        // The server may have been restarted since.
        #expect(!other.hasTwin(in: earlier, within: 4_000))
        #expect(!other.hasTwin(in: earlier, within: .max))
        // This node has not noticed the end of the old process yet.
        #expect(try !identity("f.1-a.1-8-9000-1000").hasTwin(in: earlier, within: 1_000))
    }
}
