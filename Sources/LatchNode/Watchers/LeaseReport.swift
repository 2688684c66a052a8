package import LatchMachine

/// A lease as one node has applied it.
package struct LeaseReport: Sendable {
    /// Nil if the lease is over.
    package let losses: Losses?
    /// The log time for which the lease lives after a renewal.
    package let timeoutMilliseconds: UInt64
    package let index: UInt64
    /// The present requests to its holders.
    package var drains: [DrainView] = []
    /// Reads more of them, from a request id on. Nil if `drains` has all.
    package var furtherDrains: (@Sendable (UInt64) -> [DrainView])?
    /// After a renewal: one for each of ``ReplySink/claims``.
    package var verdicts: [GrantVerdict] = []

    /// The report for a lease that is over, or that the caller may not know.
    static func over(at index: UInt64) -> Self {
        LeaseReport(losses: nil, timeoutMilliseconds: 0, index: index)
    }
}

extension LatchMachine {
    func report(of lease: LeaseID) -> LeaseReport {
        // A lease that ends in portions still has holders, but nobody to ask.
        let losses: Losses? = self.losses(of: lease)
        var report: LeaseReport = LeaseReport(
            losses: losses, timeoutMilliseconds: timeoutMilliseconds(of: lease) ?? 0,
            index: lastApplied, drains: losses == nil ? [] : drains(of: lease))
        if report.drains.count == Limits.drainsPerReport {
            report.furtherDrains = { drains(of: lease, from: $0) }
        }
        return report
    }
}
