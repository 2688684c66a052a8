// swift-tools-version: 6.2
import PackageDescription

// The fuzzers. They compile the sources of the main package, through links, with coverage and the
// address sanitizer. They are a package of their own, because SwiftPM lets no other package depend
// on one with unsafe flags. `Tests/Tools/Fuzz/fuzz` builds and runs it.

let strict: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("InternalImportsByDefault"),
]

/// Optimised for speed, but with assertions and with the internal symbols that the entry points
/// use.
let watched =
    strict + [
        .unsafeFlags([
            "-sanitize=fuzzer,address", "-enable-testing", "-assert-config", "Debug",
        ])
    ]

func product(_ name: String, _ package: String) -> Target.Dependency {
    .product(name: name, package: package)
}

let nioCore = product("NIOCore", "swift-nio")
let nioPosix = product("NIOPosix", "swift-nio")
let nioHTTP1 = product("NIOHTTP1", "swift-nio")
let nioEmbedded = product("NIOEmbedded", "swift-nio")
let protobuf = product("SwiftProtobuf", "swift-protobuf")
let deque = product("DequeModule", "swift-collections")
let heap = product("HeapModule", "swift-collections")
let persistentMaps = product("HashTreeCollections", "swift-collections")
let logging = product("Logging", "swift-log")

let package = Package(
    name: "latchd-fuzz",
    platforms: [.macOS(.v15)],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-log.git", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-collections.git", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-protobuf.git", from: "1.39.0"),
        .package(url: "https://github.com/jpsim/Yams.git", from: "6.2.2"),
    ],
    targets: [
        .target(name: "LatchCoding", swiftSettings: watched),
        .target(name: "LatchText", swiftSettings: watched),
        .target(name: "RaftCore", dependencies: ["LatchCoding"], swiftSettings: watched),
        .target(
            name: "LatchMachine",
            dependencies: ["LatchCoding", "LatchText", deque, persistentMaps],
            swiftSettings: watched),
        .systemLibrary(name: "CLatchSQLite", pkgConfig: "sqlite3"),
        .target(
            name: "RaftStorage",
            dependencies: ["LatchCoding", "RaftCore", "CLatchSQLite", "LatchText"],
            swiftSettings: watched),
        .systemLibrary(name: "CLatchOpenSSL", pkgConfig: "openssl"),
        .target(
            name: "Sockets",
            dependencies: ["LatchFiles", "CLatchOpenSSL", "LatchText", nioCore, nioPosix],
            swiftSettings: watched),
        .target(name: "LatchFiles", dependencies: ["LatchText"], swiftSettings: watched),
        .target(name: "LatchMeters", dependencies: [nioCore], swiftSettings: watched),
        .target(
            name: "LatchCertificates", dependencies: ["CLatchOpenSSL", "Sockets"],
            swiftSettings: watched),
        .target(
            name: "PeerTransport",
            dependencies: ["LatchMeters", "LatchCoding", "RaftCore", "Sockets", nioCore, nioPosix],
            swiftSettings: watched),
        .systemLibrary(name: "CLatchNGHTTP2", pkgConfig: "libnghttp2"),
        .systemLibrary(name: "CLatchZlib"),
        .target(
            name: "GRPCEdge",
            dependencies: [
                "LatchMeters", "CLatchNGHTTP2", "CLatchZlib", "Sockets", nioCore, nioPosix,
                nioHTTP1,
            ],
            swiftSettings: watched),
        .target(
            name: "LatchNode",
            dependencies: [
                "LatchMeters", "LatchCoding", "RaftCore", "LatchMachine", "RaftStorage",
                "PeerTransport",
                "Sockets",
                nioCore, nioPosix, logging, deque, heap,
            ],
            swiftSettings: watched),
        .target(
            name: "LatchAPI", dependencies: [protobuf], exclude: ["Protos"],
            swiftSettings: watched),
        .target(name: "AtomixAPI", dependencies: [protobuf], swiftSettings: watched),
        .target(
            name: "LatchServiceSupport",
            dependencies: ["LatchNode", "LatchMachine", "GRPCEdge", nioCore, protobuf],
            swiftSettings: watched),
        .target(
            name: "LatchService",
            dependencies: [
                "AtomixAPI", "LatchAPI", "LatchNode", "LatchMachine", "RaftCore", "GRPCEdge",
                "LatchServiceSupport", "Sockets", nioCore, protobuf,
            ],
            swiftSettings: watched),
        .target(
            name: "EtcdService",
            dependencies: [
                "LatchNode", "LatchMachine", "RaftCore", "GRPCEdge", "LatchServiceSupport",
                "Sockets",
                nioCore, protobuf,
            ],
            swiftSettings: watched),
        // Only the configuration of latchd, under the name that the entry points import.
        .target(
            name: "latchd",
            dependencies: ["LatchFiles", "GRPCEdge", "Sockets", product("Yams", "Yams"), logging],
            sources: ["Configuration", "LogFormat.swift"],
            swiftSettings: watched),
        .target(
            name: "Stage", dependencies: ["LatchNode", "PeerTransport", "RaftCore", "RaftStorage"],
            swiftSettings: watched),
        .target(
            name: "FuzzEntries",
            dependencies: [
                "LatchCertificates", "LatchCoding", "RaftCore", "LatchMachine", "RaftStorage",
                "PeerTransport",
                "LatchNode", "GRPCEdge", "AtomixAPI", "LatchAPI", "LatchService", "latchd",
                "EtcdService", "Stage", "Sockets", nioCore, nioEmbedded, protobuf, logging,
            ],
            swiftSettings: watched),
        .target(name: "CFuzzer"),
        .executableTarget(
            name: "latchfuzz", dependencies: ["FuzzEntries", "CFuzzer"],
            swiftSettings: strict,
            linkerSettings: [.unsafeFlags(["-sanitize=fuzzer,address", "-use-ld=lld"])]),
    ]
)
