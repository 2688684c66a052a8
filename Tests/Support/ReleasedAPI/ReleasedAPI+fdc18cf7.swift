import LatchClient

// Every public symbol that the release fdc18cf7 added. It adds no case to an older enum. The rules
// of ReleasedAPI.swift hold here too: never change this file to make it compile.

func callsOfElections(cluster: LatchCluster, name: String, options: LatchOptions) async throws {
    let _: Int = try await cluster.elect(name) { (_: Grant) in 1 }
    try await cluster.elect(name, options: options) { _ async throws in }
    let _: KeyPath<LatchTerm, Bool> = \.isCrashed
}
