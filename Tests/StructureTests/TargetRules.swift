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
        TargetRule(name: "BinaryCoding", targets: [], isPure: true),
        TargetRule(name: "PlainText", targets: [], isPure: true),
        TargetRule(name: "RaftCore", targets: ["BinaryCoding"], isPure: true),
        TargetRule(
            name: "LatchMachine", targets: ["BinaryCoding"],
            products: ["DequeModule", "HashTreeCollections"], isPure: true),
        TargetRule(name: "CSQLite", targets: []),
        TargetRule(
            name: "RaftStorage", targets: ["BinaryCoding", "RaftCore", "CSQLite", "PlainText"]),
        TargetRule(name: "COpenSSL", targets: []),
        TargetRule(
            name: "Sockets", targets: ["Files", "COpenSSL", "PlainText"],
            products: ["NIOCore", "NIOPosix"]),
        TargetRule(name: "Files", targets: ["PlainText"]),
        TargetRule(name: "Meters", targets: [], products: ["NIOCore"]),
        TargetRule(name: "CertificateAuthority", targets: ["COpenSSL", "Sockets"]),
        TargetRule(name: "ConsoleOutput", targets: ["Files", "PlainText"]),
        TargetRule(
            name: "PeerTransport", targets: ["Meters", "BinaryCoding", "RaftCore", "Sockets"],
            products: ["NIOCore", "NIOPosix"]),
        TargetRule(name: "CNGHTTP2", targets: []),
        TargetRule(name: "CZlib", targets: []),
        TargetRule(
            name: "GRPCEdge", targets: ["Meters", "CNGHTTP2", "CZlib", "Sockets"],
            products: ["NIOCore", "NIOPosix", "NIOHTTP1"]),
        TargetRule(
            name: "LatchNode",
            targets: [
                "Meters", "BinaryCoding", "RaftCore", "LatchMachine", "RaftStorage",
                "PeerTransport",
                "Sockets",
            ],
            products: ["NIOCore", "NIOPosix", "Logging", "DequeModule", "HeapModule"]),
        TargetRule(name: "LatchAPI", targets: [], products: ["SwiftProtobuf"]),
        TargetRule(name: "AtomixAPI", targets: [], products: ["SwiftProtobuf"]),
        TargetRule(
            name: "ServiceSupport", targets: ["LatchNode", "LatchMachine", "GRPCEdge"],
            products: ["NIOCore", "SwiftProtobuf"]),
        TargetRule(
            name: "LatchService",
            targets: [
                "AtomixAPI", "LatchAPI", "LatchNode", "LatchMachine", "RaftCore", "GRPCEdge",
                "ServiceSupport", "Sockets",
            ],
            products: ["NIOCore", "SwiftProtobuf"]),
        TargetRule(
            name: "EtcdService",
            targets: [
                "LatchNode", "LatchMachine", "RaftCore", "GRPCEdge", "ServiceSupport", "Sockets",
            ],
            products: ["NIOCore", "SwiftProtobuf"]),
        TargetRule(
            name: "StatusSite",
            targets: ["Meters", "LatchNode", "GRPCEdge", "LatchMachine", "RaftCore", "Sockets"],
            products: ["NIOCore", "NIOPosix", "NIOHTTP1"]),
        TargetRule(
            name: "LatchClient", targets: ["LatchAPI", "Sockets"],
            products: [
                "GRPCCore", "GRPCProtobuf", "SwiftProtobuf", "NIOCore", "NIOPosix", "NIOHTTP2",
                "ServiceLifecycle", "Logging", "HeapModule",
            ]),
        TargetRule(name: "CProgram", targets: []),
        TargetRule(name: "CProcess", targets: []),
        TargetRule(
            name: "CommandGuard", targets: ["ConsoleOutput", "Files", "LatchClient", "CProcess"]),
        TargetRule(
            name: "latchctl",
            targets: [
                "ConsoleOutput", "Files", "CertificateAuthority", "LatchClient", "CommandGuard",
                "CProgram",
            ],
            products: ["ArgumentParser", "NIOCore", "NIOPosix", "NIOHTTP1"]),
        TargetRule(
            name: "latchd",
            targets: [
                "Files", "RaftCore", "RaftStorage", "PeerTransport", "LatchMachine", "LatchNode",
                "LatchService", "EtcdService",
                "GRPCEdge", "StatusSite", "Sockets", "CProgram",
            ],
            products: [
                "ArgumentParser", "Logging", "NIOCore", "NIOPosix", "Yams", "ServiceLifecycle",
                "UnixSignals",
            ]),
    ]

    static func rule(for target: String) -> TargetRule? { all.first { $0.name == target } }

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
