import Dispatch
import Foundation
import LocalMachine
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import Sockets

/// A name server in which every name is 127.0.0.1. A name that begins with "stuck" has no answer
/// until the test gives it.
private final class NameServer: Sendable {
    private let gate = DispatchSemaphore(value: 0)
    private let asked = Mutex<[String]>([])

    var questions: [String] { asked.withLock { $0 } }
    func answerOne() { gate.signal() }

    func lookUp(_ name: String) -> HostNames.Answer {
        asked.withLock { $0.append(name) }
        if name.hasPrefix("stuck") { gate.wait() }
        let address = Endpoint.loopback(port: 0).socketAddress
        return .success(address.map { [$0] } ?? [])
    }
}

/// Questions without threads. The test decides when each one is answered.
private final class OpenQuestions: Sendable {
    private let work = Mutex<[@Sendable () -> Void]>([])

    var count: Int { work.withLock { $0.count } }

    func names() -> HostNames {
        HostNames(askAgainAfter: .zero, lookUp: NameServer().lookUp) { [self] body in
            work.withLock { $0.append(body) }
            return true
        }
    }

    func answer(_ position: Int) throws {
        try #require(position < count)
        work.withLock { $0.remove(at: position) }()
    }
}

extension HostNames {
    fileprivate func answer(for name: String) async -> Answer {
        await withCheckedContinuation { continuation in
            _ = find(name) { continuation.resume(returning: $0) }
        }
    }
}

@Suite("Names of hosts", .timeLimit(.minutes(5)))
struct HostNamesTests {
    private let server = NameServer()
    private let names: HostNames
    private let loop = MultiThreadedEventLoopGroup.singleton.next()

    init() {
        let server = server
        names = HostNames(askAgainAfter: .seconds(3_600)) { server.lookUp($0) }
    }

    @Test("a name that has no answer keeps no other name waiting")
    func independent() async throws {
        async let slow = names.answer(for: "stuck")
        #expect(try await names.answer(for: "fast").get().count == 1)
        server.answerOne()
        #expect(try await slow.get().count == 1)
    }

    @Test("callers of one name share one look-up, and each gets the answer")
    func shared() async throws {
        let answers = AsyncStream.makeStream(of: HostNames.Answer.self)
        for _ in 0..<5 { _ = names.find("stuck") { answers.continuation.yield($0) } }
        server.answerOne()
        var count = 0
        for await answer in answers.stream {
            #expect(try answer.get().count == 1)
            count += 1
            if count == 5 { break }
        }
        #expect(server.questions == ["stuck"])
    }

    @Test("an answer that nobody waited for is there for the next caller")
    func lateAnswer() async throws {
        let ticket = names.find("stuck") { _ in Issue.record("it no longer waits") }
        #expect(names.stopWaiting(for: "stuck", ticket))
        #expect(!names.stopWaiting(for: "stuck", ticket))
        server.answerOne()
        #expect(try await names.answer(for: "stuck").get().count == 1)
        #expect(server.questions == ["stuck"])
    }

    @Test("a late answer lets the next attempt connect to a host with only IPv4")
    func lateAnswerServesBothFamilies() async throws {
        let open = OpenQuestions()
        let names = open.names()
        #expect(names.stopWaiting(for: "node1", names.find("node1") { _ in }))
        try open.answer(0)
        let resolver = NameResolver(on: loop, names: names)
        let six = resolver.initiateAAAAQuery(host: "node1", port: 7301)
        let four = resolver.initiateAQuery(host: "node1", port: 7301)
        resolver.cancelQueries()
        #expect(try await six.get().isEmpty)
        #expect(try await four.get().map(\.port) == [7301])
    }

    @Test("a question that hangs does not hide a name that exists by now")
    func asksAgain() throws {
        let open = OpenQuestions()
        let names = open.names()
        let told = Mutex<[Int]>([])
        for caller in 1...2 { _ = names.find("node1") { _ in told.withLock { $0.append(caller) } } }
        try open.answer(1)
        #expect(told.withLock { $0 } == [1, 2])
        // The old answer does not count for a new look-up.
        _ = names.find("node1") { _ in told.withLock { $0.append(3) } }
        try open.answer(0)
        #expect(told.withLock { $0 } == [1, 2])
        try open.answer(0)
        #expect(told.withLock { $0 } == [1, 2, 3])
    }

    @Test("repeated questions have a bound, and leave room for the first question of a name")
    func asksAgainWithinBound() throws {
        let open = OpenQuestions()
        let names = open.names()
        for round in 1...2 {
            for _ in 0..<500 { _ = names.find("node\(round)") { _ in } }
            _ = names.find("other") { _ in }
            #expect(open.count == HostNames.maximumLookUps + 1)
            while open.count > 0 { try open.answer(0) }
        }
    }

    @Test("look-ups have a bound, beyond which a name fails at once")
    func bounded() async {
        for number in 0..<HostNames.maximumLookUps { _ = names.find("stuck\(number)") { _ in } }
        let answer = await names.answer(for: "one-more")
        let reason = "64 other look-ups are not answered"
        #expect(answer == .failure(HostNames.Failure(name: "one-more", reason: reason)))
        for _ in 0..<HostNames.maximumLookUps { server.answerOne() }
    }

    @Test("the system knows localhost, and says why it does not know a name")
    func system() async throws {
        let addresses = try await HostNames.system.answer(for: "localhost").get()
        #expect(!addresses.isEmpty)
        #expect(addresses.allSatisfy { Endpoint($0)?.isLoopback != false })
        let failure = await #expect(throws: HostNames.Failure.self) {
            _ = try await HostNames.system.answer(for: "no..name").get()
        }
        #expect(failure?.description.hasPrefix("the name no..name cannot be resolved: ") == true)
    }

    @Test("on one event loop, a name without an answer holds up no connection to another name")
    func connections() async throws {
        let listener = try await ServerBootstrap(group: loop).listen(
            on: .loopback(port: 0), group: loop)
        let port = try #require(listener.localAddress?.port)
        let stuck = try #require(Endpoint(host: "stuck", port: port))
        let known = try #require(Endpoint(host: "known", port: port))
        let waiting = ClientBootstrap(group: loop).connectTimeout(.hours(1))
            .connect(to: stuck, resolver: NameResolver(on: loop, names: names))
        let channel = try await ClientBootstrap(group: loop).connectTimeout(.hours(1))
            .connect(to: known, resolver: NameResolver(on: loop, names: names)).get()
        #expect(channel.isActive)
        server.answerOne()
        try await waiting.get().close()
        try await channel.close()
        try await listener.close()
    }

    @Test("a connection that fails says in words why")
    func failures() async throws {
        func failure(_ host: String, _ port: Int) async throws -> ConnectFailure? {
            let endpoint = try #require(Endpoint(host: host, port: port))
            let limit: TimeAmount = host == "stuck" ? .milliseconds(100) : .hours(1)
            return await #expect(throws: ConnectFailure.self) {
                _ = try await ClientBootstrap(group: loop).connectTimeout(limit)
                    .connect(to: endpoint, resolver: NameResolver(on: loop, names: names)).get()
            }
        }
        let port = FreePorts.takeOne()
        let refused = try await failure("127.0.0.1", port)
        #expect(refused?.reason == "connection refused (nothing listens there)")
        #expect(refused?.isRefused == true)
        let named = try await failure("known", port)
        #expect(named?.reason == "127.0.0.1: connection refused (nothing listens there)")
        #expect(named?.isRefused == true)
        let unknown = try await failure("stuck", port)
        #expect(unknown?.reason == "the name stuck cannot be resolved: no name server answers")
        #expect(unknown?.isRefused == false)
        server.answerOne()
    }

    @Test(
        "a look-up without a thread or without an address fails with its reason",
        arguments: [(false, "the system has no more threads"), (true, "it has no address")])
    func noAddress(hasThread: Bool, reason: String) async throws {
        let empty = HostNames(
            lookUp: { _ in .success([]) },
            start: { work in
                if hasThread { work() }
                return hasThread
            })
        let endpoint = try #require(Endpoint(host: "a", port: 1))
        let failure = await #expect(throws: ListenFailure.self) {
            try await ServerBootstrap(group: loop).listen(on: endpoint, group: loop, names: empty)
        }
        #expect(failure?.reason == "the name a cannot be resolved: \(reason)")
    }

    @Test(
        "each error of a listener has its reason and its advice",
        arguments: [
            (EADDRNOTAVAIL, "does not have that address; configure one of its own"),
            (EACCES, "permission denied; ports below 1024"),
            (EINVAL, "invalid argument; check the listen address"),
        ] as [(Int32, String)])
    func advice(code: Int32, words: String) {
        let failure = ListenFailure(.loopback(port: 1), IOError(errnoCode: code, reason: "bind"))
        #expect(failure.description.contains(words))
    }

    @Test("a server gets the port of an earlier one that has closed its connections")
    func reusedPort() async throws {
        let endpoint = Endpoint.loopback(port: FreePorts.takeOne())
        for _ in 1...2 {
            let listener = try await ServerBootstrap(group: loop)
                .childChannelInitializer { $0.close() }.listen(on: endpoint, group: loop)
            let client = try await ClientBootstrap(group: loop)
                .connect(to: #require(listener.localAddress)).get()
            try await client.closeFuture.get()
            try await listener.close()
        }
    }

    @Test("a server listens on a name, and says what to do when it cannot be resolved")
    func listening() async throws {
        let known = try #require(Endpoint(host: "known", port: FreePorts.takeOne()))
        let listener = try await ServerBootstrap(group: loop).listen(
            on: known, group: loop, names: names, patience: .hours(1))
        #expect(listener.localAddress?.ipAddress == "127.0.0.1")
        try await listener.close()
        let stuck = try #require(Endpoint(host: "stuck", port: 7301))
        let failure = await #expect(throws: ListenFailure.self) {
            try await ServerBootstrap(group: loop).listen(
                on: stuck, group: loop, names: names, patience: .milliseconds(50))
        }
        #expect(
            failure?.description
                == "cannot listen on stuck:7301: the name stuck cannot be resolved: no name server "
                + "answers; configure one of this machine's IP addresses, or 0.0.0.0 for all")
        server.answerOne()
    }
}
