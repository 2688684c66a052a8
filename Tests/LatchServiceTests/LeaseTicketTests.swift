import LatchAPI
import SwiftProtobuf
import Testing

@testable import LatchService

@Suite("The ticket of a lease")
struct LeaseTicketTests {
    private func identity(_ disks: [UInt64: UInt64], life: UInt64 = 64) -> Latchd_V1_Identity {
        .with { ($0.life, $0.disks) = (life, disks) }
    }

    @Test("it fits a node that knows one of its disks in the same life, and contradicts none")
    func fitting() throws {
        let text = LeaseTicket.text(of: 36, in: identity([1: 11, 2: 12]), by: 2)
        #expect(text == "10.2-24.1-23")
        let ticket = try #require(LeaseTicket(text))
        #expect(ticket.lease == 36)
        #expect(ticket.fits(identity([1: 11, 4: 14])))
        #expect(!ticket.fits(identity([1: 11, 2: 12], life: 65)))
        #expect(!ticket.fits(identity([1: 11, 2: 22])))
        #expect(!ticket.fits(identity([4: 14])))
        #expect(LeaseTicket.text(of: 36, in: identity([:]), by: 2).isEmpty)
    }

    @Test("the largest numbers leave room for three servers")
    func longest() {
        var disks: [UInt64: UInt64] = [:]
        for number in UInt64(0)..<9 { disks[UInt64.max - number] = UInt64.max }
        let text = LeaseTicket.text(of: UInt64.max, in: identity(disks), by: UInt64.max)
        #expect(text.utf8.count == 97)
        #expect(LeaseTicket(text)?.lease == UInt64.max)
    }

    @Test(
        "other text is no ticket",
        arguments: ["", "7", "7.", ".1-2", "0.1-2", "7.1", "7.1-2-3", "7.1-ä", "7.1-2\n"])
    func damaged(text: String) { #expect(LeaseTicket(text)?.lease == nil) }
}
