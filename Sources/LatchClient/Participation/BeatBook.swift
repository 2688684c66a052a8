/// The schedule of all keep-alives of a process. It knows when each session is due, and which beats
/// wait for an answer. Pure: time is an argument.
package struct BeatBook: Sendable {
    package typealias Instant = ContinuousClock.Instant

    /// The largest number of sessions in one request.
    package static let mostSessions = 1_000
    /// The shortest time limit for an answer, however short the TTL is.
    package static let shortestPatience: Duration = .milliseconds(20)

    /// One request of the KeepAlive stream. It renews several sessions.
    package struct Beat: Hashable, Sendable {
        package let sequence: UInt64
        package let sentAt: Instant
        /// The keys of the sessions, in the order of the request.
        package let sessions: [UInt64]
    }

    private struct Entry {
        let schedule: KeepAliveSchedule
        var confirmedAt: Instant
        var dueAt: Instant
    }

    private var entries: [UInt64: Entry] = [:]
    private var outstanding: [(beat: Beat, probesAt: Instant?, stallsAt: Instant)] = []
    /// The unanswered beats of earlier streams, by sequence. Their answers still count.
    private var late: [UInt64: Beat] = [:]
    private var lastSequence: UInt64 = 0

    /// Creates a schedule without sessions.
    package init() {}

    package var isEmpty: Bool { entries.isEmpty }
    package var sessions: [UInt64] { entries.keys.sorted() }

    /// The back-off for the session with the shortest TTL.
    package var backoff: Backoff {
        entries.values.map(\.schedule).min { $0.ttl < $1.ttl }?.backoff
            ?? Backoff(initial: .milliseconds(10), maximum: .seconds(1))
    }

    /// Adds a session. The request that confirmed it was sent at `confirmedAt`.
    package mutating func add(
        _ key: UInt64, schedule: KeepAliveSchedule, confirmedAt: Instant
    ) {
        entries[key] = Entry(
            schedule: schedule, confirmedAt: confirmedAt, dueAt: confirmedAt + schedule.period)
    }

    /// Removes a session.
    package mutating func remove(_ key: UInt64) {
        entries[key] = nil
    }

    /// Removes all sessions. No sequence comes again, because an earlier stream may still answer.
    mutating func removeAll() {
        (entries, outstanding, late) = ([:], [], [:])
    }

    /// The moment when the next session is due.
    package var nextDue: Instant? { entries.values.map(\.dueAt).min() }

    /// The moment when the stream counts as stalled, unless an answer comes before.
    package var stallsAt: Instant? { outstanding.first?.stallsAt }

    /// The moment when an answer is slow: half of its time is over.
    var probesAt: Instant? { outstanding.first?.probesAt }

    /// Returns true once for a slow answer. The caller then probes the connections.
    mutating func takeProbe(at now: Instant) -> Bool {
        guard let probesAt, probesAt <= now else { return false }
        outstanding[0].probesAt = nil
        return true
    }

    /// The moment when the next beat is sent at the latest, on this stream or on the next one.
    package var wakeAt: Instant? { [nextDue, stallsAt].compactMap { $0 }.min() }

    /// Returns the next beat if a session is due. The caller must send it at `now`. The beat
    /// includes sessions that are due soon, so that there are fewer beats.
    package mutating func takeDue(at now: Instant) -> Beat? {
        guard let nextDue, nextDue <= now else { return nil }
        let due = entries.filter { $0.value.dueAt - $0.value.schedule.period / 8 <= now }
            .sorted { ($0.value.dueAt, $0.key) < ($1.value.dueAt, $1.key) }
            .prefix(Self.mostSessions)
        return take(due.map(\.key), at: now)
    }

    /// Returns a beat for these sessions. The caller must send it at `now`.
    package mutating func take(_ keys: [UInt64], at now: Instant) -> Beat {
        let due = keys.compactMap { key in entries[key].map { (key: key, value: $0) } }
        for (key, entry) in due { entries[key]?.dueAt = now + entry.schedule.period }
        lastSequence += 1
        let beat = Beat(sequence: lastSequence, sentAt: now, sessions: due.map(\.key))
        let patience = max(
            due.map(\.value.schedule.attemptTimeout).min() ?? .zero, Self.shortestPatience)
        outstanding.append((beat, now + patience / 2, now + patience))
        return beat
    }

    /// Returns the beat that the answer `sequence` belongs to. Nil if no beat waits for it. A
    /// stream answers in order, so earlier beats no longer wait either.
    package mutating func takeAnswered(_ sequence: UInt64) -> Beat? {
        guard let place = outstanding.firstIndex(where: { $0.beat.sequence == sequence }) else {
            return late.removeValue(forKey: sequence)
        }
        let beat = outstanding[place].beat
        outstanding.removeSubrange(...place)
        return beat
    }

    /// Leaves the stream. Sessions without an answer are due at once.
    /// - Returns: The unanswered beats, which count until ``forget(_:)``, and the longest TTL of
    ///   their sessions.
    @discardableResult
    package mutating func streamEnded(at now: Instant) -> (beats: [Beat], ttl: Duration) {
        defer { outstanding = [] }
        var ttl: Duration = .zero
        for (beat, _, _) in outstanding {
            late[beat.sequence] = beat
            for key in beat.sessions {
                entries[key]?.dueAt = now
                ttl = max(ttl, entries[key]?.schedule.ttl ?? .zero)
            }
        }
        return (outstanding.map(\.beat), ttl)
    }

    /// Drops beats whose stream is closed.
    mutating func forget(_ beats: [Beat]) {
        for beat in beats { late[beat.sequence] = nil }
    }

    /// Notes the answer for one session of `beat`. The session is due again soon, unless a node has
    /// confirmed it.
    /// - Parameter answer: Nil if the node has left the session out.
    package mutating func note(
        _ answer: Lifetime.Answer?, for key: UInt64, of beat: Beat, at now: Instant
    ) {
        guard var entry = entries[key], beat.sentAt > entry.confirmedAt else { return }
        if case .alive = answer {
            entry.confirmedAt = beat.sentAt
            entry.dueAt = max(entry.dueAt, beat.sentAt + entry.schedule.period)
        } else {
            entry.dueAt = min(entry.dueAt, now + entry.schedule.backoff.maximum)
        }
        entries[key] = entry
    }
}
