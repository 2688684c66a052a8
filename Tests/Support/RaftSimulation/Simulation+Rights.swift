import LatchMachine
import LatchNode
import RaftCore
import Sockets

// Clients with certificates, and an administrator who changes their rights all the time.

extension Simulation {
    /// The client of this number as nodes know it. Some clients share a name.
    func caller(ofClient number: Int) -> Caller {
        let count = options.clients.identities
        return count == 0 ? .unchecked : caller(named: "c\(number % count)")
    }

    /// Somebody who may always do everything.
    var operatorCaller: Caller {
        options.clients.identities == 0 ? .unchecked : caller(named: AccessRule.administrator)
    }

    private func caller(named name: String) -> Caller {
        PeerIdentity(cluster: "sim", .client(name)).map { .known($0) } ?? .nobody("no name")
    }

    /// Gives everybody all rights to all latches, and then takes some away again and again. At the
    /// end everybody has them.
    func scheduleAdministrator(after pause: UInt64 = 0) {
        time.after(pause) { [self] in
            scheduleAdministrator(after: generator.draw(from: 20...300))
            submit(to: server(), .read(.access), as: operatorCaller) {
                [self] result in
                guard case .access(let access, _) = result else { return }
                changeRules(access)
            }
        }
    }

    private func changeRules(_ access: AccessRules) {
        // A lease may lose the right to one of its latches.
        let names = SimulatedClient.names.map(\.name)
        let latches = options.clients.leases > 0 ? names : ["*"]
        let covered =
            latches.map { PrimitiveName(namespace: "sim", name: $0) }
            + (keyClients.isEmpty ? [] : [KeyClient.latch])
        let all = (0..<options.clients.identities).flatMap { number in
            covered.map {
                AccessRule(
                    identity: "c\(number)", right: .operate, namespace: $0.namespace, latch: $0.name
                )
            }
        }
        let missing = all.filter { !access.rules.contains($0) }
        guard missing.isEmpty else {
            // A withdrawn grant ends only if the right stays away for a TTL.
            let waits = options.clients.leases > 0 && generator.happens(permille: 850)
            if !waits || areFaultsOver || missing.count > 1 {
                let lesser = access.rules.filter { !all.contains($0) && !guestRules.contains($0) }
                change(access.revision, adding: missing + guestRules, removing: lesser)
            }
            return
        }
        guard !areFaultsOver, generator.happens(permille: latches.count > 1 ? 800 : 400) else {
            return
        }
        let unused = names.dropFirst(options.clients.latchNames)
            .dropLast(min(options.clients.slots, 1))
        let isAimedAtKeys = !keyClients.isEmpty && options.clients.hasCrowdedWatches
        // A right that goes before the first watch begins would end none.
        if isAimedAtKeys, processes.allSatisfy(\.record.keySinks.isEmpty) { return }
        let spared = isAimedAtKeys ? names : Array(unused)
        let aims = all.filter { rule in
            options.clients.losesUsedRights ? isUsed(rule) : !spared.contains(rule.latch)
        }
        guard !aims.isEmpty else { return }
        // Only a lease with several latches shows whether a withdrawal takes too much.
        let partial = aims.filter { options.clients.losesUsedRights && isUsed($0, among: 2) }
        let rule = generator.pick(partial.isEmpty ? aims : partial)
        // The client may keep a lesser right.
        let lesser = generator.pick([[], [], [Right.observe], [Right.hold]]).map {
            AccessRule(
                identity: rule.identity, right: $0, namespace: rule.namespace, latch: rule.latch)
        }
        change(access.revision, adding: lesser, removing: [rule])
    }

    /// Whether a lease with at least so many latches needs the rule.
    private func isUsed(_ rule: AccessRule, among count: Int = 1) -> Bool {
        leaseClients.contains { client in
            guard let lease = client.lease, client.caller.name == rule.identity else {
                return false
            }
            let latches = Set(lease.wishes.values.map(\.request.latch.name))
            return latches.count >= count && latches.contains(rule.latch)
        }
    }

    /// The only right of a client that tries everything else.
    private var guestRight: Right { seed.isMultiple(of: 2) ? .observe : .hold }

    private var guestRules: [AccessRule] {
        ([SimulatedClient.names[0]] + (keyClients.isEmpty ? [] : [KeyClient.latch])).map {
            AccessRule(
                identity: "guest", right: guestRight, namespace: $0.namespace, latch: $0.name)
        }
    }

    /// Sends calls of every kind for which the caller never has the right, and reads.
    func scheduleGuest() {
        time.after(generator.draw(from: 10...150)) { [self] in
            guard !areClientsStopped else { return }
            scheduleGuest()
            let (guest, requests) = (caller(named: "guest"), guestRequests)
            if let lease = keyClients.first?.lease, generator.happens(permille: 500) {
                let stranger = generator.pick([guest, guest, caller(named: "stranger")])
                submit(to: server(), generator.pick(keyRequests(against: lease)), as: stranger)
            }
            switch generator.below(12) {
            case 0: askForCopy(as: guest)
            case 1: change(.resize(1), as: guest)
            case 2:
                // The right to the first latch does not cover the second.
                let names = [
                    SimulatedClient.names[0], PrimitiveName(namespace: "other", name: "a"),
                ]
                submit(to: server(), .command(.delete(names)), as: caller(ofClient: 0))
            default: submit(to: server(), generator.pick(requests), as: guest)  // default: open set
            }
        }
    }

    private var guestRequests: [SimulatedClient.Request] {
        let (own, other) = (SimulatedClient.names[0], SimulatedClient.names[1])
        let unheld = guestRight == .hold ? other : own
        var commands: [Command] = [
            .openSession(unheld, timeoutMilliseconds: 100),
            .join(unheld, 1, requestID: 0, participant: "guest"),
            Command.publish(unheld, 1, requestID: 0, fencingToken: 1, value: "").briefly,
            .acquire(Acquisition(unheld, lease: 1, requestID: 1, participant: "guest")),
            .delete([own]), .evict(own, participant: "shared", session: 0, fencingToken: 0),
            .handOverByOperator(own, fencingToken: 1, to: "shared"),
            .changeRules(of: 1, adding: [], removing: []), .withdraw(1, requestIDs: [1]),
        ]
        if !options.clients.themes.isEmpty {
            let group = Acquisition(own, lease: 1, requestID: 1, participant: "g", also: [other])
            let order = DrainOrder(own, fencingToken: 1, successor: nil, milliseconds: 1)
            commands += [.acquire(group), .drain(order)]
        }
        if options.clients.hasJobs { commands += [.job(own, .resume), .job(own, .expect(nil))] }
        if guestRight == .observe { commands.append(.grantLease(timeoutMilliseconds: 100)) }
        return commands.map { .command($0) } + [
            .renew(Renewal(primitive: unheld, session: 1, acknowledgedRequestID: 0, streams: [])),
            .read(.get(unheld, 1, requestID: 0)), .read(.view(other)), .read(.history(other)),
            .read(.history(own)), .read(.primitives(namespace: "sim")), .localView(other),
        ]
    }

    /// Calls of etcd's API with the lease and the key of another client. None of them may change
    /// these. The rule for a lock does not cover all keys that begin with its name.
    private func keyRequests(against id: KeyLeaseID) -> [SimulatedClient.Request] {
        let key = KeyClient.key(of: id)
        let wider = KeyRange(ByteString("lock"), end: ByteString("locl"))
        let put = KeyOperation.put(KeyPut(key, value: ByteString("mine"), lease: id))
        let commands: [KeyCommand] = [
            .grant(0, seconds: 86_401), .revoke(id), .transact(Transaction(else: [put])),
            .transact(Transaction(then: [put])),
            .transact(Transaction(then: [.delete(KeyClient.queue)])),
            .transact(Transaction(if: [KeyComparison(wider, .version, .equal)], then: [put])),
        ]
        let reads = [wider, KeyClient.queue].map {
            KeyQuery.read(Transaction(then: [.range(RangeQuery($0))]))
        }
        var requests: [SimulatedClient.Request] = [
            .renewKeys(id), .localKeys(reads[0]), .watchKeys(KeyInterest(wider, from: 0), {}),
        ]
        requests += commands.map { .command(.keyed($0)) }
        requests += (reads + [.leases, .timeToLive(id, listsKeys: true)]).map { .read(.keyed($0)) }
        return requests
    }

    private func change(
        _ revision: UInt64, adding: [AccessRule] = [], removing: [AccessRule] = []
    ) {
        let command = Command.changeRules(of: revision, adding: adding, removing: removing)
        submit(to: server(), .command(command), as: operatorCaller) { [self] _ in
            guard options.hasAmbushes, !removing.isEmpty, !areFaultsOver else { return }
            for client in leaseClients {
                if let id = client.lease?.id { client.flood(id) }
                // Most acquisitions would end before the next regular renewal.
                if options.clients.losesUsedRights { client.lease?.renewAt = 0 }
            }
        }
    }
}

extension SimulatedClient {
    /// Uses the session of another client. It must not exist for this one, on whatever node.
    func trySessionOfAnother() {
        let others = simulation.clients.filter { $0.caller != caller && $0.session != nil }
        guard let victim = others.first, let session = victim.session,
            simulation.generator.happens(permille: 200)
        else { return }
        let name = victim.name
        let request: Request
        switch simulation.generator.below(5) {
        case 0: request = .command(.closeSession(name, session))
        case 1:
            request = .command(
                .leave(name, session, requestID: 0, participant: "p\(victim.number)-\(session)"))
        case 2: request = .command(.join(name, session, requestID: 0, participant: "thief"))
        case 3: request = .read(.get(name, session, requestID: 0))
        default:  // default: open set (a draw)
            request = .renew(
                Renewal(
                    primitive: name, session: session, acknowledgedRequestID: 0, streams: []))
        }
        simulation.submitForeign(
            to: simulation.server(), request, caller)
    }
}

extension Simulation {
    /// Delivers a request for the session or lease of another client, and checks its answer.
    func submitForeign(
        to process: SimulatedProcess, _ request: SimulatedClient.Request, _ caller: Caller
    ) {
        time.after(generator.draw(from: 0...5)) { [self] in
            guard process.isAlive, let node = process.node, let edge = process.edge else { return }
            guard let request = process.level == 1 ? request.atLevelOne : request else { return }
            mark(.triedForeignSession)
            if let command = request.command { truth.copies.noteGiven(command, to: process.id) }
            let call = GivenCall(.request(request), to: process, by: caller, in: self)
            let sink = AnswerSink(call, loop: edge, onTwice: { [self] in failTwice() }) {
                [self] result in
                check { () throws(Violation) in
                    try require(
                        result.isOfNoSession, "I36 owners",
                        "\(process.id) answers \(request) of another client with \(result)")
                }
            }
            node.submit(request.forNode(sink, of: process, in: self), from: caller)
        }
    }
}

extension NodeResult {
    /// Whether it is what a session that does not exist gets.
    fileprivate var isOfNoSession: Bool {
        switch self {
        case .unknownSession, .failed, .renewed(false, _, nil): true
        case .answer(.refused(.unknownSession), _), .answer(.closed, _): true
        case .answer, .renewed, .latch, .view, .history, .latches, .jobs, .primitives, .access:
            false
        case .lease(let report): report.losses == nil
        }
    }
}
