import CLatchProgram

/// The version that `latchd --version` and the cluster API report.
let latchdVersion: String = LATCHD_VERSION
