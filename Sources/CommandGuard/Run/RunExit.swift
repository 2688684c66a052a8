/// The exit codes of `latchctl run` itself. `timeout`, `env` and shells use the same numbers where
/// they have one. Commands rarely use codes as high as these.
package enum RunExit {
    /// `--max-time`: the command ran too long, and was ended.
    package static let overtime: Int32 = 118
    /// The holder was asked to drain, and released the latch in time.
    static let drained: Int32 = 119
    /// `--min-interval`: a term began within the interval.
    static let skipped: Int32 = 120
    /// The latch was lost, so the command was ended.
    static let lost: Int32 = 121
    /// The cluster did not answer, or refused.
    static let unreachable: Int32 = 122
    /// `--if-free`: another participant holds the latch, or it is paused.
    static let busy: Int32 = 123
    /// `--wait`: the latch was not granted in time.
    static let notInTime: Int32 = 124
    /// latchctl itself failed.
    package static let failure: Int32 = 125
    /// The command cannot be executed.
    static let notExecutable: Int32 = 126
    /// The command was not found.
    static let notFound: Int32 = 127
}
