// swift-tools-version: 6.2
import PackageDescription

/// Settings that every target shares: existentials are spelled `any`, imports are visible where they stand.
let strict: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("InternalImportsByDefault"),
]

func product(_ name: String, _ package: String, trait: String? = nil) -> Target.Dependency {
    .product(name: name, package: package, condition: trait.flatMap { .when(traits: [$0]) })
}

let nioCore = product("NIOCore", "swift-nio")
let nioLocks = product("NIOConcurrencyHelpers", "swift-nio")
let nioPosix = product("NIOPosix", "swift-nio")
let nioHTTP1 = product("NIOHTTP1", "swift-nio")
let nioHTTP2 = product("NIOHTTP2", "swift-nio-http2")
let logging = product("Logging", "swift-log")
let protobuf = product("SwiftProtobuf", "swift-protobuf")
let deque = product("DequeModule", "swift-collections")
let heap = product("HeapModule", "swift-collections")
let persistentMaps = product("HashTreeCollections", "swift-collections")
let arguments = product("ArgumentParser", "swift-argument-parser")
let grpcCore = product("GRPCCore", "grpc-swift-2")
let grpcProtobuf = product("GRPCProtobuf", "grpc-swift-protobuf")
let metrics = product("CoreMetrics", "swift-metrics", trait: "Metrics")

let collections: Package.Dependency = .package(
    url: "https://github.com/apple/swift-collections.git", from: "1.6.0")

let package = Package(
    name: "latchd",
    platforms: [.macOS(.v15)],
    products: [
        .executable(name: "latchd", targets: ["latchd"]),
        .executable(name: "latchctl", targets: ["latchctl"]),
        .library(name: "LatchClient", targets: ["LatchClient"]),
        .library(name: "LatchTesting", targets: ["LatchTesting"]),
    ],
    traits: [
        .trait(name: "Metrics", description: "LatchClient reports to swift-metrics."),
        .default(enabledTraits: []),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-http2.git", from: "1.46.0"),
        .package(url: "https://github.com/apple/swift-log.git", from: "1.16.2"),
        collections,
        // SwiftPM passes the default traits in a changing order, and then compiles the module again.
        .package(url: "https://github.com/apple/swift-protobuf.git", from: "1.39.0", traits: []),
        .package(url: "https://github.com/apple/swift-argument-parser.git", from: "1.8.2"),
        .package(url: "https://github.com/jpsim/Yams.git", from: "6.2.2"),
        .package(
            url: "https://github.com/swift-server/swift-service-lifecycle.git", from: "2.13.0"),
        .package(url: "https://github.com/grpc/grpc-swift-2.git", from: "2.4.3"),
        .package(url: "https://github.com/grpc/grpc-swift-protobuf.git", from: "2.4.1"),
        .package(url: "https://github.com/apple/swift-metrics.git", from: "2.13.0"),
    ],
    targets: [
        // The pure middle: no I/O, no clock, no randomness of its own.
        .target(name: "LatchCoding", swiftSettings: strict),
        .target(name: "LatchText", swiftSettings: strict),
        .target(name: "RaftCore", dependencies: ["LatchCoding"], swiftSettings: strict),
        .target(
            name: "LatchMachine",
            dependencies: ["LatchCoding", "LatchText", deque, persistentMaps],
            swiftSettings: strict),

        // Addresses, names, listeners and TLS, for servers and clients.
        .systemLibrary(
            name: "CLatchOpenSSL", pkgConfig: "openssl",
            providers: [.apt(["libssl-dev"]), .brew(["openssl@3"])]),
        .target(
            name: "Sockets",
            dependencies: ["LatchFiles", "CLatchOpenSSL", "LatchText", nioCore, nioPosix],
            swiftSettings: strict),

        // Small parts that several targets share.
        .target(name: "LatchFiles", dependencies: ["LatchText"], swiftSettings: strict),
        .target(name: "LatchMeters", dependencies: [nioCore], swiftSettings: strict),
        .target(
            name: "LatchCertificates", dependencies: ["CLatchOpenSSL", "Sockets"],
            swiftSettings: strict),
        .target(
            name: "LatchConsole", dependencies: ["LatchFiles", "LatchText"], swiftSettings: strict),

        // The three I/O modules. They do not know each other.
        .systemLibrary(
            name: "CLatchSQLite", pkgConfig: "sqlite3",
            providers: [.apt(["libsqlite3-dev"]), .brew(["sqlite"])]),
        .target(
            name: "RaftStorage",
            dependencies: ["LatchCoding", "RaftCore", "CLatchSQLite", "LatchText"],
            swiftSettings: strict),
        .target(
            name: "PeerTransport",
            dependencies: ["LatchMeters", "LatchCoding", "RaftCore", "Sockets", nioCore, nioPosix],
            swiftSettings: strict),
        .systemLibrary(
            name: "CLatchNGHTTP2", pkgConfig: "libnghttp2",
            providers: [.apt(["libnghttp2-dev"]), .brew(["nghttp2"])]),
        .systemLibrary(name: "CLatchZlib", providers: [.apt(["zlib1g-dev"])]),
        .target(
            name: "GRPCEdge",
            dependencies: [
                "LatchMeters", "CLatchNGHTTP2", "CLatchZlib", "Sockets", nioCore, nioPosix,
                nioHTTP1,
            ],
            swiftSettings: strict),

        // The node and its client-facing side.
        .target(
            name: "LatchNode",
            dependencies: [
                "LatchMeters", "LatchCoding", "RaftCore", "LatchMachine", "RaftStorage",
                "PeerTransport", "Sockets", nioCore, nioLocks, nioPosix, logging, deque, heap,
            ],
            swiftSettings: strict),
        .target(
            name: "LatchAPI", dependencies: [protobuf], exclude: ["Protos"], swiftSettings: strict),
        .target(name: "AtomixAPI", dependencies: [protobuf], swiftSettings: strict),
        .target(
            name: "LatchServiceSupport",
            dependencies: ["LatchNode", "LatchMachine", "GRPCEdge", nioCore, protobuf],
            swiftSettings: strict),
        .target(
            name: "LatchService",
            dependencies: [
                "AtomixAPI", "LatchAPI", "LatchNode", "LatchMachine", "RaftCore", "GRPCEdge",
                "LatchServiceSupport", "Sockets", nioCore, protobuf,
            ],
            swiftSettings: strict),
        .target(
            name: "EtcdService",
            dependencies: [
                "LatchNode", "LatchMachine", "RaftCore", "GRPCEdge", "LatchServiceSupport",
                "Sockets",
                nioCore, protobuf,
            ],
            swiftSettings: strict),
        .target(
            name: "StatusSite",
            dependencies: [
                "LatchMeters", "LatchNode", "GRPCEdge", "LatchMachine", "RaftCore", "Sockets",
                nioCore,
                nioPosix, nioHTTP1,
            ],
            resources: [
                .embedInCode("Page/index.html"), .embedInCode("Page/page.css"),
                .embedInCode("Page/text.js"), .embedInCode("Page/address.js"),
                .embedInCode("Page/nodes.js"), .embedInCode("Page/axis.js"),
                .embedInCode("Page/story.js"), .embedInCode("Page/lanes.js"),
                .embedInCode("Page/tables.js"), .embedInCode("Page/tip.js"),
                .embedInCode("Page/page.js"),
            ],
            swiftSettings: strict),

        // What applications and people use.
        .target(
            name: "LatchClient",
            dependencies: [
                "LatchAPI", "Sockets", grpcCore, grpcProtobuf, protobuf, nioCore, nioPosix,
                nioHTTP2, logging, heap, product("ServiceLifecycle", "swift-service-lifecycle"),
                metrics,
            ],
            swiftSettings: strict),
        .target(
            name: "LatchTesting", dependencies: ["LatchClient", "LatchText", nioCore, nioPosix],
            swiftSettings: strict),
        .target(name: "CLatchProgram"),
        .systemLibrary(name: "CLatchProcess"),
        .target(
            name: "CommandGuard",
            dependencies: ["LatchConsole", "LatchFiles", "LatchClient", "CLatchProcess"],
            swiftSettings: strict),
        .executableTarget(
            name: "latchctl",
            dependencies: [
                "LatchClient", "CommandGuard", "LatchCertificates", "LatchConsole", "LatchFiles",
                "CLatchProgram", arguments, nioCore, nioPosix, nioHTTP1,
            ],
            swiftSettings: strict),
        .executableTarget(
            name: "latchd",
            dependencies: [
                "RaftCore", "RaftStorage", "PeerTransport", "LatchMachine", "LatchNode",
                "LatchService", "EtcdService", "GRPCEdge", "StatusSite", "Sockets", "LatchFiles",
                "CLatchProgram", arguments, logging, nioCore, nioPosix, product("Yams", "Yams"),
                product("ServiceLifecycle", "swift-service-lifecycle"),
                product("UnixSignals", "swift-service-lifecycle"),
            ],
            swiftSettings: strict),

        // Tests, from pure functions to killed processes.
        .systemLibrary(name: "CMalloc", path: "Tests/Support/CMalloc"),
        .target(
            name: "SeededRandom", path: "Tests/Support/SeededRandom", swiftSettings: strict),
        .target(
            name: "HistoryChecker", path: "Tests/Support/HistoryChecker", swiftSettings: strict),
        .target(
            name: "MachineModel",
            dependencies: ["LatchCoding", "RaftCore", "LatchMachine"],
            path: "Tests/Support/MachineModel", swiftSettings: strict),
        .target(
            name: "RaftSimulation",
            dependencies: [
                "MachineModel", "HistoryChecker", "LatchCoding", "RaftCore", "LatchMachine",
                "LatchNode", "RaftStorage", "PeerTransport", "Sockets", nioCore, logging,
            ],
            path: "Tests/Support/RaftSimulation", swiftSettings: strict),
        .executableTarget(
            name: "latchsim", dependencies: ["RaftSimulation"], path: "Tests/Tools/latchsim",
            swiftSettings: strict),
        .target(
            name: "Stage",
            dependencies: ["LatchCoding", "LatchNode", "PeerTransport", "RaftCore", "RaftStorage"],
            path: "Tests/Support/Stage", swiftSettings: strict),
        .executableTarget(
            name: "latchcount",
            dependencies: [
                "Stage", "LatchService", "StatusSite", "LatchNode", "LatchMachine", "GRPCEdge",
                "PeerTransport", "RaftCore", "LatchServiceSupport",
                product("NIOEmbedded", "swift-nio"),
            ],
            path: "Tests/Tools/Bench/latchcount", swiftSettings: strict),
        .executableTarget(
            name: "latchbench", dependencies: ["LatchClient"], path: "Tests/Tools/Bench/latchbench",
            swiftSettings: strict),
        .executableTarget(
            name: "latchworker", dependencies: ["LatchClient"],
            path: "Tests/System/workers/latchworker", swiftSettings: strict),
        .target(
            name: "FaultyDisk",
            dependencies: ["RaftCore", "RaftStorage", "CLatchSQLite"],
            path: "Tests/Support/FaultyDisk", swiftSettings: strict),
        .target(
            name: "LocalMachine", dependencies: ["LatchCertificates", "Sockets"],
            path: "Tests/Support/LocalMachine",
            swiftSettings: strict),
        .target(
            name: "ClusterHarness",
            dependencies: [
                "LocalMachine", "SeededRandom", "LatchClient", "AtomixAPI", "LatchAPI", grpcCore,
                grpcProtobuf, protobuf, nioCore, nioPosix,
            ],
            path: "Tests/Support/ClusterHarness", swiftSettings: strict),
        .target(
            name: "ClusterSharing", dependencies: ["ClusterHarness"],
            path: "Tests/Support/ClusterSharing", swiftSettings: strict),
        .target(name: "COneAtATime", path: "Tests/Support/COneAtATime", publicHeadersPath: "."),
        .target(
            name: "Chaos",
            dependencies: [
                "ClusterHarness", "HistoryChecker", "SeededRandom", "AtomixAPI", "LatchAPI",
                "LatchClient", "Sockets", grpcCore, protobuf,
            ],
            path: "Tests/Tools/Chaos/Kit", swiftSettings: strict),
        .executableTarget(
            name: "latchchaos", dependencies: ["Chaos", "ClusterHarness", arguments],
            path: "Tests/Tools/Chaos/latchchaos", swiftSettings: strict),
        // It is compiled as an application is, and never run.
        .target(
            name: "ReleasedAPI",
            dependencies: [
                "LatchClient", "LatchTesting", logging,
                product("ServiceLifecycle", "swift-service-lifecycle"),
            ],
            path: "Tests/Support/ReleasedAPI", packageAccess: false),
        .testTarget(
            name: "BinaryCodingTests", dependencies: ["LatchCoding"], swiftSettings: strict),
        .testTarget(
            name: "PlainTextTests", dependencies: ["LatchText", "SeededRandom"],
            swiftSettings: strict),
        .testTarget(
            name: "RaftCoreTests",
            dependencies: ["RaftCore", "LatchCoding", "SeededRandom"],
            swiftSettings: strict),
        .testTarget(
            name: "LatchMachineTests",
            dependencies: ["LatchMachine", "LatchCoding", "MachineModel", "SeededRandom"],
            exclude: ["Scenarios"],
            swiftSettings: strict),
        .testTarget(
            name: "RaftStorageTests",
            dependencies: [
                "RaftStorage", "RaftCore", "FaultyDisk", "SeededRandom", "CLatchSQLite",
            ],
            swiftSettings: strict),
        .testTarget(
            name: "PowerCutTests",
            dependencies: ["FaultyDisk", "RaftStorage", "RaftCore", "SeededRandom"],
            swiftSettings: strict),
        .testTarget(
            name: "HistoryCheckerTests", dependencies: ["HistoryChecker", "SeededRandom"],
            exclude: ["Histories"], swiftSettings: strict),
        .testTarget(
            name: "SocketsTests",
            dependencies: [
                "LatchFiles", "LatchCertificates", "Sockets", "CLatchOpenSSL", "LocalMachine",
                nioCore,
                nioPosix, product("NIOEmbedded", "swift-nio"),
            ],
            swiftSettings: strict),
        .testTarget(
            name: "PeerTransportTests",
            dependencies: [
                "LatchMeters", "LatchCertificates", "PeerTransport", "RaftCore", "LatchCoding",
                "Sockets", "SeededRandom", "LocalMachine", nioCore, nioPosix,
            ],
            swiftSettings: strict),
        .testTarget(
            name: "GRPCEdgeTests",
            dependencies: [
                "LatchCertificates", "GRPCEdge", "Sockets", "CLatchNGHTTP2", "CLatchZlib",
                "LocalMachine",
                "SeededRandom", nioCore, nioPosix,
            ],
            swiftSettings: strict),
        .testTarget(
            name: "FuzzCorpusTests",
            dependencies: [
                "Stage", "LatchCertificates", "LatchCoding", "RaftCore", "LatchMachine",
                "RaftStorage", "PeerTransport", "LatchNode", "GRPCEdge", "AtomixAPI", "LatchAPI",
                "LatchService", "latchd", "EtcdService", "SeededRandom", "Sockets", nioCore,
                protobuf, logging, product("NIOEmbedded", "swift-nio"),
            ],
            swiftSettings: strict),
        .testTarget(
            name: "SimulationTests",
            dependencies: ["RaftSimulation", "RaftCore", "LatchMachine", "SeededRandom"],
            exclude: ["Kept.txt", "Scenarios"], swiftSettings: strict),
        .testTarget(
            name: "LatchNodeTests",
            dependencies: [
                "Stage", "LatchNode", "LatchMachine", "LatchCoding", "PeerTransport", "RaftCore",
                "RaftStorage", "SeededRandom", "CMalloc", "Sockets", "LatchMeters", nioCore,
                logging,
                product("NIOEmbedded", "swift-nio"),
            ],
            swiftSettings: strict),
        .testTarget(
            name: "LatchServiceTests",
            dependencies: [
                "LatchService", "AtomixAPI", "LatchAPI", "LatchMachine", "LatchNode", "GRPCEdge",
                nioCore, protobuf, product("NIOEmbedded", "swift-nio"),
            ],
            swiftSettings: strict),
        .testTarget(
            name: "EtcdServiceTests",
            dependencies: [
                "Stage", "EtcdService", "GRPCEdge", "LatchNode", "LatchMachine", "PeerTransport",
                "RaftCore", "RaftStorage", "Sockets", "FaultyDisk", "SeededRandom", nioCore,
                protobuf, logging, product("NIOEmbedded", "swift-nio"),
            ],
            swiftSettings: strict),
        .testTarget(
            name: "StatusSiteTests",
            dependencies: [
                "Stage", "LatchMeters", "LatchCertificates", "StatusSite", "GRPCEdge", "LatchNode",
                "LatchMachine", "PeerTransport", "RaftCore", "RaftStorage", "Sockets",
                "LocalMachine", "SeededRandom", nioCore, nioPosix, logging, product("Yams", "Yams"),
            ],
            swiftSettings: strict),
        .testTarget(
            name: "CommandGuardTests",
            dependencies: [
                "CommandGuard", "LatchClient", "LocalMachine", "SeededRandom",
                // It is run, not imported.
                "latchctl",
            ],
            swiftSettings: strict),
        .testTarget(
            name: "LatchctlTests",
            dependencies: [
                "LatchConsole", "latchctl", "CommandGuard", "LatchClient", "LatchAPI",
                "LocalMachine", protobuf, arguments,
            ],
            swiftSettings: strict),
        .testTarget(
            name: "LatchClientTests",
            dependencies: [
                "LatchConsole", "LatchAPI", "LatchClient", "latchctl", "CommandGuard",
                "SeededRandom", "GRPCEdge", "LocalMachine", "ClusterSharing", "LatchTesting",
                "LatchCertificates", "Sockets", arguments, grpcCore, logging, nioCore, nioPosix,
                protobuf,
                // It is run, not imported.
                "latchd",
            ],
            swiftSettings: strict),
        .testTarget(
            name: "LatchdTests",
            dependencies: [
                "Stage", "LatchCertificates", "latchd", "LatchNode", "PeerTransport", "RaftCore",
                "RaftStorage", "Sockets", "SeededRandom", "LocalMachine", arguments, logging,
                nioCore, nioPosix, product("NIOEmbedded", "swift-nio"),
            ],
            swiftSettings: strict),
        .testTarget(
            name: "SmokeTests",
            dependencies: ["ClusterSharing", "Chaos", "COneAtATime", "latchd", "latchctl"],
            swiftSettings: strict),
        .testTarget(
            name: "ClusterTests",
            dependencies: [
                "LatchFiles", "LatchCertificates", "ClusterSharing", "Chaos", "LocalMachine",
                "SeededRandom", "LatchClient", "CommandGuard", "AtomixAPI", "LatchAPI", "Sockets",
                "LatchTesting", grpcCore, protobuf, arguments, logging, nioCore, nioPosix,
                product("ServiceLifecycle", "swift-service-lifecycle"),
                // They are run, not imported.
                "latchd", "latchctl",
            ],
            swiftSettings: strict),
        .testTarget(
            name: "ChaosTests",
            dependencies: [
                "Chaos", "ClusterHarness", "LatchClient", "SeededRandom", "HistoryChecker", nioCore,
                nioPosix,
            ],
            swiftSettings: strict),
        .testTarget(name: "StructureTests", swiftSettings: strict),
    ]
)

// SwiftPM builds every test target. So the second tier is only there for `make test-all`.
if Context.environment["LATCH_ALL"] != "1" {
    package.targets.removeAll { ["ClusterTests", "ChaosTests"].contains($0.name) }
}

// `make quick` sets this variable, because SwiftPM links all tests of a package into one program.
if Context.environment["LATCH_QUICK"] == "1" {
    let pure: Set<String> = [
        "LatchCoding", "LatchText", "RaftCore", "LatchMachine", "MachineModel", "SeededRandom",
        "BinaryCodingTests", "PlainTextTests", "RaftCoreTests", "LatchMachineTests",
    ]
    package.products = []
    package.targets.removeAll { !pure.contains($0.name) }
    // SwiftPM plans every dependency again after a new file or in a new shell, even an unused one.
    package.dependencies = [collections]
}

// `Tests/Tools/Fuzz/fuzz` sets this variable. The package of our users has no unsafe flags.
if Context.environment["LATCH_FUZZ"] == "1" {
    let sanitize = "-sanitize=fuzzer,address"
    let entries = package.targets.filter { $0.name == "FuzzCorpusTests" }.flatMap(\.dependencies)
    package.products = []
    package.targets.removeAll { $0.isTest || $0.name == "latchd" }
    package.targets += [
        // Only the configuration of latchd, under the name that the entry points import.
        .target(
            name: "latchd",
            dependencies: ["LatchFiles", "GRPCEdge", "Sockets", product("Yams", "Yams"), logging],
            sources: ["Configuration", "LogFormat.swift"], swiftSettings: strict),
        .target(
            name: "FuzzEntries", dependencies: entries, path: "Tests/FuzzCorpusTests/Entries",
            swiftSettings: strict),
    ]
    // Optimised, but with assertions and with the internal symbols that the entry points use.
    let flags = [sanitize, "-enable-testing", "-assert-config", "Debug"]
    for target in package.targets { target.swiftSettings?.append(.unsafeFlags(flags)) }
    package.targets += [
        .target(name: "CFuzzer", path: "Tests/Tools/Fuzz/Sources/CFuzzer"),
        .executableTarget(
            name: "latchfuzz", dependencies: ["FuzzEntries", "CFuzzer"],
            path: "Tests/Tools/Fuzz/Sources/latchfuzz", swiftSettings: strict,
            linkerSettings: [.unsafeFlags([sanitize, "-use-ld=lld"])]),
    ]
}
