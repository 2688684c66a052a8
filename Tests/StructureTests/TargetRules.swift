/// The allowed dependencies of one target of `Sources/`.
struct TargetRule: Sendable {
    let name: String
    /// The targets of this package.
    let targets: Set<String>
    /// The products of other packages.
    var products: Set<String> = []
    /// Whether the target has no I/O, no clock, no randomness of its own, and no module of the
    /// system.
    var isPure = false

    /// All modules that the files of the target may import.
    var modules: Set<String> {
        let foreign = products.flatMap { TargetRules.modulesOfProducts[$0] ?? [$0] }
        return targets.union(foreign).union(isPure ? [] : TargetRules.systemModules)
    }
}

enum TargetRules {
    static let all = [
        TargetRule(name: "LatchCoding", targets: [], isPure: true),
        TargetRule(name: "LatchText", targets: [], isPure: true),
        TargetRule(name: "RaftCore", targets: ["LatchCoding"], isPure: true),
        TargetRule(
            name: "LatchMachine", targets: ["LatchCoding", "LatchText"],
            products: ["DequeModule", "HashTreeCollections"], isPure: true),
        TargetRule(name: "CLatchSQLite", targets: []),
        TargetRule(
            name: "RaftStorage", targets: ["LatchCoding", "RaftCore", "CLatchSQLite", "LatchText"]),
        TargetRule(name: "CLatchOpenSSL", targets: []),
        TargetRule(
            name: "Sockets", targets: ["LatchFiles", "CLatchOpenSSL", "LatchText"],
            products: ["NIOCore", "NIOPosix"]),
        TargetRule(name: "LatchFiles", targets: ["LatchText"]),
        TargetRule(name: "LatchMeters", targets: [], products: ["NIOCore"]),
        TargetRule(name: "LatchCertificates", targets: ["CLatchOpenSSL", "Sockets"]),
        TargetRule(name: "LatchConsole", targets: ["LatchFiles", "LatchText"]),
        TargetRule(
            name: "PeerTransport", targets: ["LatchMeters", "LatchCoding", "RaftCore", "Sockets"],
            products: ["NIOCore", "NIOPosix"]),
        TargetRule(name: "CLatchNGHTTP2", targets: []),
        TargetRule(name: "CLatchZlib", targets: []),
        TargetRule(
            name: "GRPCEdge", targets: ["LatchMeters", "CLatchNGHTTP2", "CLatchZlib", "Sockets"],
            products: ["NIOCore", "NIOPosix", "NIOHTTP1"]),
        TargetRule(
            name: "LatchNode",
            targets: [
                "LatchMeters", "LatchCoding", "RaftCore", "LatchMachine", "RaftStorage",
                "PeerTransport",
                "Sockets",
            ],
            products: [
                "NIOCore", "NIOConcurrencyHelpers", "NIOPosix", "Logging", "DequeModule",
                "HeapModule",
            ]),
        TargetRule(name: "LatchAPI", targets: [], products: ["SwiftProtobuf"]),
        TargetRule(name: "AtomixAPI", targets: [], products: ["SwiftProtobuf"]),
        TargetRule(
            name: "LatchServiceSupport", targets: ["LatchNode", "LatchMachine", "GRPCEdge"],
            products: ["NIOCore", "SwiftProtobuf"]),
        TargetRule(
            name: "LatchService",
            targets: [
                "AtomixAPI", "LatchAPI", "LatchNode", "LatchMachine", "RaftCore", "GRPCEdge",
                "LatchServiceSupport", "Sockets",
            ],
            products: ["NIOCore", "SwiftProtobuf"]),
        TargetRule(
            name: "EtcdService",
            targets: [
                "LatchNode", "LatchMachine", "RaftCore", "GRPCEdge", "LatchServiceSupport",
                "Sockets",
            ],
            products: ["NIOCore", "SwiftProtobuf"]),
        TargetRule(
            name: "StatusSite",
            targets: [
                "LatchMeters", "LatchNode", "GRPCEdge", "LatchMachine", "RaftCore", "Sockets",
            ],
            products: ["NIOCore", "NIOPosix", "NIOHTTP1"]),
        TargetRule(
            name: "LatchClient", targets: ["LatchAPI", "Sockets"],
            products: [
                "GRPCCore", "GRPCProtobuf", "SwiftProtobuf", "NIOCore", "NIOPosix", "NIOHTTP2",
                "ServiceLifecycle", "Logging", "HeapModule", "CoreMetrics",
            ]),
        TargetRule(
            name: "LatchTesting", targets: ["LatchClient", "LatchText"],
            products: ["NIOCore", "NIOPosix"]),
        TargetRule(name: "CLatchProgram", targets: []),
        TargetRule(name: "CLatchProcess", targets: []),
        TargetRule(
            name: "CommandGuard",
            targets: ["LatchConsole", "LatchFiles", "LatchClient", "CLatchProcess"]),
        TargetRule(
            name: "latchctl",
            targets: [
                "LatchConsole", "LatchFiles", "LatchCertificates", "LatchClient", "CommandGuard",
                "CLatchProgram",
            ],
            products: ["ArgumentParser", "NIOCore", "NIOPosix", "NIOHTTP1"]),
        TargetRule(
            name: "latchd",
            targets: [
                "LatchFiles", "RaftCore", "RaftStorage", "PeerTransport", "LatchMachine",
                "LatchNode",
                "LatchService", "EtcdService",
                "GRPCEdge", "StatusSite", "Sockets", "CLatchProgram",
            ],
            products: [
                "ArgumentParser", "Logging", "NIOCore", "NIOPosix", "Yams", "ServiceLifecycle",
                "UnixSignals",
            ]),
    ]

    static func rule(for target: String) -> TargetRule? { all.first { $0.name == target } }

    /// Whether a name is unlikely to clash. SwiftPM refuses an application that has a target with
    /// the name of one behind any of our products, even the server. It ignores those of our tests.
    static func isOwnName(_ target: String) -> Bool {
        // This list must not grow. `Sockets` is the released module of the public `Endpoint`.
        let kept: Set<String> = [
            "AtomixAPI", "CommandGuard", "EtcdService", "GRPCEdge", "PeerTransport", "RaftCore",
            "RaftStorage", "StatusSite", "Sockets",
        ]
        return kept.contains(target)
            || ["Latch", "latch", "CLatch"].contains(where: target.hasPrefix)
    }

    static let systemModules: Set<String> = [
        "Foundation", "FoundationEssentials", "Dispatch", "Synchronization", "Glibc", "Musl",
        "Darwin",
    ]

    /// The products whose modules have other names, or that have several modules.
    static let modulesOfProducts = ["NIOHTTP2": ["NIOHTTP2", "NIOHPACK"]]

    /// The files of `LatchClient` that hold its rules.
    static let clientRules = [
        "Lifetime", "ParticipantTracker", "MemberRules", "LeaseRules", "BeatBook",
        "KeepAliveSchedule", "Race",
    ].map { "Sources/LatchClient/Participation/\($0).swift" }

    /// Words that those files must not contain. They name the instants of a clock, but read none.
    static let forbiddenInClientRules =
        #"\b(async|await|actor|Task|Mutex|Atomic|Dispatch\w+|Date|Logger|Calls)\b|\.now\b|\.random\(|Clock\(\)"#

    /// Regular expressions for words that the code of a pure target must not contain, with the
    /// reasons.
    static let forbiddenInPureTargets: [(pattern: String, reason: String)] = [
        (#"\b(async|await|actor|Task|TaskGroup|AsyncStream)\b"#, "nothing in the middle waits"),
        (
            #"\b(ContinuousClock|SuspendingClock|Date|DispatchTime|clock_gettime)\b"#,
            "time is an argument"
        ),
        (
            #"\bSystemRandomNumberGenerator\b|\.random\((?!.*using:)|\.shuffled\(\)|\.randomElement\(\)"#,
            "randomness comes from the seeded generator"
        ),
        (#"\bhashValue\b"#, "hashes differ between processes"),
        (#"\b(Double|Float|UUID|Locale)\b"#, "results differ between machines"),
        (#"\bSet<"#, "a set has no order; use a sorted array"),
        (
            #"\.(keys|values)\b(?!\.(sorted|count|isEmpty|contains))"#,
            "hash order is no order; sort first"
        ),
        (#"\b(print|debugPrint|fatalError|NSLog)\("#, "the core decides, the host speaks"),
        (#"\b(DispatchQueue|NSLock|Mutex|Atomic)\b"#, "one owner, no locks"),
    ]
}
