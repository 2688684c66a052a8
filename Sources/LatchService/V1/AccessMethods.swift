import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import Sockets
import SwiftProtobuf

// `latchd.v1.Cluster`: who may do what.
extension LatchService {
    var accessMethods: [Method] {
        [
            method("Cluster/GetAccess", getAccess),
            method("Cluster/ChangeAccess", changeAccess),
        ]
    }

    /// Administrators see everything, and others the rules that count for them.
    @Sendable private func getAccess(_ call: Call, _ request: Latchd_V1_GetAccessRequest) {
        let caller = call.caller.name
        let sink = call.sink { result throws(Failure) in
            guard case .access(let access, let index) = result else { return nil }
            let isAdministrator = caller.map { access.allows($0, .admin, on: nil) } ?? true
            var response = Latchd_V1_GetAccessResponse()
            response.caller = caller ?? ""
            response.revision = access.revision
            response.index = index
            let rules = isAdministrator ? access.rules : access.rules(for: caller ?? "")
            response.rules = rules.map(Latchd_V1_AccessRule.init)
            if isAdministrator {
                response.changes = access.changes.map(Latchd_V1_AccessChange.init)
            }
            guard request.hasQuestion else { return response }
            let question = request.question
            guard isAdministrator || question.identity == caller else {
                throw Failure(
                    NodeFailure.denied(Denial(caller: caller ?? "", right: .admin, latch: nil)))
            }
            let name = PrimitiveName(namespace: question.namespace, name: question.latch)
            let right = try Right(checking: question.right)
            response.allowed =
                right == .admin
                ? access.allows(question.identity, right, on: nil)
                : access.allows(question.identity, right, asking: name)
            return response
        }
        node.submit(.read(.access, sink), from: call.caller)
    }

    @Sendable private func changeAccess(
        _ call: Call, _ request: Latchd_V1_ChangeAccessRequest
    ) throws(Failure) {
        var (added, removed): ([AccessRule], [AccessRule]) = ([], [])
        for rule in request.added { added.append(try AccessRule(adding: rule)) }
        for rule in request.removed { removed.append(try AccessRule(checking: rule)) }
        let sink = call.sink { result in
            guard case .answer(.done, let index) = result else { return nil }
            return Latchd_V1_ChangeAccessResponse.with { $0.index = index }
        }
        let command = Command.changeRules(
            of: request.revision, adding: added, removing: removed)
        node.submit(.command(command, sink), from: call.caller)
    }
}

extension Right {
    fileprivate init(checking right: Latchd_V1_Right) throws(Failure) {
        switch right {
        case .observe: self = .observe
        case .hold: self = .hold
        case .operate: self = .operate
        case .admin: self = .admin
        case .unspecified, .UNRECOGNIZED:
            throw .invalid("right is missing: use observe, hold, operate or admin")
        }
    }

    fileprivate var wire: Latchd_V1_Right {
        switch self {
        case .observe: .observe
        case .hold: .hold
        case .operate: .operate
        case .admin: .admin
        }
    }
}

extension AccessRule {
    /// Checks a new rule. A stored one that matches nobody can still be removed.
    init(adding rule: Latchd_V1_AccessRule) throws(Failure) {
        try self.init(checking: rule)
        if let objection = objectionToRule(identity: identity, namespace: namespace) {
            throw .invalid(objection)
        }
    }

    fileprivate init(checking rule: Latchd_V1_AccessRule) throws(Failure) {
        self.init(
            identity: rule.identity, right: try Right(checking: rule.right),
            namespace: rule.namespace, latch: rule.latch)
        if let problem { throw .invalid(printableLine(problem)) }
    }
}

extension Latchd_V1_AccessRule {
    fileprivate init(_ rule: AccessRule) {
        self.init()
        identity = rule.identity
        right = rule.right.wire
        namespace = rule.namespace
        latch = rule.latch
    }
}

extension Latchd_V1_AccessChange {
    fileprivate init(_ change: AccessChange) {
        self.init()
        added = change.added.map(Latchd_V1_AccessRule.init)
        removed = change.removed.map(Latchd_V1_AccessRule.init)
        by = change.by
        wallTimeMs = change.wallTimeMilliseconds
    }
}

extension Denial {
    /// The refusal, with the command that changes it.
    var text: String {
        let isStranger = caller == AccessRule.anonymous
        if right == .admin, latch == nil {
            return isStranger
                ? "this needs the certificate of an administrator: latchctl --tls admin"
                : "\(caller) needs the right admin for this. An administrator has it"
        }
        let remedy = isStranger ? " Show your certificate: latchctl --tls DIRECTORY." : ""
        // A request for a lease names no latch.
        guard let latch else {
            return
                "\(caller) may not \(right) any latch.\(remedy) An administrator can change that:"
                + "\n  latchctl access allow \(shellWord(caller)) \(right) LATCH"
        }
        let refused =
            "\(caller) may not \(right) \(shellWord(shortened(latch.name, to: 80))).\(remedy)"
        // A rule reads * as a pattern, so it would give more than this right.
        guard !"\(latch)".utf8.contains(UInt8(ascii: "*")) else {
            return "\(refused) No rule can name a latch with * alone: an administrator can allow "
                + "the begin of its name"
        }
        let command = latchctlCommand(
            "access allow", [caller, "\(right)", latch.name], namespace: latch.namespace)
        let text = command.map { "\(refused) An administrator can change that:\n  \($0)" }
        // A command that is cut on its way would name another latch.
        guard let text, GRPCStatus.arrivesWhole(text) else {
            return "\(refused) An administrator can change that with latchctl access apply"
        }
        return text
    }
}
