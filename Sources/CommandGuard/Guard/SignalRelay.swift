/// Decides which signals of latchctl still have to reach a command in the same process group. A
/// value: time is an argument.
///
/// The kernel does not tell a process whether a signal went to its whole group. But the guard is in
/// that group too, and its ``Keeper`` is not. A signal that reaches both went to programs by name.
struct SignalRelay {
    /// Signals within this time count as one. `timeout` signals its child, and then its group.
    static let together: Duration = .milliseconds(100)
    /// The time in which a running latchctl tells of a signal for the group.
    static let patience: Duration = .seconds(5)

    /// Until these moments, a signal of latchctl is one that the group got.
    private var covered: [Int32: BootTime] = [:]
    /// Until these moments, a signal of the guard says nothing about the group.
    private var doubted: [Int32: BootTime] = [:]
    /// The signals for the group of which latchctl has not told yet.
    private var untold: Set<Int32> = []
    private var waiting: [(number: Int32, since: BootTime)] = []

    /// The next moment for ``takeDue(at:)``.
    var wake: BootTime? { waiting.first.map { $0.since + Self.together } }

    mutating func guardGot(_ number: Int32, at now: BootTime) {
        guard now >= doubted[number, default: now] else { return }
        covered[number] = now + Self.patience
        untold.insert(number)
    }

    /// A stopped latchctl gets its signals only now.
    mutating func jobContinued(at now: BootTime) {
        for number in untold { covered[number] = now + Self.patience }
    }

    mutating func keeperGot(_ number: Int32, at now: BootTime) {
        (covered[number], doubted[number]) = (nil, now + Self.together)
        untold.remove(number)
    }

    mutating func latchctlGot(_ number: Int32, at now: BootTime) { waiting.append((number, now)) }

    /// Returns the signals to pass on now.
    mutating func takeDue(at now: BootTime) -> [Int32] {
        var due: [Int32] = []
        while let wake, wake <= now {
            let (number, since): (Int32, BootTime) = waiting.removeFirst()
            untold.remove(number)
            if let end = covered[number], since < end {
                covered[number] = min(end, now + Self.together)
            } else {
                due.append(number)
            }
        }
        return due
    }
}
