import Foundation
import LatchCertificates
import Sockets
import Testing

@testable import latchd

@Suite("Configuration: certificates, and nodes without them")
struct ConfigurationSecurityTests {
    private func withFile(_ text: String, _ body: (String) throws -> Void) throws {
        let folder = FileManager.default.temporaryDirectory
            .appendingPathComponent("latchd-security-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let file = folder.appendingPathComponent("node.yaml").path
        try text.write(toFile: file, atomically: true, encoding: .utf8)
        try body(file)
    }

    @Test("an open port needs certificates, or a word that it is meant")
    func open() throws {
        for address in ["listen: {peer: \"10.0.0.1:1\"}\n", "status: \"0.0.0.0:7501\"\n"] {
            try withFile(smallest + address) { file in
                do throws(ConfigurationFailure) {
                    _ = try ConfigurationLoader.load(path: file)
                    Issue.record("it loads")
                } catch {
                    let message = error.problems.first?.message ?? ""
                    #expect(message.contains("\"latchctl cert cluster \(file)\""))
                    #expect(message.contains("\"insecure: true\""))
                }
                // latchctl cert needs the members of exactly such a file.
                let members = try MemberList.text(ConfigurationLoader.read(path: file))
                #expect(members == "demo\n1 127.0.0.1")
            }
            for word in ["insecure: true", "tls: tls"] {
                try withFile(smallest + address + word + "\n") { file in
                    _ = try ConfigurationLoader.load(path: file)
                }
            }
        }
    }

    @Test("a node uses only a certificate of its own")
    func owner() throws {
        let authority = try Authority(cluster: "demo")
        try withFile(smallest + "tls: tls\n") { file in
            var loaded = try ConfigurationLoader.load(path: file)
            let directory = try #require(loaded.configuration.tlsDirectory)
            #expect(throws: ConfigurationFailure.self) {
                _ = try loaded.readCredentials(file: file)
            }
            try FileManager.default.createDirectory(
                atPath: directory, withIntermediateDirectories: true)
            for (uri, isOwn) in [("spiffe://demo/node/2", false), ("spiffe://demo/node/1", true)] {
                let issued = try authority.issue(#require(PeerIdentity(uri)))
                try Credentials.Files(
                    authorities: authority.certificate, certificate: issued.certificate,
                    key: issued.key
                ).write(to: directory)
                let credentials = try? loaded.readCredentials(file: file)
                #expect((credentials != nil) == isOwn)
            }
            #expect(!loaded.warnings.contains { $0.path == "tls" })
            try FileManager.default.setAttributes(
                [.posixPermissions: 0o644], ofItemAtPath: "\(directory)/tls.key")
            _ = try loaded.readCredentials(file: file)
            let warning = try #require(loaded.warnings.first { $0.path == "tls" })
            #expect(warning.message.contains("chmod 600 \(directory)/tls.key"))
        }
    }

    @Test("the keys are read strictly, and relative to the file")
    func keys() throws {
        let settings = try load(smallest + "tls: keys\ninsecure: true\n").configuration
        #expect(settings.tlsDirectory == "/etc/latchd/keys" && settings.isInsecure)
        #expect(
            problems(smallest + "insecure: maybe\n")
                == ["6:11: insecure: \"maybe\" is neither true nor false."])
    }

    @Test("the log repeats a warning daily, sooner for a short life, and at once at the end")
    func notice() {
        var reminders = CertificateWatch.Reminders()
        let start = ContinuousClock.now
        func due(after seconds: Int) -> [String] {
            let ends = [
                CertificateEnd(name: "a", secondsLeft: 59 * 86_400 - seconds, lifetime: .max),
                CertificateEnd(name: "b", secondsLeft: 8_000 - seconds, lifetime: 86_400),
            ]
            return reminders.due(of: ends, at: start + .seconds(seconds))
                .map { String($0.prefix { $0 != ";" && $0 != ":" }) }
        }
        #expect(due(after: 0) == ["a ends in 59 days", "b ends in 2 hours"])
        #expect(due(after: 10) == [])
        #expect(due(after: 7_990) == ["b ends in 1 minute"])
        #expect(due(after: 8_000) == ["b has ended"])
        #expect(due(after: 86_400) == ["a ends in 58 days"])
    }
}
