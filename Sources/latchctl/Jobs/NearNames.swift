import LatchClient
import LatchConsole

// Expectations and pauses need no latch, so the cluster accepts a wrong name.

/// The namespace and the name of a latch.
typealias FullName = (namespace: String, name: String)

/// Returns the known names that a user may have meant, as the words of a command.
func nearNames(of wanted: FullName, among known: [FullName]) -> [String] {
    let namesakes: [FullName] = known.filter { haveSameBytes([$0.name], [wanted.name]) }
    let neighbours: [FullName] = known.filter { $0.namespace == wanted.namespace }
    let similar: FullName? = [neighbours, known].lazy.compactMap { all -> FullName? in
        let others: [FullName] = all.filter { !haveSameBytes([$0.name], [wanted.name]) }
        let name: String? = suggestion(for: wanted.name, among: others.map(\.name))
        return others.first { $0.name == name }
    }.first
    let elsewhere: [FullName] = namesakes.filter { $0.namespace != wanted.namespace }
    return (Array(elsewhere.prefix(3)) + (similar.map { [$0] } ?? [])).map {
        shellWord($0.name)
            + ($0.namespace == wanted.namespace ? "" : " --namespace \(shellWord($0.namespace))")
    }
}

func didYouMean(_ names: [String]) -> String {
    names.isEmpty ? "" : " Did you mean \(names.joined(separator: ", or "))?"
}

func noLatch(_ name: FullName) -> String {
    "no latch \(quoted(name.name)) is known in the namespace \(quoted(name.namespace))."
}

extension LatchCluster {
    /// Looks at three pages at most, because a cluster may have a million latches.
    func latches(near wanted: FullName) async throws -> [String] {
        var known: [FullName] = []
        for length in [0, wanted.name.count / 2, wanted.name.count] {
            let page: LatchPage = try await latches(prefix: String(wanted.name.prefix(length)))
            for latch in page.latches
            where !known.contains(where: { $0 == (latch.namespace, latch.name) }) {
                known.append((latch.namespace, latch.name))
            }
            if page.nextPageToken == nil { break }
        }
        return nearNames(of: wanted, among: known)
    }

    /// Warns if an unknown name looks like a mistake. The change is done, so no error counts.
    func warn(ofUnknown name: FullName) async {
        guard let near: [String] = try? await latches(near: name), !near.isEmpty else { return }
        Console.complain("latchctl: WARNING: \(noLatch(name))\(didYouMean(near))")
    }

    /// Returns nil if an older node knows no such latch.
    func past(of name: FullName) async throws -> LatchHistory? {
        do {
            return try await history(name.name, namespace: name.namespace, evenIfMissing: true)
        } catch let error as LatchError where error.code == .notFound {
            return nil
        }
    }
}
