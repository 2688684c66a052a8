import Foundation
import Testing

@testable import latchd

@Suite("The Kubernetes manifest says what a cluster of latchd needs")
struct ShippedKubernetesTests {
    /// The documents of the manifest, as `Kind/name`.
    private let documents: [String: ConfigurationTree]

    init() throws {
        let text = try Repository.text("Config/kubernetes/latchd.yaml")
        documents = try text.components(separatedBy: "\n---\n").reduce(into: [:]) { all, part in
            let problems = ProblemList()
            let tree = try #require(
                ConfigurationTree.parse(part, problems: problems), "\(problems.problems)")
            let (kind, name) = (tree["kind"].words, tree["metadata", "name"].words)
            #expect(tree["metadata", "namespace"].words == ["latchd"], "\(kind)")
            all["\((kind + name).joined(separator: "/"))"] = tree
        }
    }

    private func document(_ name: String) throws -> ConfigurationTree {
        try #require(documents[name], "\(documents.keys)")
    }

    @Test("the members are the pods, by the names that the headless service gives them")
    func members() throws {
        let set = try document("StatefulSet/latchd")["spec"]
        let service = set["serviceName"].words
        #expect(set["replicas"].words == ["3"])
        let nodes = try document("Service/latchd-nodes")["spec"]
        #expect(nodes["clusterIP"].words == ["None"])
        // Otherwise a node would have to be ready before the others could find it.
        #expect(nodes["publishNotReadyAddresses"].words == ["true"])
        #expect(set["podManagementPolicy"].words == ["Parallel"])

        let template = try #require(
            document("ConfigMap/latchd")["data", "node.yaml"].words.first)
        for ordinal in 0..<3 {
            // The command of the pod does the same.
            let text = template.replacing("\nnode: 1\n", with: "\nnode: \(ordinal + 1)\n")
            let loaded = try load(text)
            #expect(loaded.warnings.isEmpty)
            let node = loaded.configuration
            #expect(Int(node.node) == ordinal + 1)
            let own = try #require(node.members.first { $0.id == node.node })
            #expect(["\(own.peer)"] == service.map { "latchd-\(ordinal).\($0).latchd.svc:7301" })
            let mount = try #require(container()["volumeMounts"].items.first)
            #expect(mount["mountPath"].words.map { $0 + "/data" } == [node.dataDirectory])
            let claim = try #require(set["volumeClaimTemplates"].items.first)
            #expect(mount["name"].words == claim["metadata", "name"].words)
        }
    }

    private func container() throws -> ConfigurationTree {
        let pod = try document("StatefulSet/latchd")["spec", "template", "spec"]
        return try #require(pod["containers"].items.first)
    }

    @Test("--bootstrap comes from a ConfigMap that is deleted after the first start")
    func bootstrap() throws {
        let source = try #require(container()["envFrom"].items.first)["configMapRef"]
        #expect(source["optional"].words == ["true"])
        #expect(source["name"].words == ["latchd-start"])
        #expect(documents["ConfigMap/latchd-start"] == nil)
        let command = try #require(container()["command"].items.last?.words.first)
        #expect(command.contains("exec latchd ") && command.contains(" ${LATCHD_START:---join}"))
        #expect(!command.contains("--bootstrap"))
    }

    @Test(
        "liveness checks the loop, traffic follows readiness, and a drain takes one node at a time")
    func health() throws {
        let container = try container()
        let probes = ["startupProbe", "livenessProbe", "readinessProbe"]
        #expect(
            probes.flatMap { container[$0, "httpGet", "path"].words }
                == ["/livez", "/livez", "/readyz"])
        let budget = try document("PodDisruptionBudget/latchd")["spec"]
        #expect(budget["maxUnavailable"].words == ["1"])
        let pod = try document("StatefulSet/latchd")["spec", "template"]
        let labels = pod["metadata", "labels", "app.kubernetes.io/name"].words
        #expect(labels == ["latchd"])
        #expect(budget["selector", "matchLabels", "app.kubernetes.io/name"].words == labels)
    }

    @Test("the pod runs as the image's user, with no right that it does not need")
    func rights() throws {
        let pod = try document("StatefulSet/latchd")["spec", "template", "spec", "securityContext"]
        let image = try Repository.text("Dockerfile")
        let user = try #require(pod["runAsUser"].words.first)
        #expect(image.contains("\nUSER \(user):\(user)\n"))
        #expect(pod["fsGroup"].words == [user])
        let own = try container()["securityContext"]
        #expect(own["readOnlyRootFilesystem"].words == ["true"])
        #expect(own["allowPrivilegeEscalation"].words == ["false"])
        #expect(own["capabilities", "drop"].items.flatMap(\.words) == ["ALL"])
    }
}

extension ConfigurationTree {
    /// Returns the value under these keys, one inside the other. An empty list if there is none.
    fileprivate subscript(_ keys: String...) -> ConfigurationTree {
        keys.reduce(self) { tree, key in
            guard case .mapping(let pairs, _) = tree else { return .list([], .start) }
            return pairs.first { $0.key == key }?.value ?? .list([], .start)
        }
    }

    fileprivate var items: [ConfigurationTree] {
        if case .list(let items, _) = self { items } else { [] }
    }

    /// The texts of this value. Empty if it has none.
    fileprivate var words: [String] {
        if case .text(let text?, _) = self { [text] } else { [] }
    }
}
