/// The ways in which a participation differs from a plain lock.
package struct ParticipationMode: Sendable, Hashable {
    /// The largest number of latches in one request.
    package static let largestGroup: Int = 64

    package var isShared: Bool
    package var priority: Int
    /// The time that a holder of lower priority gets to drain. Nil: it is not asked.
    package var preempt: Duration?
    /// The further latches of a group, in the namespace of the first one.
    package var also: [String]
    /// Whether the participant may be preempted.
    package var isPreemptible: Bool
    /// Whether the program can end the work by force. A cancellation only asks a task to end.
    package var endsWork: Bool
    /// Whether no minimum interval counts from the term. Needs level 5.
    package var isExtra: Bool = false

    package init(
        shared: Bool = false, priority: Int = 0, preempt: Duration? = nil, also: [String] = [],
        preemptible: Bool = true, endsWork: Bool = false
    ) {
        (isShared, self.priority, self.preempt) = (shared, priority, preempt)
        (self.also, isPreemptible, self.endsWork) = (also, preemptible, endsWork)
    }

    /// Whether a preemptor only asks, and whether it also ends the grant when its time is over.
    var keepsGrant: Bool { isPreemptible && !hearsDrain }
    var hearsDrain: Bool { isPreemptible && (endsWork || priority != 0 || preempt != nil) }

    var isGroup: Bool { !also.isEmpty }

    /// Whether a plain Acquire can carry the request.
    var isPlain: Bool { !isShared && priority == 0 && preempt == nil && !isGroup }

    /// Refuses a request that makes no sense.
    /// - Throws: ``LatchError`` (`invalidArgument`).
    func check(with first: LatchName, slots: Int, minimumInterval: Duration) throws {
        guard !isPlain else { return }
        guard Int32(exactly: priority) != nil else {
            throw LatchError(.invalidArgument, "the priority must fit in 32 bits, not \(priority)")
        }
        if let preempt { try Drain.checked(preempt) }
        let options: [(isUsed: Bool, name: String)] = [
            (slots != 1, "slots"), (priority != 0, "priority"), (preempt != nil, "preemption"),
            (minimumInterval != .zero, "minimum interval"),
        ]
        if isShared || isGroup, let option = options.first(where: \.isUsed) {
            let subject: String = isGroup ? "a group of latches" : "a shared participant"
            throw LatchError(.invalidArgument, "\(subject) can have no \(option.name)")
        }
        guard preempt == nil || minimumInterval == .zero else {
            throw LatchError(
                .invalidArgument, "a request that preempts can have no minimum interval")
        }
        guard also.count < Self.largestGroup else {
            throw LatchError(
                .invalidArgument,
                "a group has at most \(Self.largestGroup) latches, not \(also.count + 1)")
        }
        var names: Set<LatchName> = [first]
        for name in also {
            guard names.insert(try LatchName(checking: name, namespace: first.namespace)).inserted
            else {
                throw LatchError(.invalidArgument, "the group names \(quoted(name)) twice")
            }
        }
    }
}
