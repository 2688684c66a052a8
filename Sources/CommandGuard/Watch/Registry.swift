import CLatchProcess
import Foundation

/// The processes with registered leases. It reports those whose end is proved.
final class Registry {
    private struct Holder {
        var family: Family
        /// The pidfd. Nil after the end of the process.
        var process: Int32?
        var tickets: Set<String>
        /// The registration, and later the end.
        var since: BootTime = .now
        /// The next sweep, or the next look at a doubt.
        var wake: BootTime? = BootTime.now + .milliseconds(2)
        var isDoubtTold: Bool = false
    }

    private static let mostTickets: Int = 65_536

    private let reports: CrashReports
    private let mostHolders: Int
    private var holders: [Holder] = []

    /// - Parameter files: The limit of open files. Connections and `/proc` need some of them.
    init(reports: CrashReports, files: Int) {
        self.reports = reports
        mostHolders = min(4_096, max(files / 4, files - 2 * Reception.mostCallers))
    }

    var descriptors: [Int32] { holders.compactMap(\.process) }
    var wake: BootTime? { holders.compactMap(\.wake).min() }
    var hasLeases: Bool { holders.contains { !$0.tickets.isEmpty } }

    /// Returns the cause of a refusal, or nil.
    func take(_ notice: Reception.Notice) -> String? {
        switch notice {
        case .ended(let ticket, let pid):
            // The holder stays, because its mark must serve its next lease too.
            for place in holders.indices where holders[place].family.holder.pid == pid {
                holders[place].tickets.remove(ticket)
            }
        case .granted(let ticket, let entry, let ancestors, let isLate):
            let count: Int = holders.reduce(reports.count) { $0 + $1.tickets.count }
            guard count < Self.mostTickets else { return Notes.once("there are too many leases") }
            let known: Int? = holders.firstIndex {
                $0.process != nil && $0.family.holder.identity == entry.identity
            }
            if let known {
                holders[known].tickets.insert(ticket)
                return nil
            }
            guard holders.count < mostHolders else {
                return Notes.once("the guard watches at most \(mostHolders) processes")
            }
            let process: Int32 = latchd_open_process(entry.pid)
            guard process >= 0, let now = try? Descendants.entry(of: entry.pid), now.isAlive,
                now.identity == entry.identity
            else {
                if process >= 0 { close(process) }
                return "process \(entry.pid) cannot be watched"
            }
            let family: Family = Family(of: entry, below: ancestors, isLate: isLate)
            holders.append(Holder(family: family, process: process, tickets: [ticket]))
            reports.keepWarm()
        }
        return nil
    }

    /// - Parameters:
    ///   - ended: The pidfds that are readable.
    ///   - hasCollected: Whether a child has ended, which may end a doubt.
    func review(ended: Set<Int32>, hasCollected: Bool) {
        for place in holders.indices.reversed() {
            var holder: Holder = holders[place]
            let now: BootTime = .now
            if let process = holder.process, ended.contains(process) {
                close(process)
                (holder.process, holder.since, holder.wake) = (nil, now, now)
            }
            guard let wake = holder.wake, wake <= now || hasCollected && holder.process == nil
            else { continue }
            let age: Duration = now - holder.since
            if holder.process != nil {
                holder.family.sweep()
                let next: BootTime = now + min(age * 5, .milliseconds(400))
                holder.wake = holder.family.sweepsLeft > 0 ? next : nil
            } else if holder.tickets.isEmpty || age > .seconds(3_600) {
                holders.remove(at: place)
                continue
            } else if holder.family.suspects() == [] {
                holders.remove(at: place)
                for ticket in holder.tickets
                where !holders.contains(where: { $0.tickets.contains(ticket) }) {
                    reports.report(ticket, of: holder.family.holder.pid)
                }
                continue
            } else {
                if age > CrashWatch.tick { tellDoubt(&holder) }
                holder.wake = now + min(age / 4 + .milliseconds(2), .seconds(1))
            }
            holders[place] = holder
        }
    }

    /// Names the leases that this process leaves behind at its exit.
    func tellRest() {
        for var holder in holders where !holder.tickets.isEmpty { tellDoubt(&holder) }
        if reports.count > 0 { Notes.say("a lease is left to its TTL: the cluster did not answer") }
    }

    private func tellDoubt(_ holder: inout Holder) {
        guard !holder.isDoubtTold else { return }
        holder.isDoubtTold = true
        let subject: String =
            "the leases of process \(holder.family.holder.pid) are left to their TTL"
        guard holder.process == nil else { return Notes.say("\(subject): it outlives the program") }
        guard let suspects: [Int32] = holder.family.suspects(), !suspects.isEmpty else {
            return Notes.say("\(subject): /proc does not show whether it has left children")
        }
        let hint: String =
            holder.family.isMarked ? "" : ". Its own could not be marked (another user?)"
        Notes.say(
            "\(subject) while these run, which may be its children: \(Children.names(from: suspects))\(hint)"
        )
    }
}
