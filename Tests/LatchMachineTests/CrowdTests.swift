import Foundation
import LatchMachine
import Testing

private let crowd = ProcessInfo.processInfo.environment["LATCH_CROWD"].flatMap(Int.init) ?? 0

/// A benchmark of latches and sessions. It runs only on request:
///
///     LATCH_CROWD=1000000 swift test -c release -Xswiftc -enable-testing --filter CrowdTests
@Suite("The cost of many latches", .serialized, .enabled(if: crowd > 0))
struct CrowdTests {
    private static func name(_ number: Int) -> PrimitiveName {
        PrimitiveName(namespace: "default", name: "order-\(number)")
    }

    private static func replica() -> Replica {
        var replica = Replica()
        replica.checksRestore = false
        replica.checksInvariants = false
        return replica
    }

    @Test("the cost of held latches: memory, snapshot and the slowest entry")
    func held() throws {
        let before = Self.residentBytes()
        var replica = Self.replica()
        var sessions: [SessionID] = []
        for number in 0..<crowd {
            let session = replica.open(Self.name(number), timeout: 60_000)
            replica.latch(session, 1, "host-\(number)-4711-9c1e", of: Self.name(number))
            sessions.append(session)
        }
        report("held latches", crowd, Self.residentBytes() - before)
        try measureSnapshot(replica)
        // Keep an image alive, as during the encoding of a snapshot. So every change copies the
        // nodes that it touches.
        let image = replica.machine.snapshotImage()
        var slowest = Duration.zero
        for number in stride(from: 0, to: crowd, by: max(1, crowd / 20_000)) {
            replica.time += 1
            let name = Self.name(number)
            let taken = Self.processorTime {
                replica.renew(sessions[number], upTo: 1, of: name)
                replica.latch(sessions[number], 2, "second", of: name)
                replica.apply(.closeSession(name, sessions[number]))
                _ = replica.open(Self.name(crowd + number))
            }
            slowest = max(slowest, taken)
        }
        print("  the slowest 4 entries took \(slowest), while an image was alive")
        #expect(image.lastApplied < replica.machine.lastApplied)
    }

    @Test("the cost of unused latches: memory, snapshot and the entries that forget them")
    func unused() throws {
        let before = Self.residentBytes()
        var replica = Self.replica()
        for number in 0..<crowd {
            let session = replica.open(Self.name(number))
            replica.latch(session, 1, "host-\(number)-4711-9c1e", of: Self.name(number))
            replica.apply(.closeSession(Self.name(number), session))
        }
        report("unused latches", crowd, Self.residentBytes() - before)
        try measureSnapshot(replica)
        replica.time += replica.limits.forgetAfterMilliseconds + 1
        var slowest = Duration.zero
        var entries = 0
        while replica.machine.hasOverdueWork(at: replica.time) {
            slowest = max(slowest, Self.processorTime { replica.apply(.expire([])) })
            entries += 1
        }
        print("  \(entries) entries forgot them, the slowest took \(slowest)")
        #expect(replica.machine.primitiveCount == 0)
    }

    private func measureSnapshot(_ replica: Replica) throws {
        var bytes: [UInt8] = []
        let image = replica.machine.snapshotImage()
        let encoding = Self.processorTime { bytes = image.encoded() }
        var restored: LatchMachine?
        let decoding = try Self.processorTime { restored = try LatchMachine(snapshot: bytes) }
        #expect(restored?.digest == replica.machine.digest)
        let freeing = Self.processorTime { restored = nil }
        print(
            "  snapshot: \(bytes.count / 1_000_000) MB, encoded in \(encoding), read in \(decoding), "
                + "freed in \(freeing)")
    }

    private func report(_ what: String, _ count: Int, _ bytes: Int) {
        print("\(count) \(what): \(bytes / 1_000_000) MB, \(bytes / count) bytes each")
    }

    /// Returns the processor time that `body` uses. The load of the machine does not matter.
    private static func processorTime(_ body: () throws -> Void) rethrows -> Duration {
        let began = clock()
        try body()
        return .microseconds(Int64(clock() - began))
    }

    /// The memory of this process. 0 if the system does not report it.
    private static func residentBytes() -> Int {
        let text = try? String(contentsOfFile: "/proc/self/statm", encoding: .utf8)
        let pages = text?.split(separator: " ").dropFirst().first.flatMap { Int($0) }
        return (pages ?? 0) * 4_096
    }
}
