import CLatchProcess
import Foundation

extension GuardProcess {
    /// The settings from latchctl, passed as arguments.
    struct Setup {
        var control: Int32
        var report: Int32
        var timing: GuardTiming
        var deadline: BootTime
        /// Whether guard and command stay in the process group of latchctl, under a ``Keeper``.
        var sharesGroup: Bool
        var signals: SignalState
        /// The words of the command to run in jeopardy. May be empty.
        var jeopardyCommand: [UnsafeMutablePointer<CChar>]
        var command: [UnsafeMutablePointer<CChar>]
        /// See ``Rehearsal``.
        var isRehearsal: Bool = false
        var vigil: Vigil = Vigil()
    }
}

extension GuardProcess.Setup {
    /// The deadline of a guard that waits for its grant.
    static let noGrant: BootTime = BootTime(nanoseconds: 0)
    /// The positions of the numbers. The ticket and the words of the two commands follow them.
    private static let numbers = 2..<16

    /// Tells latchctl that this process takes no more orders, and sends no more reports.
    func hangUp() {
        close(control)
        close(report)
    }

    init?(_ arguments: [UnsafeMutablePointer<CChar>]) {
        let texts = arguments.map { String(cString: $0) }
        guard texts.count > Self.numbers.upperBound else { return nil }
        let values = texts[Self.numbers].compactMap { Int64($0) }
        guard values.count == Self.numbers.count else { return nil }
        let words = Array(arguments[(Self.numbers.upperBound + 1)...])
        guard let count = Int(exactly: values[7]), (0..<words.count).contains(count),
            let control = Int32(exactly: values[0]), let report = Int32(exactly: values[1]),
            let pipe = Int32(exactly: values[13])
        else { return nil }
        self.init(
            control: control, report: report,
            timing: GuardTiming(
                killGrace: .nanoseconds(values[3]), margin: .nanoseconds(values[4]),
                jeopardyLead: .nanoseconds(values[5]),
                maxTime: values[11] > 0 ? .nanoseconds(values[11]) : nil,
                sparesChildren: values[12] != 0),
            deadline: BootTime(nanoseconds: values[2]), sharesGroup: values[6] != 0,
            signals: SignalState(
                ignored: UInt64(bitPattern: values[9]), blocked: UInt64(bitPattern: values[10])),
            jeopardyCommand: Array(words[..<count]), command: Array(words[count...]),
            isRehearsal: values[8] != 0,
            vigil: Vigil(pipe: pipe, ticket: texts[Self.numbers.upperBound]))
    }

    /// The arguments that ``init(_:)`` reads.
    var arguments: [UnsafeMutablePointer<CChar>] {
        let values: [Int64] = [
            Int64(control), Int64(report), deadline.nanoseconds, timing.killGrace.nanoseconds,
            timing.margin.nanoseconds, timing.jeopardyLead.nanoseconds, sharesGroup ? 1 : 0,
            Int64(jeopardyCommand.count), isRehearsal ? 1 : 0, Int64(bitPattern: signals.ignored),
            Int64(bitPattern: signals.blocked), timing.maxTime?.nanoseconds ?? 0,
            timing.sparesChildren ? 1 : 0, Int64(vigil.pipe),
        ]
        let numbers: [String] = values.map { "\($0)" }
        let own: [String] = ["latchctl", GuardProcess.mode] + numbers + [vigil.ticket]
        return own.map(cString) + jeopardyCommand + command
    }
}
