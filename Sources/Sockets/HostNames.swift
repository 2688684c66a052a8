package import NIOCore
import Synchronization

#if canImport(Darwin)
import Darwin
#elseif canImport(Musl)
import Musl
#else
import Glibc
#endif

/// Looks up the addresses of host names.
///
/// The system's look-up blocks its thread while a name server is silent, often for 10 s or more. So
/// each question has its own thread, and a name without an answer delays no other one. Callers with
/// the same name share one look-up.
///
/// A question about a name that does not exist yet can hang for a minute, although a new question
/// would succeed. Containers that start together meet this. So a new caller of a slow look-up asks
/// again, and the first answer counts.
package final class HostNames: Sendable {
    /// The reason why a name has no address.
    package struct Failure: Error, Equatable, CustomStringConvertible {
        package let name: String
        package let reason: String

        package init(name: String, reason: String) {
            self.name = name
            self.reason = reason
        }

        package var description: String { "the name \(name) cannot be resolved: \(reason)" }
    }

    package typealias Answer = Result<[SocketAddress], Failure>

    private struct LookUp {
        /// The ticket of its first caller.
        let id: UInt64
        var lastAsked: ContinuousClock.Instant
        var waiting: [UInt64: @Sendable (Answer) -> Void]
        /// An answer that came after all callers had stopped waiting. The next caller gets it.
        var unclaimed: (answer: Answer, at: ContinuousClock.Instant)?
    }

    private struct State {
        var lookUps: [String: LookUp] = [:]
        var lastTicket: UInt64 = 0
        var threads = 0
    }

    /// The largest number of look-ups at the same time. They ask again only while fewer threads
    /// than this run, so there are at most twice as many threads.
    package static let maximumLookUps = 64
    /// How long an unclaimed answer stays valid.
    private static let freshness = Duration.seconds(10)

    /// Looks up names as the system does: with its name servers, `/etc/hosts` and so on.
    package static let system = HostNames(lookUp: askSystem)

    private let lookUp: @Sendable (String) -> Answer
    private let start: @Sendable (@escaping @Sendable () -> Void) -> Bool
    private let askAgainAfter: Duration
    private let state = Mutex(State())

    /// - Parameters:
    ///   - askAgainAfter: The time without an answer after which a new caller asks again.
    ///   - lookUp: Returns the addresses of a name, with port 0. It may block.
    ///   - start: Starts work that may block. It returns false if it cannot.
    package init(
        askAgainAfter: Duration = .seconds(5), lookUp: @escaping @Sendable (String) -> Answer,
        start: @escaping @Sendable (@escaping @Sendable () -> Void) -> Bool = runOnThread
    ) {
        self.start = start
        self.askAgainAfter = askAgainAfter
        self.lookUp = lookUp
    }

    /// Calls `body` once with the addresses of `name`. This may be on any thread, and before the
    /// method returns.
    ///
    /// - Returns: The ticket for ``stopWaiting(for:_:)``.
    package func find(_ name: String, _ body: @escaping @Sendable (Answer) -> Void) -> UInt64 {
        let now = ContinuousClock.now
        // `next` runs outside the lock. Nil: another look-up will answer.
        let (ticket, next) = state.withLock { state -> (UInt64, (() -> Void)?) in
            state.lastTicket += 1
            let ticket = state.lastTicket
            state.lookUps = state.lookUps.filter { _, lookUp in
                lookUp.unclaimed.map { now - $0.at < Self.freshness } ?? true
            }
            if let known = state.lookUps[name] {
                if let (answer, _) = known.unclaimed {
                    state.lookUps[name] = nil
                    return (ticket, { body(answer) })
                }
                state.lookUps[name]?.waiting[ticket] = body
                guard now - known.lastAsked >= askAgainAfter, state.threads < Self.maximumLookUps
                else { return (ticket, nil) }
                state.lookUps[name]?.lastAsked = now
                state.threads += 1
                return (ticket, { [self] in ask(name, for: known.id) })
            }
            guard state.lookUps.count < Self.maximumLookUps else {
                let reason = "\(Self.maximumLookUps) other look-ups are not answered"
                return (ticket, { body(.failure(Failure(name: name, reason: reason))) })
            }
            state.lookUps[name] = LookUp(id: ticket, lastAsked: now, waiting: [ticket: body])
            state.threads += 1
            return (ticket, { [self] in ask(name, for: ticket) })
        }
        next?()
        return ticket
    }

    private func ask(_ name: String, for id: UInt64) {
        let hasBegun = start { [self] in finish(name, id, lookUp(name)) }
        if !hasBegun {
            finish(
                name, id, .failure(Failure(name: name, reason: "the system has no more threads")))
        }
    }

    /// Stops waiting for an answer. The look-up itself continues.
    ///
    /// - Returns: Whether the caller still waited. If so, its `body` is never called.
    package func stopWaiting(for name: String, _ ticket: UInt64) -> Bool {
        state.withLock { $0.lookUps[name]?.waiting.removeValue(forKey: ticket) != nil }
    }

    private func finish(_ name: String, _ id: UInt64, _ answer: Answer) {
        let waiting = state.withLock { state -> [UInt64: @Sendable (Answer) -> Void] in
            state.threads -= 1
            guard var open = state.lookUps[name], open.id == id, open.unclaimed == nil else {
                return [:]
            }
            open.unclaimed = (answer, .now)
            state.lookUps[name] = open.waiting.isEmpty ? open : nil
            return open.waiting
        }
        // Answer the callers in the order in which they asked.
        for (_, body) in waiting.sorted(by: { $0.key < $1.key }) { body(answer) }
    }
}

// MARK: The system's look-up

extension HostNames {
    private static func askSystem(_ name: String) -> Answer {
        var hints = addrinfo()
        hints.ai_protocol = Int32(IPPROTO_TCP)
        var found: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(name, nil, &hints, &found)
        guard code == 0 else {
            return .failure(Failure(name: name, reason: String(cString: gai_strerror(code))))
        }
        defer { freeaddrinfo(found) }
        var addresses: [SocketAddress] = []
        var next = found
        while let info = next?.pointee {
            next = info.ai_next
            guard let bytes = UnsafeRawPointer(info.ai_addr) else { continue }
            switch NIOBSDSocket.AddressFamily(rawValue: info.ai_family) {
            case .inet: addresses.append(.init(bytes.load(as: sockaddr_in.self), host: name))
            case .inet6: addresses.append(.init(bytes.load(as: sockaddr_in6.self), host: name))
            // default: open set, systems have other families
            default: break
            }
        }
        return .success(addresses)
    }

    private final class Work: Sendable {
        let body: @Sendable () -> Void
        init(_ body: @escaping @Sendable () -> Void) { self.body = body }
    }

    /// Runs `body` on a new detached thread, so that it cannot delay the end of the process.
    /// Returns false if the system has no more threads.
    private static func runOnThread(_ body: @escaping @Sendable () -> Void) -> Bool {
        let work = Unmanaged.passRetained(Work(body))
        #if canImport(Darwin)
        var thread: pthread_t?
        #else
        var thread = pthread_t()
        #endif
        let code = pthread_create(
            &thread, nil,
            { argument in
                let work: UnsafeMutableRawPointer? = argument
                pthread_detach(pthread_self())
                if let work { Unmanaged<Work>.fromOpaque(work).takeRetainedValue().body() }
                return nil
            }, work.toOpaque())
        if code != 0 { work.release() }
        return code == 0
    }
}
