package import HistoryChecker
package import LatchMachine

/// All calls of the clients and their answers, with times of the true clock.
package struct History: Sendable {
    /// One call with all its attempts.
    ///
    /// It begins when its first attempt is sent. If each attempt has its own effect, it begins with
    /// the attempt that is answered.
    package struct Operation: Sendable {
        package enum Kind: Sendable {
            case command(Command)
            case renewal(Renewal)
            case get(PrimitiveName, SessionID?)
            case frame(PrimitiveName, StreamKey, Frame)
            case ofLease(Call)
        }
        package enum Result: Sendable {
            case answer(Answer)
            /// The command took effect. Its answer does not tell the state directly after it.
            case done
            case renewed(Bool)
            case state(LatchState?)
            case unknownSession
            case checked(CheckedOutcome)
            /// The call has had no effect.
            case dropped
        }
        package let client: Int
        package let kind: Kind
        /// The time in milliseconds.
        package fileprivate(set) var invoked: UInt64
        /// The time of the answer. Nil while the outcome is unknown.
        package var returned: UInt64?
        package var result: Result?
        /// The log index at which the call took effect.
        package var index: UInt64?
    }

    package private(set) var operations: [Operation] = []

    /// Adds a call that begins, and returns its number.
    mutating func begin(_ client: Int, _ kind: Operation.Kind, at now: UInt64) -> Int {
        operations.append(Operation(client: client, kind: kind, invoked: now))
        return operations.count - 1
    }

    /// Moves the beginning of a call to the time at which the answered attempt was sent.
    mutating func moveBegin(of number: Int, to time: UInt64) {
        operations[number].invoked = time
    }

    /// Adds one frame of a stream that its client asked for at `invoked`.
    mutating func noteFrame(
        _ frame: Frame, of key: StreamKey, _ name: PrimitiveName, by client: Int,
        invoked: UInt64, at now: UInt64
    ) {
        operations.append(
            Operation(
                client: client, kind: .frame(name, key, frame), invoked: invoked, returned: now,
                index: frame.index))
    }

    mutating func end(
        _ number: Int, _ result: Operation.Result, index: UInt64?, at now: UInt64
    ) {
        operations[number].returned = now
        operations[number].result = result
        operations[number].index = index
    }

    /// Notes that a call has had no effect, and never will.
    mutating func drop(_ number: Int) { operations[number].result = .dropped }

    /// Checks the log indexes of all calls (I11, I18): a call must not take effect before a call
    /// that had returned when it began.
    func check() throws(Violation) {
        var returns: [(time: UInt64, index: UInt64)] = []
        var calls: [(time: UInt64, index: UInt64, isRead: Bool)] = []
        for operation in operations {
            guard let returned = operation.returned, let index = operation.index else { continue }
            var isRead = false
            switch operation.kind {
            // A promised renewal shows the applied state.
            case .get, .ofLease(.renewLease): isRead = true
            case .frame: continue
            case .command, .renewal, .ofLease: break
            }
            returns.append((returned, index))
            calls.append((operation.invoked, index, isRead))
        }
        returns.sort { $0.time < $1.time }
        calls.sort { $0.time < $1.time }
        var highest: UInt64 = 0
        var position = 0
        for call in calls {
            while position < returns.count, returns[position].time < call.time {
                highest = max(highest, returns[position].index)
                position += 1
            }
            try require(
                call.isRead ? call.index >= highest : call.index > highest,
                "I18 no stale answer",
                "a call that began at \(call.time) stands at \(call.index), one that had returned "
                    + "before it at \(highest)")
        }
    }
}
