import GRPCCore
import LatchAPI
import SwiftProtobuf

/// The rights of everybody, as `latchctl access` shows and changes them.
package struct AccessRules: Sendable {
    /// A kind of calls. Each right contains those before it.
    package enum Right: String, Sendable, CaseIterable {
        case observe
        case hold
        case operate
        case admin
    }

    package struct Rule: Hashable, Sendable {
        package var identity: String
        package var right: Right
        package var namespace: String
        package var latch: String

        package init(identity: String, right: Right, namespace: String, latch: String) {
            self.identity = identity
            self.right = right
            self.namespace = namespace
            self.latch = latch
        }

        /// Whether both rules are for the same identity and the same latches.
        package func hasLatches(of other: Self) -> Bool {
            haveSameBytes(
                [identity, namespace, latch], [other.identity, other.namespace, other.latch])
        }

        package static func == (left: Self, right: Self) -> Bool {
            left.right == right.right && left.hasLatches(of: right)
        }
    }

    package struct Change: Sendable {
        package let added: [Rule]
        package let removed: [Rule]
        package let by: String
        /// The time since 1970.
        package let wallTime: Duration
    }

    /// The name by which rules know this client. Nil if the cluster has no certificates: the rules
    /// then have no effect.
    package let caller: String?
    package let rules: [Rule]
    /// The newest changes, oldest first. Empty unless this client is an administrator.
    package let changes: [Change]
    /// The answer to the question, if there was one.
    package let isAllowed: Bool
    /// The number of changes so far.
    package let revision: UInt64
}

/// The result of a change of the rules.
package struct AccessOutcome: Sendable {
    package let rules: [AccessRules.Rule]
    /// The number of members that have applied the change.
    package let done: Int
    package let members: ClusterStatus
    /// Whether the cluster has certificates. Without them the rules have no effect.
    package let hasEffect: Bool
}

extension LatchCluster {
    /// Reads the rules.
    ///
    /// - Parameter question: Asks whether the rules allow this. Nil: no question.
    package func access(asking question: AccessRules.Rule? = nil) async throws -> AccessRules {
        let request = Latchd_V1_GetAccessRequest.with { request in
            if let question { request.question = question.wire }
        }
        let response = try await calls.perform(calls.plan) {
            try await $0.cluster.getAccess(request, options: $0.options)
        }
        return AccessRules(
            caller: response.caller.isEmpty ? nil : response.caller,
            rules: response.rules.compactMap(AccessRules.Rule.init),
            changes: response.changes.map(AccessRules.Change.init), isAllowed: response.allowed,
            revision: response.revision)
    }

    /// Changes the rules. If somebody else changes them at the same time, `edit` gets the new ones.
    package func changeAccess(
        _ edit: ([AccessRules.Rule]) -> [AccessRules.Rule]
    ) async throws -> AccessOutcome {
        while true {
            let access = try await access()
            let rules: [AccessRules.Rule] = edit(access.rules)
            let (old, new) = (Set(access.rules), Set(rules))
            let request = Latchd_V1_ChangeAccessRequest.with {
                $0.revision = access.revision
                $0.added = new.subtracting(old).map(\.wire)
                $0.removed = old.subtracting(new).map(\.wire)
            }
            let index = try await calls.perform(calls.plan) { attempt -> UInt64? in
                do {
                    let response: Latchd_V1_ChangeAccessResponse = try await calls.write(
                        ClusterMethod.ChangeAccess.descriptor, request, in: attempt
                    ).response
                    return response.index
                } catch let error as RPCError
                    where Refusal(trailers: error.metadata)?.reason == .rulesMoved
                {
                    return nil
                }
            }
            if let index {
                let (done, members) = try await nodes(at: index)
                return AccessOutcome(
                    rules: rules, done: done, members: members, hasEffect: access.caller != nil)
            }
        }
    }

    /// Waits until every node that answers has applied an entry.
    private func nodes(at index: UInt64) async throws -> (done: Int, members: ClusterStatus) {
        let deadline = ContinuousClock.now + calls.settings.timeout
        while true {
            let members: ClusterStatus = try await status().membersOnly
            let answers = members.nodes.compactMap(\.status?.lastApplied)
            let done = answers.count { $0 >= index }
            if done == answers.count || ContinuousClock.now >= deadline {
                return (done, members)
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}

extension AccessRules.Rule {
    fileprivate var wire: Latchd_V1_AccessRule {
        .with {
            $0.identity = identity
            $0.right =
                switch right {
                case .observe: .observe
                case .hold: .hold
                case .operate: .operate
                case .admin: .admin
                }
            $0.namespace = namespace
            $0.latch = latch
        }
    }

    /// Nil if this version does not know the right.
    fileprivate init?(_ rule: Latchd_V1_AccessRule) {
        switch rule.right {
        case .observe: right = .observe
        case .hold: right = .hold
        case .operate: right = .operate
        case .admin: right = .admin
        case .unspecified, .UNRECOGNIZED: return nil
        }
        identity = rule.identity
        namespace = rule.namespace
        latch = rule.latch
    }
}

extension AccessRules.Change {
    fileprivate init(_ change: Latchd_V1_AccessChange) {
        added = change.added.compactMap(AccessRules.Rule.init)
        removed = change.removed.compactMap(AccessRules.Rule.init)
        by = change.by
        wallTime = .milliseconds(change.wallTimeMs)
    }
}
