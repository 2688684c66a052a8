import LatchNode
import RaftCore
import Sockets

// People who add, remove and replace servers, and make mistakes.

struct Staff {
    /// The number of machines that want to join and have no answer yet.
    var joining = 0
    /// The number of machines that joined or tried to.
    var joins = 0
    /// Whether somebody removed a member although the others could not stand one more loss.
    var hasForced = false
    var isIdle: Bool { joining == 0 }
}

extension Simulation {
    private enum Wish: CaseIterable {
        case join, loseDisk, remove, resize, move, mistake, upgrade
    }

    private func weight(of wish: Wish) -> Int {
        switch wish {
        case .join: options.members.join
        case .loseDisk: options.members.loseDisk
        case .remove: options.members.remove
        case .resize: options.members.resize
        case .move: options.members.move
        case .mistake: options.members.mistake
        case .upgrade: options.members.upgrade
        }
    }

    func scheduleStaff() {
        guard options.members.isOn else { return }
        time.after(generator.draw(from: options.members.pauseMilliseconds)) { [self] in
            guard !areFaultsOver else { return }
            scheduleStaff()
            let bag = Wish.allCases.flatMap { Array(repeating: $0, count: weight(of: $0)) }
            switch generator.pick(bag) {
            case .join: join(number: UInt16(options.serverCount + staff.joins + 1))
            case .loseDisk: loseDisk()
            case .remove: remove()
            case .resize: change(.resize(generator.pick([1, 3, 3, 5, 7])))
            case .move: move()
            case .upgrade: upgrade()
            case .mistake:
                // A copied configuration file: the number of a server that may be alive.
                join(number: generator.pick(members.newest.members).id.number, isMistake: true)
            }
        }
    }

    // MARK: Joining

    /// A new machine asks the cluster to admit it, until it has an answer.
    func join(number: UInt16, isMistake: Bool = false, after delay: UInt64 = 0) {
        guard staff.joins < options.members.joinLimit else { return }
        staff.joins += 1
        staff.joining += 1
        let wish = Member(
            id: ServerID(number),
            kind: generator.happens(permille: 150) ? .observer : .learner,
            disk: generator.next(), peer: "?")
        time.after(delay) { [self] in
            trace.note("a machine wants to join as \(number)")
            ask(to: wish, isMistake, attempt: 1)
        }
    }

    /// - Parameter leader: The server that can decide, if another one has named it.
    private func ask(
        to join: Member, _ isMistake: Bool, attempt: Int, at leader: ServerID? = nil
    ) {
        let isGivenUp =
            attempt > 20 && !areFaultsOver && options.trial == nil
            && generator.happens(permille: 100)
        guard !isGivenUp else { return staff.joining -= 1 }
        let process = server(at: leader.flatMap { positions[$0] })
        var isAnswered = false
        // The answer may be lost after the server was admitted.
        time.after(generator.draw(from: 100...800)) { [self] in
            guard !isAnswered else { return }
            isAnswered = true
            ask(to: join, isMistake, attempt: attempt + 1)
        }
        submit(.join(join), to: process) { [self] answer in
            guard !isAnswered else { return }
            switch answer {
            case .done(let configuration):
                guard let member = configuration.members.first(where: { $0.disk == join.disk })
                else { return }
                isAnswered = true
                if attempt > 1 { mark(.repeatedJoin) }
                admit(member)
            case .refused(.numberInUse):
                mark(.refusedNumber)
                let isUsed = present.contains { $0.id.number == join.id.number }
                guard isMistake || isUsed else { return }
                isAnswered = true
                staff.joining -= 1
            case .refused(.notNow(let leader?)):
                isAnswered = true
                time.after(generator.draw(from: 20...100)) { [self] in
                    ask(to: join, isMistake, attempt: attempt, at: leader)
                }
            case .refused(.needsVoter):
                // The operator follows the advice of the message.
                isAnswered = true
                var learner = join
                learner.kind = .learner
                ask(to: learner, isMistake, attempt: attempt + 1)
            case .refused:
                break
            }
        }
    }

    /// The machine has its id. Only now does it create its disk.
    private func admit(_ member: Member) {
        staff.joining -= 1
        check { () throws(Violation) in
            try require(
                positions[member.id] == nil, "I31 one disk for an id",
                "\(member.id) was given to two machines")
        }
        guard positions[member.id] == nil else { return }
        mark(.joined)
        if member.kind == .observer { mark(.observerJoined) }
        if processes.contains(where: { $0.id.number == member.id.number }) { mark(.joinedAgain) }
        trace.note("\(member.id) has joined")
        start(add(member.id, diskID: member.disk))
        if options.hasAmbushes { askForCopy(as: operatorCaller, from: processes.count - 1) }
    }

    // MARK: Losing and removing

    /// Loses one disk for ever. A new machine often takes the place.
    ///
    /// The promise is about one lost disk: all other voters must have theirs, in every
    /// configuration that may be in force, and there must be three (I32).
    private func loseDisk() {
        guard !staff.hasForced else { return }
        let configurations = configurationsInForce
        let victims = present.filter { process in
            !process.isImpostor
                && configurations.allSatisfy { configuration in
                    configuration[process.id] == nil
                        || configuration.voters.count >= 3
                            && configuration.voters.allSatisfy {
                                self.process(of: $0)?.isGone == false
                            }
                }
        }
        guard !victims.isEmpty else { return }
        let leaders = victims.filter(isLeader)
        let victim =
            leaders.isEmpty || generator.happens(permille: 600)
            ? generator.pick(victims) : generator.pick(leaders)
        mark(isLeader(victim) ? .lostDiskOfLeader : .lostDisk)
        trace.note("the disk of \(victim.id) is lost")
        victim.isGone = true
        victim.goneSince = now
        crash(victim, survivors: nil)
        if generator.happens(permille: 200), isKnownEverywhere(victim) {
            return bootstrapAgain(victim)
        }
        guard generator.happens(permille: 800) else { return }
        join(number: victim.id.number, after: generator.draw(from: 0...1_500))
    }

    /// Whether every other server knows which disk the server had.
    private func isKnownEverywhere(_ victim: SimulatedProcess) -> Bool {
        present.allSatisfy { process in
            let image = process.disk.image
            let configuration =
                image.entries.last(where: \.isConfiguration)
                .flatMap { try? ClusterConfiguration(decoding: $0.payload) }
                ?? image.snapshot?.configuration
            return configuration?[victim.id]?.disk == victim.diskID
        }
    }

    /// The mistake of a person who repeats the very first start with an empty disk. The others must
    /// not listen: it would vote as if it had never voted.
    ///
    /// A single founder is left out. It founds a second cluster, and knows nobody who could object
    /// (`Docs/Safety.md`, `MembersTests.secondBootstrap`).
    private func bootstrapAgain(_ victim: SimulatedProcess) {
        guard options.serverCount > 1 else { return }
        guard victim.id.admittedAt == .zero, staff.joins < options.members.joinLimit else { return }
        staff.joins += 1
        trace.note("somebody starts \(victim.id) with an empty disk")
        start(add(victim.id, diskID: generator.next()))
    }

    // MARK: Moving

    /// Writes a configuration file with the present addresses of all others.
    func writeFile(of process: SimulatedProcess) {
        for other in processes { process.file[other.id] = other.address }
    }

    /// Gives one server a new address, which only its own file names, or gives all of them new ones
    /// with new files everywhere.
    private func move() {
        let isSettled = present.allSatisfy { members.newest[$0.id]?.peer == $0.address }
        guard isSettled else { return }
        let isAll = generator.happens(permille: 300)
        mark(isAll ? .movedAll : .moved)
        let movers = isAll ? present : [server()]
        for process in movers {
            process.address += "'"
            trace.note("\(process.id) moves to \(process.address)")
            crash(process, survivors: nil)
        }
        for process in movers { writeFile(of: process) }
    }

    /// The configurations of all servers, on their disks and in memory.
    private var configurationsInForce: [ClusterConfiguration] {
        [members.newest] + present.compactMap { $0.node?.raft.configuration }
            + present.compactMap { process in
                process.disk.image.entries.last(where: \.isConfiguration)
                    .flatMap { try? ClusterConfiguration(decoding: $0.payload) }
            }
    }

    private func remove() {
        let member = generator.pick(members.newest.members)
        let isForced =
            members.newest.voters.allSatisfy { process(of: $0)?.isGone == false }
            && generator.happens(permille: 100)
        mark(isForced ? .removalForced : .removalAsked)
        staff.hasForced = staff.hasForced || isForced
        let isMistyped = generator.happens(permille: 100)
        change(.remove(number: isMistyped ? 99 : member.id.number, isForced: isForced))
    }

    /// Asks the leader once. People look at the answer, and try again later if they must.
    func change(_ request: MemberRequest, as caller: Caller? = nil) {
        let leaders = processes.filter(isLeader)
        guard !leaders.isEmpty else { return }
        let leader = generator.pick(leaders)
        trace.note("people ask \(leader.id): \(request)")
        submit(request, to: leader, as: caller) { [self] answer in
            trace.note("people are told: \(answer)")
            if case .refused(.unsafe) = answer { mark(.removalRefused) }
            if case .done = answer, case .resize = request { mark(.resized) }
            if case .done = answer, case .raise = request {
                mark(.finishedUpgrade)
                useNextRelease()
            }
            if case .refused(.outdated) = answer { mark(.upgradeRefused) }
        }
    }

    private func submit(
        _ request: MemberRequest, to process: SimulatedProcess, as caller: Caller? = nil,
        _ answer: @escaping (MemberAnswer) -> Void
    ) {
        time.after(generator.draw(from: 0...5)) { [self] in
            guard process.isAlive, let node = process.node, let edge = process.edge else { return }
            let caller = caller ?? operatorCaller
            let call = GivenCall(.members, to: process, by: caller, in: self)
            let question = Question(GivenWish(request, call, to: node.raft), answer: answer)
            process.record.wishes.append(question.wish)
            let reply = Reply<MemberAnswer>(on: edge) { [self] result in
                judge(result, of: question.wish)
                guard case .success(let value) = result, !losesReply() else { return }
                time.after(generator.draw(from: 0...5)) { question.answer(value) }
            }
            node.submit(.changeMembers(request, reply), from: caller)
        }
    }

    /// `@unchecked Sendable`: only one thread uses a simulation and everything in it.
    private final class Question: @unchecked Sendable {
        let wish: GivenWish
        let answer: (MemberAnswer) -> Void
        init(_ wish: GivenWish, answer: @escaping (MemberAnswer) -> Void) {
            (self.wish, self.answer) = (wish, answer)
        }
    }

    // MARK: Links

    /// Returns whether `process` has a reason to connect to `peer`. A server that was removed is
    /// told so by the first peer that knows it, and ends.
    func mayLink(_ process: SimulatedProcess, _ peer: SimulatedProcess) -> Bool {
        guard let node = process.node,
            node.raft.standing(of: peer.id, disk: peer.diskID) == .accepted
        else { return false }
        let isKnown =
            process.file[peer.id] == peer.address
            || node.raft.configuration[peer.id]?.peer == peer.address
            // The address that the peer has announced.
            || node.status.members.contains { $0.id == peer.id && $0.peer == peer.address }
            || peer.links?.links[process.position].isUp == true
        guard isKnown, peer.isRunning, network.isPassable(process.position, peer.position),
            let standing = peer.node?.raft.standing(of: process.id, disk: process.diskID),
            standing != .accepted
        else { return isKnown && know(process, peer) }
        expel(process, standing)
        return false
    }

    private func expel(_ process: SimulatedProcess, _ standing: Standing) {
        check { () throws(Violation) in
            let disk = members.newest[process.id]?.disk
            try require(
                disk != process.diskID, "I33 removed servers",
                "\(process.id) is sent away, and is a member of \(members.newest)")
        }
        mark(standing == .removed ? .expelled : .otherDiskRefused)
        trace.note("\(process.id) is sent away: \(standing)")
        process.isGone = true
        process.goneSince = now
        crash(process, survivors: nil)
    }
}

extension SimulatedProcess {
    /// The disk and the address of this server, as it announces them.
    var introduction: Member { Member(id: id, disk: diskID, peer: address) }
}
