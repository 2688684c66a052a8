import Foundation
import Testing

@Suite("The claims about versions and systems agree with the files")
struct PlatformTests {
    private static func toolsVersion(_ manifest: String) -> [Int]? {
        manifest.firstMatch(of: /swift-tools-version: ?(\d+)\.(\d+)/)
            .map { [$0.1, $0.2].compactMap { Int($0) } }
    }

    @Test("every file names the Swift of the manifest, and no dependency needs a newer one")
    func swift() throws {
        let own = try #require(Self.toolsVersion(Repository.text("Package.swift")))
        for file in ["README.md", "Docs/Reference/Builds.md", ".ci/setup"] {
            let named = try Repository.text(file).matches(of: /Swift (\d+\.\d+) or newer/)
            #expect(Set(named.map { String($0.1) }) == ["\(own[0]).\(own[1])"], "\(file)")
        }
        let folder = Repository.root.path + "/.build/checkouts"
        for name in (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? [] {
            let versions = try FileManager.default.contentsOfDirectory(atPath: "\(folder)/\(name)")
                .filter { $0.hasPrefix("Package") && $0.hasSuffix(".swift") }
                .compactMap {
                    Self.toolsVersion(try Repository.text(".build/checkouts/\(name)/\($0)"))
                }
            #expect(versions.contains { !own.lexicographicallyPrecedes($0) }, "\(name)")
        }
    }

    @Test("the package has the document and the program that its unit names")
    func unit() throws {
        let unit = try Repository.text("Config/systemd/latchd.service")
        // The package compresses the pages of Docs.
        let page = try #require(unit.firstMatch(of: #//usr/share/doc/latchd/(\w+\.md)\.gz\n/#))
        #expect(try !Repository.text("Docs/\(page.1)").isEmpty)
        #expect(unit.contains("=/bin/kill "))
        #expect(try Repository.text("Packaging/debian/control").contains("procps"))
    }

    @Test("a purge takes the links of enabled units away, and leaves backups and other units")
    func purge() throws {
        try withFolder { root in
            let links = [
                "multi-user.target.wants/latchd.service", "timers.target.wants/latchd-backup.timer",
                "multi-user.target.wants/latch-run@a.service",
                "multi-user.target.wants/ssh.service",
            ].map { "etc/systemd/system/\($0)" }
            let script = """
                cd "$DPKG_ROOT"; mkdir -p var/lib/latchd var/lib/latchd-backup
                touch var/lib/latchd/data var/lib/latchd-backup/monday
                for link; do mkdir -p "${link%/*}"; ln -s /nowhere "$link"; done
                sh "$0" purge; find . ! -type d | sort
                """
            let end = try Program.run(
                URL(fileURLWithPath: "/bin/sh"),
                ["-ec", script, Repository.root.path + "/Packaging/debian/postrm"] + links,
                environment: ["DPKG_ROOT": root.path])
            #expect(end.text == "./\(links[3])\n./var/lib/latchd-backup/monday\n")
        }
    }
}
