/// The schedule of all keep-alives of a process. It knows when each session is due, and which beats
/// wait for an answer. Each stream is one try of its ``Race``. Pure: time is an argument.
package struct BeatBook: Sendable {
    package typealias Instant = ContinuousClock.Instant

    /// The largest number of sessions in one request.
    package static let mostSessions = 1_000

    /// One request of a KeepAlive stream. It renews several sessions.
    package struct Beat: Hashable, Sendable {
        package let sequence: UInt64
        package let stream: UInt64
        package let sentAt: Instant
        /// The keys of the sessions, in the order of the request.
        package let sessions: [UInt64]
        /// The longest TTL of those sessions. A later answer proves nothing.
        let ttl: Duration
    }

    /// The meaning of an answer for its stream.
    package enum Verdict: Sendable {
        /// The stream carries the next beats.
        case won
        /// Its node could not renew.
        case failed
        /// Its race was decided before.
        case late
    }

    private struct Entry {
        let schedule: KeepAliveSchedule
        var confirmedAt: Instant
        var dueAt: Instant
        /// The stream whose beat has moved `dueAt`.
        var stream: UInt64?
    }

    private var entries: [UInt64: Entry] = [:]
    /// The unanswered beats of all streams, oldest first.
    private(set) var outstanding: [Beat] = []
    private(set) var race: Race = Race()
    private var lastSequence: UInt64 = 0

    /// Creates a schedule without sessions.
    package init() {}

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
        (entries, outstanding, race) = ([:], [], Race())
    }

    /// The moment when the next session is due.
    package var nextDue: Instant? { entries.values.map(\.dueAt).min() }

    /// The moment for a further stream. Nil while no beat is unconfirmed.
    package var nextTry: Instant? {
        entries.values.compactMap { race.due($0.schedule, end: $0.confirmedAt + $0.schedule.work) }
            .min()
    }

    /// Returns the beats that are due. The caller must send them at `now`. They include sessions
    /// that are due soon, so that there are fewer beats.
    package mutating func takeDue(on stream: UInt64, at now: Instant) -> [Beat] {
        guard let nextDue, nextDue <= now else { return [] }
        let due = entries.filter { $0.value.dueAt - $0.value.schedule.period / 8 <= now }
        for (key, entry) in due {
            entries[key]?.dueAt = now + entry.schedule.period
            entries[key]?.stream = stream
        }
        return take(due.keys.sorted(), on: stream, at: now)
    }

    /// Returns the beats for a further stream. They renew all sessions, the shortest TTL first. A
    /// stream answers in order, and the renewal of a long lease may have to wait for a disk.
    package mutating func takeAll(on stream: UInt64, at now: Instant) -> [Beat] {
        Dictionary(grouping: entries, by: \.value.schedule.ttl).sorted { $0.key < $1.key }
            .flatMap { take($0.value.map(\.key).sorted(), on: stream, at: now) }
    }

    private mutating func take(_ keys: [UInt64], on stream: UInt64, at now: Instant) -> [Beat] {
        if race.open[stream] == nil { race.sent(stream, at: now) }
        let ttl: Duration = keys.compactMap { entries[$0]?.schedule.ttl }.max() ?? .zero
        let beats: [Beat] = stride(from: 0, to: keys.count, by: Self.mostSessions).map { start in
            lastSequence += 1
            return Beat(
                sequence: lastSequence, stream: stream, sentAt: now,
                sessions: Array(keys[start...].prefix(Self.mostSessions)), ttl: ttl)
        }
        outstanding += beats
        return beats
    }

    /// Notes the answer to `beat`. A stream answers in order, so its earlier beats no longer wait.
    /// - Parameter decided: The sessions that the cluster has renewed or ended.
    package mutating func answer(_ beat: Beat, decided: Set<UInt64>, at now: Instant) -> Verdict {
        let undecided: [UInt64] = beat.sessions.filter {
            entries[$0] != nil && !decided.contains($0)
        }
        outstanding.removeAll { $0.stream == beat.stream && $0.sequence <= beat.sequence }
        if decided.isEmpty, !undecided.isEmpty {
            leave(beat.stream)
            return .failed
        }
        for key in decided {
            guard var entry = entries[key] else { continue }
            entry.confirmedAt = max(entry.confirmedAt, beat.sentAt)
            entry.dueAt = max(entry.dueAt, beat.sentAt + entry.schedule.period)
            entries[key] = entry
        }
        guard race.open[beat.stream] != nil else { return .late }
        for loser in race.open.keys where loser != beat.stream { leave(loser) }
        race.confirmed(beat.stream, at: now)
        for key in undecided {
            guard let entry = entries[key] else { continue }
            entries[key]?.dueAt = now + entry.schedule.pause
        }
        if let next = outstanding.first(where: { $0.stream == beat.stream }) {
            race.sent(next.stream, at: next.sentAt)
        }
        return .won
    }

    /// Drops the beats of a stream that is closed.
    package mutating func streamEnded(_ stream: UInt64) {
        leave(stream)
        outstanding.removeAll { $0.stream == stream }
    }

    /// Takes a stream out of the race. Its beats delay no other beat, but their answers count.
    private mutating func leave(_ stream: UInt64) {
        race.failed(stream)
        for (key, entry) in entries where entry.stream == stream {
            entries[key]?.dueAt = entry.confirmedAt + entry.schedule.period
        }
    }
}
