import LatchMachine
import LatchNode
import Testing

@testable import LatchService

@Suite("The failures of a node, as callers hear them")
struct NodeFailureTests {
    @Test("a hung disk, the limit of renewals and a deletion are overloads, so clients try again")
    func overloads() {
        let disk = "nothing was done: the disk of this node does not answer; try again later"
        #expect(Failure(.stuckDisk) == Failure(.overloaded, disk))
        let limit = "nothing was done: too many; try again later"
        #expect(Failure(.leaseLimit("too many")) == Failure(.overloaded, limit))
        #expect(Subject().failure(Rejection.beingDeleted).reason == .overloaded)
    }
}
