import Foundation
import Sockets
import Testing

/// A folder in which the program `openssl` makes certificates, as a company's authority does.
final class OwnAuthority {
    static let isAvailable = FileManager.default.isExecutableFile(atPath: "/usr/bin/openssl")
    static let hour = 3_600
    static let day = 86_400

    let folder = FileManager.default.temporaryDirectory.path + "/latchd-pki-\(UUID().uuidString)"

    init() throws {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    /// Runs a script of the shell in the folder, and returns its output.
    @discardableResult
    func run(_ script: String) throws -> [UInt8] {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/bin/sh")
        process.arguments = ["-ec", "cd \"$0\"; exec > out 2> err; \(script)", folder]
        try process.run()
        process.waitUntilExit()
        let complaint = String(decoding: try read("err"), as: UTF8.self)
        try #require(process.terminationStatus == 0, "\(script): \(complaint)")
        return try read("out")
    }

    func read(_ name: String) throws -> [UInt8] {
        Array(try Data(contentsOf: URL(fileURLWithPath: "\(folder)/\(name)")))
    }

    /// Makes `NAME.crt`, and `NAME.key` unless it is there.
    ///
    /// - Parameter life: The begin and the end, in seconds from now.
    private func sign(
        _ name: String, by issuer: String, _ life: Range<Int>, key: String, _ extensions: String
    ) throws {
        func stamp(_ seconds: Int) -> String {
            Date(timeIntervalSinceNow: Double(seconds)).formatted(.iso8601).filter(\.isNumber) + "Z"
        }
        let settings = """
            [ca]
            default_ca = it
            [it]
            database = issued
            new_certs_dir = .
            rand_serial = yes
            policy = names
            x509_extensions = added
            [names]
            commonName = supplied
            [added]
            \(extensions)
            """
        try settings.write(toFile: "\(folder)/settings", atomically: false, encoding: .utf8)
        try run(
            """
            : > issued
            [ -e \(name).key ] || openssl genpkey -algorithm \(key) -out \(name).key
            openssl req -new -key \(name).key -subj /CN=\(name) -out request
            openssl ca -batch -notext -md sha256 -config settings -in request -out \(name).crt \
            -keyfile \(issuer).key \(issuer == name ? "-selfsign" : "-cert \(issuer).crt") \
            -startdate \(stamp(life.lowerBound)) -enddate \(stamp(life.upperBound))
            """)
    }

    private static let usualKey = "EC -pkeyopt ec_paramgen_curve:P-256"

    func authority(
        _ name: String, by issuer: String? = nil, _ life: Range<Int> = -hour..<3_000 * day,
        _ more: String = ""
    ) throws {
        try sign(
            name, by: issuer ?? name, life, key: Self.usualKey,
            "basicConstraints = critical,CA:TRUE\n\(more)")
    }

    /// - Parameter role: The end of its URI name.
    func leaf(
        _ name: String, _ role: String = "node/1", by issuer: String,
        _ life: Range<Int> = -hour..<365 * day, key: String = usualKey, _ more: String = ""
    ) throws {
        try sign(
            name, by: issuer, life, key: key, "subjectAltName = URI:spiffe://test/\(role)\n\(more)")
    }

    /// Returns the files with these certificates. The key is that of the first one.
    func files(_ chain: String..., trusting trusted: String...) throws -> Credentials.Files {
        Credentials.Files(
            authorities: try trusted.flatMap { try read("\($0).crt") },
            certificate: try chain.flatMap { try read("\($0).crt") },
            key: try read("\(chain[0]).key"))
    }
}
