package import LatchClient

extension RunSession {
    /// The command to run, and the participant to run it as.
    package struct Plan {
        let name: String
        let namespace: String
        let participant: String
        let isNameUnique: Bool
        let value: String
        let rules: RunRules
        let timeout: Duration
        let command: [UnsafeMutablePointer<CChar>]
        let jeopardyCommand: [String]
        let environment: [String: String]
        let isQuiet: Bool
        let inherited: Descriptors
        let explain: @Sendable (LatchError) -> String

        /// - Parameters:
        ///   - isNameUnique: Whether latchctl has made up the name of the participant.
        ///   - value: The text to publish while the latch is held. Empty: none.
        ///   - timeout: The time limit for an answer of the cluster.
        ///   - environment: More variables for the command.
        ///   - inherited: The descriptors that the command inherits from this process.
        ///   - explain: Returns an error of the cluster as text for the user.
        package init(
            name: String, namespace: String, participant: String, isNameUnique: Bool, value: String,
            rules: RunRules,
            timeout: Duration, command: [UnsafeMutablePointer<CChar>], jeopardyCommand: [String],
            environment: [String: String], isQuiet: Bool, inherited: Descriptors,
            explain: @escaping @Sendable (LatchError) -> String
        ) {
            self.name = name
            self.namespace = namespace
            self.participant = participant
            self.isNameUnique = isNameUnique
            self.value = value
            self.rules = rules
            self.timeout = timeout
            self.command = command
            self.jeopardyCommand = jeopardyCommand
            self.environment = environment
            self.isQuiet = isQuiet
            self.inherited = inherited
            self.explain = explain
        }
    }
}
