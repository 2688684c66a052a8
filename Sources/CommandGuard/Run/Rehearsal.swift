import Foundation

/// A start of the guard before latchctl asks for the latch. It does everything but execute the
/// command, so a machine that cannot run the command begins no term.
enum Rehearsal {
    /// The time limit, for a file system that does not answer.
    static let limit: Duration = .seconds(30)
    static let timing: GuardTiming = GuardTiming(
        killGrace: .zero, margin: .zero, jeopardyLead: .zero)

    /// Returns the result that a real start would have instead of the command's. Nil if none is
    /// known.
    static func obstacle(in reports: AsyncStream<GuardReport>) async -> RunEnd? {
        var obstacle: RunEnd?
        for await report in reports {
            switch report {
            case .failed(let need, let number): obstacle = .failed(need.failure(errno: number))
            case .notExecuted(let reason): obstacle = .notExecuted(reason)
            case .late, .ending(.deadline):
                return .failed("the files of the command could not be read within 30 s")
            case .gone: return obstacle
            case .started, .blind, .jeopardy, .told, .ending, .leftBehind, .exited: continue
            }
        }
        return .failed(RunCore.earlyDeath)
    }
}
