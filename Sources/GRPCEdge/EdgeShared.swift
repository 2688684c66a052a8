import Sockets
import Synchronization

/// The state that all connections of a server share.
final class EdgeShared: Sendable {
    let methods: MethodTable
    let settings: EdgeSettings
    let events: EventGate
    let isOnLoopback: Bool
    private let maximumConnections: Atomic<Int>
    private let maximumConnectionsPerAddress: Atomic<Int>
    private let connections = Atomic<Int>(0)
    /// The known IP addresses that have open connections.
    private let addresses = Mutex<[String: (address: ClientAddress, connections: Int)]>([:])
    private let requestBytes = Atomic<Int>(0)

    init(methods: [Method], settings: EdgeSettings, events: EventGate) {
        self.methods = MethodTable(methods: methods)
        self.settings = settings
        self.events = events
        isOnLoopback = settings.endpoint.isLoopback
        maximumConnections = Atomic(settings.maximumConnections)
        maximumConnectionsPerAddress = Atomic(settings.connectionsPerAddress)
    }

    /// Takes over the limits that may change while the server runs. Open connections stay.
    func reload(_ new: EdgeSettings) {
        maximumConnections.store(new.maximumConnections, ordering: .relaxed)
        maximumConnectionsPerAddress.store(new.connectionsPerAddress, ordering: .relaxed)
    }

    var openConnections: Int { connections.load(ordering: .relaxed) }
    var connectionLimit: Int { maximumConnections.load(ordering: .relaxed) }

    /// Whether more than half of the connections are taken, in total or of this address's share.
    func isCrowded(for address: ClientAddress) -> Bool {
        let own: Int? = address.ip.flatMap { ip in addresses.withLock { $0[ip]?.connections } }
        let share: Int = maximumConnectionsPerAddress.load(ordering: .relaxed)
        return openConnections > connectionLimit / 2 || own ?? 0 > share / 2
    }

    /// Counts a new connection, or throws if a limit is reached.
    func admitConnection(from ip: String?) throws(ConnectionLimit) -> ClientAddress {
        let count = connections.add(1, ordering: .relaxed).newValue
        let limit = connectionLimit
        guard count <= limit else {
            connections.subtract(1, ordering: .relaxed)
            throw ConnectionLimit(limit: limit)
        }
        guard let ip else { return ClientAddress(nil) }
        let share = maximumConnectionsPerAddress.load(ordering: .relaxed)
        let admitted = addresses.withLock { addresses -> ClientAddress? in
            let known = addresses[ip] ?? (ClientAddress(ip), 0)
            guard known.connections < share else { return nil }
            addresses[ip] = (known.address, known.connections + 1)
            return known.address
        }
        if let admitted { return admitted }
        connections.subtract(1, ordering: .relaxed)
        throw ConnectionLimit(limit: share)
    }

    /// Removes an admitted connection from the count.
    func releaseConnection(from address: ClientAddress) {
        connections.subtract(1, ordering: .relaxed)
        guard let ip = address.ip else { return }
        addresses.withLock { addresses in
            let rest = (addresses[ip]?.connections ?? 1) - 1
            addresses[ip] = rest > 0 ? (address, rest) : nil
        }
    }

    /// Reserves memory for an incomplete request.
    ///
    /// - Returns: False, and nothing is reserved, if the server's limit or the address's share is
    ///   used up.
    func reserveRequestBytes(_ count: Int, for address: ClientAddress) -> Bool {
        let limit = settings.maximumBufferedRequestBytes
        let own = address.requestBytes.add(count, ordering: .relaxed).newValue
        let all = requestBytes.add(count, ordering: .relaxed).newValue
        let share = address.ip == nil ? limit : EdgeSettings.shareOfOneAddress(of: limit)
        if all <= limit, own <= share { return true }
        releaseRequestBytes(count, of: address)
        return false
    }

    func releaseRequestBytes(_ count: Int, of address: ClientAddress) {
        guard count > 0 else { return }
        requestBytes.subtract(count, ordering: .relaxed)
        address.requestBytes.subtract(count, ordering: .relaxed)
    }
}

/// One IP address and the memory that its connections use together. The server limits both for each
/// address, so that one address cannot lock out the others.
final class ClientAddress: Sendable {
    /// Nil if the address is unknown. Such a connection has no share limit.
    let ip: String?
    /// The bytes of incomplete requests.
    fileprivate let requestBytes = Atomic<Int>(0)

    fileprivate init(_ ip: String?) {
        self.ip = ip
    }
}

/// The limit on open connections is reached, in total or for one address.
struct ConnectionLimit: Error {
    let limit: Int
}
