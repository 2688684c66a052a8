import Foundation
import LatchCertificates
import LatchClient
import LatchConsole
import LatchFiles

/// The authority in the directory `ca`, and the directories beside it with what it has issued.
struct Issuer {
    private static let folder = "ca"
    /// Every directory gets a copy of it: the authority, and the older one during a rotation.
    private static let trusted = "ca/ca.crt"
    private static let key = "ca/ca.key"
    /// The certificate by which the older authority vouches for this one. There only in a rotation.
    private static let voucher = "ca/voucher.crt"
    /// The voucher of the last rotation. It tells a repeated end from one without a beginning.
    private static let finished: String = "ca/finished.crt"
    /// Every node has these names. Its own stand before them, and further ones behind them.
    static let localHosts: [String] = ["localhost", "127.0.0.1", "::1"]

    /// New directories go to the owner of the authority, if root works for that user.
    private let owner: Owner? = Owner(of: Issuer.key)
    private var authority: Authority
    private var voucher: [UInt8]
    private var made = Table([("", .left), ("", .left), ("", .left)])

    private init(_ authority: Authority, voucher: [UInt8] = []) {
        self.authority = authority
        self.voucher = voucher
    }

    static func open() throws -> Issuer {
        guard FileManager.default.fileExists(atPath: key) || isClosed else {
            throw TLSFailure(
                "there is no ca/ca.key here. latchctl init makes one; go to the directory that has it"
            )
        }
        var issuer = Issuer(
            Authority(certificate: try read(trusted), key: try read(key)),
            voucher: FileManager.default.fileExists(atPath: voucher) ? try read(voucher) : [])
        try issuer.forgetUnfinished()
        return issuer
    }

    /// Whether `ca` belongs to another user.
    private static var isClosed: Bool { access(key, F_OK) != 0 && errno == EACCES }

    /// Forgets a new authority whose key was not saved, because the power or the disk failed. It
    /// has issued nothing.
    private mutating func forgetUnfinished() throws {
        let known = try Authority.split(authority.certificate)
        guard let own = try known.firstIndex(where: authority.owns) else {
            throw TLSFailure("ca/ca.key is not the key of ca/ca.crt")
        }
        authority = Authority(
            certificate: Array(known[own...].joined()), key: authority.key)
        // Alone, the authority needs no voucher. An interrupted end of a rotation may leave one.
        if try known[own...].count == 1 || !authority.owns(voucher) { voucher = [] }
    }

    static func open(cluster: String) throws -> Issuer {
        let issuer: Issuer = try open()
        guard try issuer.authority.cluster == cluster.lowercased() else {
            throw TLSFailure(
                "the CA in the directory ca is that of \(try issuer.authority.cluster)")
        }
        return issuer
    }

    static func openOrCreate(cluster: String) throws -> Issuer {
        if FileManager.default.fileExists(atPath: key) { return try open(cluster: cluster) }
        guard !exists("admin/tls.crt") else {
            throw TLSFailure("admin is there already, but ca has no ca.key. Put the CA back")
        }
        var issuer = Issuer(try Authority(cluster: cluster))
        try makeDirectory(folder)
        try issuer.save()
        issuer.note(
            folder, "the CA: keep it off the nodes", try issuer.authority.secondsLeft)
        return issuer
    }

    /// Makes a directory with a certificate. Does nothing if one is there that has all the names. A
    /// certificate that is made anew keeps its names.
    ///
    /// - Parameter texts: Further files of the directory, by their paths.
    mutating func issue(
        _ directory: String, _ role: PeerIdentity.Role, hosts: [String] = [],
        further: [String] = [], texts: [String: String] = [:]
    ) throws {
        guard let identity = PeerIdentity(cluster: try authority.cluster, role) else {
            throw TLSFailure(
                "\(directory) is no name: use lower-case letters, digits, '-', '.' and '_'; anonymous is reserved"
            )
        }
        var known: [String] = []
        if FileManager.default.fileExists(atPath: "\(directory)/tls.crt") {
            guard !further.isEmpty || isIssuer(of: directory) else { return }
            known = try Self.hosts(of: directory)
            guard !(hosts + further).allSatisfy(known.contains) else { return }
        }
        let own: [String] = hosts + known.prefix { !Self.localHosts.contains($0) }
        let all: [String] = own.isEmpty ? [] : own + Self.localHosts + known + further
        let names: [String] = all.reduce(into: []) { if !$0.contains($1) { $0.append($1) } }
        let issued = try authority.issue(identity, hosts: names)
        let isNew: Bool = !Self.exists(directory)
        try Self.makeDirectory(directory)
        let purpose =
            switch role {
            case .node: names.joined(separator: " ")
            case .client("admin"): "may do everything"
            case .client: "may do what the rules say: latchctl access"
            }
        do {
            for (path, text) in texts { try Self.write(text, to: path) }
            try write(issued, to: directory, for: purpose)
        } catch {
            if isNew { try? FileManager.default.removeItem(atPath: directory) }
            throw error
        }
        guard isNew else { return }
        owner?.take(folder: directory) { Self.isOwnFile($0) || texts["\(directory)/\($0)"] != nil }
    }

    mutating func issue(client name: String, endpoints: [String]?) throws {
        let text: String? = endpoints.map { $0.joined(separator: "\n") + "\n" }
        try issue(name, .client(name), texts: text.map { ["\(name)/endpoints": $0] } ?? [:])
    }

    /// Throws unless the directory has this authority's certificate for that role.
    func checkCertificate(in directory: String, of role: PeerIdentity.Role) throws {
        let found: PeerIdentity? = PeerIdentity(certificate: try Self.read("\(directory)/tls.crt"))
        guard found?.role == role else {
            let name: String = found?.description ?? "no node and no client"
            throw TLSFailure("\(directory) is there already, but its tls.crt names \(name)")
        }
        guard isIssuer(of: directory) else {
            throw TLSFailure("\(directory) is there already, but of another CA than the one in ca")
        }
    }

    /// Throws unless the files of the directory fit together, and are valid now.
    @discardableResult static func checkFiles(in directory: String) throws -> Credentials {
        do {
            return try Credentials(Credentials.Files(directory: directory))
        } catch {
            throw TLSFailure("\(directory) is there already, but cannot be used: \(error)")
        }
    }

    /// Throws unless the directory is as good as one that `issue` would make.
    func check(_ directory: String, _ role: PeerIdentity.Role) throws {
        try checkCertificate(in: directory, of: role)
        try Self.checkFiles(in: directory)
    }

    var hasWritten: Bool { !made.rows.isEmpty }

    private func isIssuer(of directory: String) -> Bool {
        (try? authority.hasIssued(Self.read("\(directory)/tls.crt"))) == true
    }

    /// Returns the names and IP addresses in the certificates of a directory.
    static func hosts(of directory: String) throws -> [String] {
        try Authority.split(read("\(directory)/tls.crt")).flatMap { certificate in
            (try? Authority.hosts(in: certificate)) ?? []
        }
    }

    /// Prints what was made.
    func report() {
        Console.say(made.rows.isEmpty ? "All certificates are there already." : made.rendered())
    }

    private mutating func note(_ directory: String, _ text: String, _ secondsLeft: Int) {
        made.add(["\(directory)/", text, "until \(month(in: secondsLeft))"])
    }

    /// Begins to use a new authority, and renews all directories. During a rotation it only renews
    /// those that are not fresh, and returns false.
    mutating func rotate() throws -> Bool {
        let isNew = voucher.isEmpty
        if isNew {
            let new = try Authority(cluster: authority.cluster)
            voucher = try authority.vouch(for: new)
            authority = Authority(
                certificate: new.certificate + authority.certificate, key: new.key)
            try save()
        }
        for directory in try directories() where isNew || !isFresh(directory) {
            try write(authority.renew(Self.read("\(directory)/tls.crt")), to: directory)
        }
        return isNew
    }

    /// Whether this rotation has renewed the directory within a day. An older one is renewed again,
    /// so a timer that never finishes its rotation still keeps the certificates valid.
    private func isFresh(_ directory: String) -> Bool {
        guard let found = try? Self.checkFiles(in: directory) else { return false }
        return isIssuer(of: directory) && found.isRotating
            && found.files.authorities == authority.certificate
            && found.secondsLeft > Authority.life.upperBound - 86_400
    }

    /// - Throws: `TLSFailure` if somebody in the cluster needs the older authority, or may need it.
    func askNodes(of cluster: LatchCluster) async throws {
        let number = try authority.number
        var users: Set<String> = []
        for node in try await cluster.status().nodes {
            guard let status = node.status else {
                let name = node.id.map { "node \($0)" } ?? "a node"
                let reason = node.failure ?? "no answer"
                throw TLSFailure(
                    "\(name) does not say who needs the old CA: \(reason). \(Self.force)")
            }
            users.formUnion(status.certificate?.outdatedClients ?? [])
            if status.certificate?.authority != number { users.insert("node \(status.id)") }
        }
        guard users.isEmpty else {
            let names = users.sorted().joined(separator: ", ")
            throw TLSFailure(
                """
                the old CA is still needed by \(names). Copy the new files to them, \
                and try again in five minutes. Restart a client that is still named then. \(Self.force)
                """)
        }
    }

    private static let force = "(--force drops it all the same)"

    /// Throws unless a rotation has led to this authority, and has left nothing of the older one.
    private func checkFinished() throws {
        guard (try? authority.owns(Self.read(Self.finished))) == true,
            try Authority.split(Self.read(Self.trusted)).count == 1
        else { throw TLSFailure("no rotation is under way") }
        for directory in try directories() {
            let found: Credentials = try Self.checkFiles(in: directory)
            guard isIssuer(of: directory), !found.trustsOldAuthority else {
                throw TLSFailure("no rotation is under way, but \(directory) has an old CA")
            }
        }
    }

    /// Takes the older authority out of all directories. Returns false if it is out already.
    mutating func finishRotation() throws -> Bool {
        guard !voucher.isEmpty else {
            try checkFinished()
            return false
        }
        for directory in try directories() {
            let certificate = try Self.read("\(directory)/tls.crt")
            guard try authority.hasIssued(certificate) else {
                throw TLSFailure(
                    "\(directory) has an old certificate. Run latchctl cert rotate again")
            }
        }
        try Self.write(String(decoding: voucher, as: UTF8.self), to: Self.finished)
        voucher = []
        authority = Authority(
            certificate: try Authority.split(authority.certificate)[0], key: authority.key)
        for directory in try directories() {
            let certificate = try Authority.split(Self.read("\(directory)/tls.crt"))[0]
            try write((certificate, Self.read("\(directory)/tls.key")), to: directory)
        }
        try save()
        return true
    }

    // MARK: Files

    private mutating func write(
        _ issued: Authority.Issued, to directory: String, for purpose: String? = nil
    ) throws {
        let files = Credentials.Files(
            authorities: authority.certificate, certificate: issued.certificate + voucher,
            key: issued.key)
        let credentials = try Credentials(files)
        defer { Owner.giveBack(directory, where: Self.isOwnFile) }
        try files.write(to: directory)
        note(directory, purpose ?? credentials.identity.name, credentials.secondsLeft)
    }

    private static func write(_ text: String, to path: String) throws {
        do {
            try FileBytes.write(Array(text.utf8), to: path)
        } catch {
            throw TLSFailure("\(path) cannot be written: \(error.message)")
        }
    }

    private static func isOwnFile(_ name: String) -> Bool {
        ["ca.crt", "ca.key", "voucher.crt", "finished.crt", "tls.crt", "tls.key"].contains(name)
    }

    /// Whether the name is taken, even by a link that leads nowhere.
    static func exists(_ path: String) -> Bool {
        var facts: stat = stat()
        return lstat(path, &facts) == 0
    }

    private func save() throws {
        defer { Owner.giveBack(Self.folder, where: Self.isOwnFile) }
        do {
            // The key comes last. Before that the old authority is still whole.
            if !voucher.isEmpty { try FileBytes.write(voucher, to: Self.voucher) }
            try FileBytes.write(authority.certificate, to: Self.trusted)
            try FileBytes.write(authority.key, to: Self.key, isSecret: true)
            if voucher.isEmpty { try? FileManager.default.removeItem(atPath: Self.voucher) }
        } catch {
            throw TLSFailure("ca cannot be written: \(error.message)")
        }
    }

    /// The directories beside `ca` that have a certificate of this cluster.
    func directories() throws -> [String] {
        let cluster = try authority.cluster
        return try FileManager.default.contentsOfDirectory(atPath: ".").sorted().filter { name in
            guard let certificate = try? Self.read("\(name)/tls.crt") else { return false }
            return PeerIdentity(certificate: certificate)?.cluster == cluster
        }
    }

    private static func read(_ path: String) throws -> [UInt8] {
        try Credentials.Files.read(path)
    }

    /// Makes a directory for its owner only, unless it is there, as a volume of a container is.
    private static func makeDirectory(_ path: String) throws {
        guard mkdir(path, 0o700) != 0, errno != EEXIST else { return }
        let reason: String = String(cString: strerror(errno))
        throw TLSFailure("\(URL(fileURLWithPath: path).path) cannot be made: \(reason)")
    }
}
