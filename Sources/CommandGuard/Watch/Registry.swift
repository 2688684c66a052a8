import CLatchProcess
import Foundation

/// The processes with registered leases. It reports those whose end is proved.
final class Registry {
    private struct Holder {
        let family: Family
        /// The pidfd of the holder, and after its end that of a suspect. Negative: none.
        var process: Int32
        var tickets: Set<String>
        var end: BootTime?
        /// The next look at a doubt.
        var wake: BootTime?
        var isDoubtTold: Bool = false
    }

    private static let mostTickets: Int = 65_536

    private let reports: CrashReports
    /// The number of processes of latchctl above the program.
    private let own: Int
    private let mostHolders: Int
    private var holders: [Holder] = []

    /// - Parameter files: The limit of open files. Connections and `/proc` need some of them.
    init(reports: CrashReports, files: Int, own: Int) {
        (self.reports, self.own) = (reports, own)
        mostHolders = min(4_096, max(files / 4, files - 2 * Reception.mostCallers))
    }

    var descriptors: [Int32] { holders.map(\.process) }
    var wake: BootTime? { holders.compactMap(\.wake).min() }
    var tickets: some Collection<String> { holders.lazy.flatMap(\.tickets) }

    /// Returns the cause of a refusal, or nil.
    func take(_ notice: Reception.Notice) -> String? {
        switch notice {
        case .ended(let ticket, let pid):
            // The holder stays, because its family must serve its next lease too.
            for place in holders.indices where holders[place].family.holder.pid == pid {
                holders[place].tickets.remove(ticket)
            }
        case .granted(let ticket, let entry, let ancestors):
            let count: Int = holders.reduce(reports.count) { $0 + $1.tickets.count }
            guard count < Self.mostTickets else { return Notes.once("there are too many leases") }
            let known: Int? = holders.firstIndex {
                $0.end == nil && $0.family.holder.identity == entry.identity
            }
            if let known {
                holders[known].tickets.insert(ticket)
                reports.expect(ticket, of: entry.pid)
                return nil
            }
            guard holders.count < mostHolders else {
                return Notes.once("the guard watches at most \(mostHolders) processes")
            }
            guard let root = try? Descendants.entry(of: getpid()),
                let process: Int32 = Descendants.descriptor(of: entry)
            else { return "process \(entry.pid) cannot be watched" }
            let family: Family = ProcessTable.family(of: entry, below: ancestors + [root], own: own)
            holders.append(Holder(family: family, process: process, tickets: [ticket]))
            reports.expect(ticket, of: entry.pid)
        }
        return nil
    }

    /// - Parameter ended: The pidfds that are readable.
    func review(ended: Set<Int32>, areAllGone: Bool) {
        let now: BootTime = .now
        for place in holders.indices.reversed()
        where areAllGone || ended.contains(holders[place].process)
            || holders[place].wake.map({ $0 <= now }) == true
        {
            var holder: Holder = holders.remove(at: place)
            close(holder.process)
            let age: Duration = now - (holder.end ?? now)
            holder.end = now - age
            guard !holder.tickets.isEmpty, age < .seconds(3_600) else { continue }
            let found: [Int32]? = areAllGone ? [] : suspects(of: holder)
            if found == [] {
                for ticket in holder.tickets
                where !holders.contains(where: { $0.tickets.contains(ticket) }) {
                    reports.report(ticket)
                }
                continue
            }
            if age > CrashWatch.tick { tellDoubt(&holder) }
            holder.process = found?.first.map(latchd_open_process) ?? -1
            holder.wake = now + min(age / 4 + .milliseconds(2), .seconds(1))
            holders.append(holder)
        }
    }

    /// Names the leases that this process leaves behind at its exit.
    func tellRest() {
        for var holder in holders where !holder.tickets.isEmpty { tellDoubt(&holder) }
    }

    private func suspects(of holder: Holder) -> [Int32]? {
        ProcessTable.read(around: holder.family.ancestors).map(holder.family.suspects)
    }

    private func tellDoubt(_ holder: inout Holder) {
        guard !holder.isDoubtTold else { return }
        holder.isDoubtTold = true
        let subject: String =
            "the leases of process \(holder.family.holder.pid) are left to their TTL"
        guard holder.end != nil else { return Notes.say("\(subject): it outlives the program") }
        guard let found: [Int32] = suspects(of: holder), !found.isEmpty else {
            return Notes.say("\(subject): /proc does not show whether it has left children")
        }
        let names: String = Children.names(from: found)
        Notes.say("\(subject) while these run, which may be its children: \(names)")
    }
}
