import NIOCore
package import RaftCore
import Sockets

/// The random number of the process that runs as a server. It began at least `ageMilliseconds` ago,
/// and still ran `silenceMilliseconds` ago.
package typealias ProcessSighting = (
    server: ServerID, process: UInt32, ageMilliseconds: UInt64, silenceMilliseconds: UInt64
)

/// The processes that have connected as one server.
///
/// A process that was restarted never comes back. So if one returns after another has replaced its
/// connection, both run: they are twins, copies of one data directory.
struct TwinWatch {
    private var current: UInt32?
    /// The last few processes that `current` and its predecessors have replaced.
    private var replaced: [UInt32] = []
    /// The last few twins that had to give way.
    private var refused: [UInt32] = []

    func wasReplaced(_ process: UInt32) -> Bool { process != current && replaced.contains(process) }

    func isRefused(_ process: UInt32) -> Bool { process != current && refused.contains(process) }

    mutating func accept(_ process: UInt32) {
        if let current, current != process { replaced = replaced.suffix(7) + [current] }
        current = process
    }

    /// Decides between the current process and one that has returned. The one at the end of this
    /// node's own link stays, because it has been getting the log.
    /// - Returns: Whether the returning process stays.
    mutating func decide(returning process: UInt32, linked: UInt32?) -> Bool {
        let stays = process == linked
        refused = refused.suffix(7) + [stays ? current : process].compactMap(\.self)
        return stays
    }
}

/// Returns the number of the process that made a nonce. Older versions draw all bits anew for each
/// connection, so they look like a new process each time.
func process(ofNonce nonce: UInt64) -> UInt32 { UInt32(nonce >> 32) }

extension PeerTransport {
    /// Returns a new nonce, whose high half is the number of this process.
    func makeNonce() -> UInt64 {
        UInt64(processNumber) << 32 | UInt64(UInt32.random(in: .min ... .max))
    }

    /// This process, and those at the ends of its links.
    package var sightings: [ProcessSighting] {
        loop.assertInEventLoop()
        let now = NIODeadline.now()
        func milliseconds(since moment: NIODeadline) -> UInt64 {
            UInt64(clamping: (now - moment).nanoseconds / 1_000_000)
        }
        let own: ProcessSighting = (
            server: rules.serverID, process: processNumber,
            ageMilliseconds: milliseconds(since: began), silenceMilliseconds: 0
        )
        return [own]
            + peers.compactMap { peer -> ProcessSighting? in
                mainLinks[peer.id]?.connection.map {
                    (
                        server: peer.id, process: $0.peerProcess,
                        ageMilliseconds: milliseconds(since: $0.establishedAt),
                        silenceMilliseconds: milliseconds(since: $0.confirmedAt) + 1
                    )
                }
            }
    }

    /// Returns the refusal for a twin that had to give way, as long as the other one is connected.
    func refusal(ofTwin hello: Hello) -> HandshakeRefusal? {
        guard mainLinks[hello.sender]?.twins.isRefused(process(ofNonce: hello.nonce)) == true,
            inbound[InboundKey(server: hello.sender, kind: .main)] != nil
        else { return nil }
        return HandshakeRefusal(
            code: .twin,
            text: Self.twinText(hello.sender)
                + ". Give the copy a number of its own: \(Installation.waysToRejoin)")
    }

    /// Notes the process of a main connection that has finished its handshake.
    /// - Parameter hasReturned: Whether the process had been replaced before its Hello came.
    /// - Returns: False if it is a twin that must give way.
    func admit(_ hello: Hello, from address: String, hasReturned: Bool) -> Bool {
        guard let link = mainLinks[hello.sender] else { return true }
        let newcomer = process(ofNonce: hello.nonce)
        if hasReturned, link.twins.wasReplaced(newcomer) {
            let other = inbound[InboundKey(server: hello.sender, kind: .main)]
            if let other {
                reportRefusal(
                    "\(Self.twinText(hello.sender)): at \(other.address) and at \(address)",
                    about: hello.sender)
                guard link.twins.decide(returning: newcomer, linked: link.connection?.peerProcess)
                else { return false }
            }
        }
        link.twins.accept(newcomer)
        return true
    }

    private static func twinText(_ server: ServerID) -> String {
        "node \(server.number) runs twice, as after the cloning of a machine with its data"
    }
}
