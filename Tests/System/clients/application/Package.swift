// swift-tools-version: 6.2
import PackageDescription

// An application that depends on latchd. Its test copies it out of the checkout, and adds a target
// for each name in OWN_TARGETS.
let own: [String] = (Context.environment["OWN_TARGETS"] ?? "").split(separator: " ").map { "\($0)" }

let package = Package(
    name: "shop",
    platforms: [.macOS(.v15)],
    dependencies: [
        .package(path: "../latchd", traits: ["Metrics"]),
        .package(url: "https://github.com/apple/swift-metrics.git", from: "2.13.0"),
    ],
    targets: [
        .target(
            name: "Shop",
            dependencies: [
                .product(
                    name: "LatchClient", package: "latchd",
                    moduleAliases: ["Sockets": "LatchSockets"])
            ]),
        .testTarget(
            name: "ShopTests",
            dependencies: [
                "Shop", .product(name: "LatchTesting", package: "latchd"),
                .product(name: "MetricsTestKit", package: "swift-metrics"),
            ]),
    ]
)
package.targets[0].dependencies += own.map { .target(name: $0) }
package.targets += own.map { .target(name: $0) }
