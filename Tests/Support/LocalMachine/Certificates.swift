import Foundation
package import LatchCertificates
package import Sockets

/// Makes the certificate of a node or a client, and reads it as programs do.
///
/// - Parameter other: A second authority that the files trust.
package func credentials(
    _ role: PeerIdentity.Role, by authority: Authority, trusting other: Authority? = nil,
    lasting: Range<Int> = Authority.life
) throws -> LiveCredentials {
    let directory = FileManager.default.temporaryDirectory
        .appendingPathComponent("latchd-tls-\(UUID().uuidString)").path
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: directory) }
    guard let identity = PeerIdentity(cluster: try authority.cluster, role) else {
        throw TLSFailure("\(role) has no name that a certificate can have")
    }
    let issued = try authority.issue(identity, lasting: lasting)
    try Credentials.Files(
        authorities: authority.certificate + (other?.certificate ?? []),
        certificate: issued.certificate, key: issued.key
    ).write(to: directory)
    return try LiveCredentials(directory: directory)
}
