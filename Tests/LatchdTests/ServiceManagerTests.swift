import Foundation
import Logging
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import RaftStorage
import Sockets
import Stage
import Testing

@testable import LatchNode
@testable import latchd

@Suite("The service manager gets reports about the node (sd_notify)")
struct ServiceManagerTests {
    @Test("without a valid socket there are no reports")
    func absent() {
        #expect(ServiceManager(environment: [:]) == nil)
        let long = "/" + String(repeating: "x", count: 108)
        for path in ["", "/", "@", "relative", "vsock:2:1234", long, "/a\0b"] {
            #expect(ServiceManager(environment: ["NOTIFY_SOCKET": path]) == nil, "\(path)")
        }
    }

    @Test(
        "a message arrives whole, over a path and over an abstract name",
        arguments: [false, true])
    func delivery(isAbstract: Bool) throws {
        let receiver = try NotifyReceiver(isAbstract: isAbstract)
        let manager = try #require(ServiceManager(environment: ["NOTIFY_SOCKET": receiver.name]))
        manager.stopping()
        manager.stopping()
        #expect(
            receiver.next() == ["STOPPING=1", "STATUS=stopping: hands leadership over"])
        #expect(receiver.next(within: 0) == nil)
    }

    @Test("a missing manager causes no error")
    func gone() throws {
        var receiver: NotifyReceiver? = try NotifyReceiver()
        let name = receiver?.name ?? ""
        let socket = try #require(NotifySocket(name))
        #expect(socket.send("READY=1"))
        receiver = nil
        #expect(!socket.send("READY=1"))
    }

    @Test("the watchdog gets a sign twice as often as required, and only from the intended process")
    func watchdog() throws {
        let receiver = try NotifyReceiver()
        func watchdog(_ added: [String: String]) -> TimeAmount? {
            let environment = added.merging(["NOTIFY_SOCKET": receiver.name]) { $1 }
            return ServiceManager(environment: environment)?.watchdog
        }
        let own = String(ProcessInfo.processInfo.processIdentifier)
        #expect(watchdog(["WATCHDOG_USEC": "2000000"]) == .seconds(1))
        #expect(watchdog(["WATCHDOG_USEC": "30", "WATCHDOG_PID": own]) == .microseconds(15))
        #expect(watchdog(["WATCHDOG_USEC": "2000000", "WATCHDOG_PID": "1"]) == nil)
        for wrong in ["", "0", "1", "-5", "soon", "99999999999999999999", "9223372036854775807"] {
            #expect(watchdog(["WATCHDOG_USEC": wrong]) == nil, "\(wrong)")
        }
        #expect(watchdog([:]) == nil)
    }

    @Test("a leader is reported as ready at once, and continues to feed the watchdog")
    func ready() throws {
        let node = try OneNode(members: 1)
        let receiver = try node.attend(patience: .hours(1))
        let told = (0..<100).flatMap { _ in node.beat(receiver) }
        #expect(told.filter { $0 == "READY=1" } == ["READY=1"])
        #expect(told.last { $0.hasPrefix("STATUS=") } == "STATUS=ready: leads in Raft term 1")
        for _ in 0..<5 { #expect(node.beat(receiver) == ["WATCHDOG=1"]) }
    }

    @Test("without a majority, ready is reported after the patience, with the reason")
    func patience() throws {
        let node = try OneNode(members: 3)
        let receiver = try node.attend(patience: .milliseconds(65))
        let first = node.beat(receiver)
        #expect(
            first.contains("STATUS=not ready: no leader within reach, Raft term 0; 0 of 2 links up")
        )
        #expect(!first.contains("READY=1"))
        for _ in 0..<5 { #expect(node.beat(receiver) == ["WATCHDOG=1"]) }
        #expect(node.beat(receiver) == ["WATCHDOG=1", "READY=1"])
        var status = node.node.status
        status.problems = [NodeProblem(kind: .disk, text: "it hangs")]
        let line = ServiceManager.line(status, members: 1)
        #expect(line == "not ready: a problem with disk, Raft term 0")
    }

    @Test("a hanging loop does not feed the watchdog until it continues")
    func hung() throws {
        let node = try OneNode(members: 1)
        let receiver = try node.attend(patience: .hours(1))
        #expect(node.beat(receiver).contains("WATCHDOG=1"))
        // The loop does not run meanwhile. This is as long as fifty beats.
        #expect(receiver.next(within: 500) == nil)
        #expect(node.beat(receiver).contains("WATCHDOG=1"))
    }

    @Test("the real process: READY, WATCHDOG, then STOPPING at SIGTERM, and exit code 0")
    func process() throws {
        let receiver = try NotifyReceiver(isAbstract: true)
        // The socket holds ten datagrams. Faster beats could fill it, and STOPPING would be lost.
        let latchd = try LatchdProcess(
            environment: ["NOTIFY_SOCKET": receiver.name, "WATCHDOG_USEC": "2000000"])
        defer { latchd.kill() }
        #expect(!receiver.lines { $0 == "READY=1" }.isEmpty, "\(latchd.output)")
        for _ in 0..<3 { #expect(!receiver.lines { $0 == "WATCHDOG=1" }.isEmpty) }
        latchd.terminate()
        #expect(receiver.lines { $0 == "STOPPING=1" }.contains("STOPPING=1"))
        #expect(latchd.exitCode() == 0, "\(latchd.output)")
        // No later report contradicts it.
        #expect(receiver.next(within: 0)?.first?.hasPrefix("STATUS=stopping") ?? true)
    }
}

/// A node on a virtual loop, without peers, whose disk completes every write at once.
private struct OneNode {
    let node: LatchNode
    private let loop = EmbeddedEventLoop()

    init(members: UInt16) throws {
        node = try LatchNode.staged(NodeSettings(of: members), on: loop)
        node.startOnLoop()
    }

    /// Reports the node's state to a new receiver, with a beat every 10 ms.
    func attend(patience: TimeAmount) throws -> NotifyReceiver {
        let receiver = try NotifyReceiver()
        ServiceManager(environment: ["NOTIFY_SOCKET": receiver.name, "WATCHDOG_USEC": "20000"])?
            .attend(node, patience: patience)
        return receiver
    }

    /// Lets 10 ms pass, and returns the lines of their reports.
    func beat(_ receiver: NotifyReceiver) -> [String] {
        loop.advanceTime(by: .milliseconds(10))
        return receiver.drain()
    }
}
