/// A search for latches in the order of their names. It can pause, because a prefix costs up to two
/// jumps in each namespace.
package struct NameSearch: Sendable {
    private let namespace: String?
    private let prefix: String
    private let limit: Int
    private let sight: Sight?
    private let isForJobs: Bool
    /// The first name that it has not looked at; nil at the end.
    private var start: PrimitiveName?
    package private(set) var found: [PrimitiveName] = []

    /// The jumps that take a few milliseconds.
    package static let jumpsPerPortion: Int = 4_096

    /// Looks for the first `limit` names after `after` that begin with `prefix`. Only for those in
    /// `namespace` if it is given, and only for those in `sight`.
    package init(
        namespace: String?, prefix: String, after: PrimitiveName?, limit: Int, in sight: Sight?,
        isForJobs: Bool = false
    ) {
        self.isForJobs = isForJobs
        self.namespace = namespace
        self.prefix = prefix
        self.limit = limit
        self.sight = sight
        let first = PrimitiveName(namespace: namespace ?? "", name: "")
        start =
            after.map { max(first, PrimitiveName(namespace: $0.namespace, name: $0.name + "\0")) }
            ?? first
    }

    package var isDone: Bool { start == nil }

    /// Goes on until the end, or until it has jumped so many times. Each call needs the same state.
    package mutating func advance(in machine: borrowing LatchMachine, jumps: Int = jumpsPerPortion)
    {
        for _ in 0..<jumps {
            guard let start else { return }
            self.start =
                isForJobs
                ? collect(machine.state.jobs.value.rows.from(start))
                : collect(machine.state.primitives.from(start))
        }
    }

    /// Takes names while they match. Returns the next name that may match; nil at the end.
    private mutating func collect<Row>(
        _ rows: SortedTable<PrimitiveName, Row>.Iterator
    ) -> PrimitiveName? {
        var rows = rows
        while found.count < limit, let name = rows.next()?.key {
            if let namespace, !name.namespace.hasSameBytes(as: namespace) { return nil }
            if let look = sight?.look(at: name), !look.isSeen { return look.next }
            guard name.name.utf8.starts(with: prefix.utf8) else {
                return name.name.utf8.lexicographicallyPrecedes(prefix.utf8)
                    ? PrimitiveName(namespace: name.namespace, name: prefix)
                    : PrimitiveName(namespace: name.namespace + "\0", name: "")
            }
            found.append(name)
        }
        return nil
    }
}
