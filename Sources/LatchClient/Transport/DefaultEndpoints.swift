import Foundation

/// The addresses for a client that names none.
package enum DefaultEndpoints {
    package static let variable: String = "LATCHCTL_ENDPOINTS"
    package static let tlsVariable: String = "LATCHCTL_TLS"
    package static let loopback: String = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403"
    private static let largestFile: Int = 64 << 10

    /// Returns the value of a variable. Nil if it is empty.
    package static func value(of variable: String) -> String? {
        ProcessInfo.processInfo.environment[variable].flatMap { $0.isEmpty ? nil : $0 }
    }

    /// Returns the addresses in the file `endpoints` of a directory. Nil if there is no such file.
    ///
    /// - Throws: ``LatchError`` (`invalidArgument`). A broken file never leads to other nodes.
    package static func named(in directory: String?) throws(LatchError) -> [String]? {
        var facts: stat = stat()
        guard let directory, !directory.isEmpty, lstat("\(directory)/endpoints", &facts) == 0
        else { return nil }
        let path: String = "\(directory)/endpoints"
        let problem: String
        do {
            let text: String = try TextFile.text(
                of: Credentials.Files.read(path), atMost: largestFile)
            let texts: [String] = text.unicodeScalars.split { $0 == "\n" || $0 == "\r" }
                .flatMap { line in Endpoint.texts(inList: String(line.prefix { $0 != "#" })) }
            for text in texts { _ = try Endpoint(parsing: text, usualPort: 7401) }
            guard texts.isEmpty else { return texts }
            problem = "there is no address."
        } catch let failure as TLSFailure {
            throw LatchError(.invalidArgument, "\(failure)")
        } catch {
            problem = (error as? TextFile.Mistake)?.message ?? "\(error)"
        }
        throw LatchError(.invalidArgument, "\(printable(path)): \(problem)")
    }
}
