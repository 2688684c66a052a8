import LatchClient

extension LatchCluster {
    /// Returns a sentence if the caller's rights may hide latches from a list, and else nil.
    /// - Parameter verb: The sentence ends with this word, such as "listed".
    func partialView(namespace: String?, prefix: String = "", _ verb: String) async throws
        -> String?
    {
        let rights: AccessRules = try await access()
        guard let caller: String = rights.caller, caller != "admin" else { return nil }
        for rule in rights.rules where rule.latch.utf8.last == UInt8(ascii: "*") {
            let fits: Bool = rule.namespace == "*" || haveSameBytes([rule.namespace], [namespace])
            if fits, prefix.utf8.starts(with: rule.latch.utf8.dropLast()) { return nil }
        }
        return "Only the latches that \(quoted(caller)) may observe were \(verb)."
    }
}
