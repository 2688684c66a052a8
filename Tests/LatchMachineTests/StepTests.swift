import LatchMachine
import MachineModel
import Testing

@Suite("The work of one entry")
struct StepTests {
    /// An entry does one portion, with three outcomes for each change, and passes one whole queue.
    private static let most: Int = {
        let limits = StepMeter.Scale.small.limits
        return 3 * limits.workPerEntry + 2 * limits.contendersPerLatch
    }()

    private func work(of step: LongStep, isPortioned: Bool) -> Int {
        var meter = StepMeter(.small, isPortioned: isPortioned)
        step.run(&meter)
        #expect(meter.refusal == nil)
        return meter.work
    }

    @Test(
        "no entry does more than a portion and one queue, whatever its input (I19)",
        arguments: LongStep.portioned + LongStep.limited)
    func bounded(step: LongStep) {
        #expect((1...Self.most).contains(work(of: step, isPortioned: true)))
    }

    @Test("the count finds the long entries of level 2", arguments: LongStep.portioned)
    func unbounded(step: LongStep) {
        #expect(work(of: step, isPortioned: false) > 2 * Self.most)
    }

    @Test("the machine refuses no input of the other steps", arguments: LongStep.whole)
    func others(step: LongStep) {
        var meter = StepMeter(.small)
        step.run(&meter)
        #expect(meter.refusal == nil)
        #expect(meter.steps > 0)
    }
}
