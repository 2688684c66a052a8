import Sockets

extension LoadedConfiguration {
    /// Adds the faults of the certificates as warnings. Some check a file before they make
    /// certificates, or may not read the key.
    mutating func checkCredentials(file: String) {
        do throws(ConfigurationFailure) {
            _ = try readCredentials(file: file)
        } catch {
            warnings += error.problems
        }
    }

    /// Reads this node's certificates, if the file has the key `tls`. Adds warnings about their
    /// risks.
    mutating func readCredentials(file: String) throws(ConfigurationFailure) -> LiveCredentials? {
        guard let directory = configuration.tlsDirectory else { return nil }
        do throws(TLSFailure) {
            let name = configuration.cluster
            guard let owner = PeerIdentity(cluster: name, .node(configuration.node)) else {
                throw TLSFailure("the cluster's name cannot stand in a certificate")
            }
            // A node that is alone dials nobody until another one joins.
            let credentials = try LiveCredentials(
                directory: directory, of: owner, dials: configuration.members.count > 1)
            var risks: [String] = credentials.current.risks(in: directory)
            if let failure = try Rehearsal(credentials.current).asDialler {
                risks.append("\(failure). This certificate lets no other node join.")
            }
            for risk in risks {
                warnings.append(
                    ConfigurationProblem(
                        position: places["tls"] ?? .start, path: "tls", message: risk))
            }
            return credentials
        } catch {
            let problem = ConfigurationProblem(
                position: places["tls"] ?? .start, path: "tls",
                message:
                    "\(error). latchctl cert makes certificates, and latchctl cert check explains them."
            )
            throw ConfigurationFailure(file: file, problems: [problem])
        }
    }
}
