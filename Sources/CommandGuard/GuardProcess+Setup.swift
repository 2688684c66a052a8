extension GuardProcess.Setup {
    /// The positions of the numbers. The words of the two commands follow them.
    private static let numbers = 2..<15

    init?(_ arguments: [UnsafeMutablePointer<CChar>]) {
        let texts = arguments.map { String(cString: $0) }
        guard texts.count > Self.numbers.upperBound else { return nil }
        let values = texts[Self.numbers].compactMap { Int64($0) }
        guard values.count == Self.numbers.count else { return nil }
        let words = Array(arguments[Self.numbers.upperBound...])
        guard let count = Int(exactly: values[7]), (0..<words.count).contains(count),
            let control = Int32(exactly: values[0]), let report = Int32(exactly: values[1])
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
            isRehearsal: values[8] != 0)
    }

    /// The arguments that ``init(_:)`` reads.
    var arguments: [UnsafeMutablePointer<CChar>] {
        let values: [Int64] = [
            Int64(control), Int64(report), deadline.nanoseconds, timing.killGrace.nanoseconds,
            timing.margin.nanoseconds, timing.jeopardyLead.nanoseconds, sharesGroup ? 1 : 0,
            Int64(jeopardyCommand.count), isRehearsal ? 1 : 0, Int64(bitPattern: signals.ignored),
            Int64(bitPattern: signals.blocked), timing.maxTime?.nanoseconds ?? 0,
            timing.sparesChildren ? 1 : 0,
        ]
        return [cString("latchctl"), cString(GuardProcess.mode)] + values.map { cString("\($0)") }
            + jeopardyCommand + command
    }
}
