package import LatchMachine
package import LatchNode

/// Finds the drains that do not fit into a lease's report, and that one watch has not told yet.
/// Each step looks at one page, so a lease of any size delays no other call.
package struct DrainPager {
    private struct Request: Hashable {
        let requestID: UInt64
        let token: UInt64
        let kind: DrainKind
    }

    /// The index at which the present pass began, and the request id at which it goes on.
    private var pass: (index: UInt64, next: UInt64)?
    /// The requests of the last pass, and of the present one.
    private var told: Set<Request> = []
    private var seen: Set<Request> = []

    package init() {}

    /// Whether the newest report needs another step.
    package var hasMore: Bool { pass != nil }

    package mutating func step(in report: LeaseReport) -> [DrainView] {
        guard let read = report.furtherDrains, let last = report.drains.last?.requestID, last < .max
        else {
            self = DrainPager()
            return []
        }
        let (index, next): (UInt64, UInt64) = pass ?? (report.index, 0)
        let page: [DrainView] = read(max(next, last + 1))
        let news: [DrainView] = page.filter {
            let one: Request = Request(
                requestID: $0.requestID, token: $0.fencingToken, kind: $0.kind)
            seen.insert(one)
            return !told.contains(one)
        }
        if let end = page.last?.requestID, end < .max {
            pass = (index, end + 1)
        } else {
            // A drain may have begun behind the pass.
            (told, seen, pass) = (seen, [], index < report.index ? (report.index, 0) : nil)
        }
        return news
    }
}
