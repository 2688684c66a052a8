package import LatchClient

extension RunSession {
    /// The command to run, and the participant to run it as. Nobody changes the command's bytes.
    package struct Plan: @unchecked Sendable {
        let name: String
        let participant: String
        let rules: RunRules
        /// Names the cluster, also for the command.
        let will: Will
        package var namespace: String = LatchCluster.defaultNamespace
        /// Whether latchctl has made up the name of the participant.
        package var isNameUnique: Bool = true
        /// The text to publish while the latch is held. Empty: none.
        package var value: String = ""
        /// The time limit for an answer of the cluster.
        package var timeout: Duration = .seconds(5)
        package var command: [UnsafeMutablePointer<CChar>] = []
        package var jeopardyCommand: [String] = []
        package var isQuiet: Bool = false
        /// Returns an error of the cluster as text for the user.
        package var explain: @Sendable (LatchError) -> String = { $0.description }
        /// The command inherits these. So make the plan before the network library opens any.
        let inherited: Descriptors = .current

        package init(name: String, participant: String, rules: RunRules, will: Will) {
            (self.name, self.participant, self.rules, self.will) = (name, participant, rules, will)
        }
    }
}
