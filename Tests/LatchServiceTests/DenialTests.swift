import LatchAPI
import LatchMachine
import LatchNode
import Testing

@testable import LatchService

@Suite("A refusal suggests a command only if that gives exactly the missing right")
struct DenialTests {
    private func command(_ caller: String, _ namespace: String, _ name: String) -> String? {
        let latch = PrimitiveName(namespace: namespace, name: name)
        let lines = Denial(caller: caller, right: .hold, latch: latch).text.split(separator: "\n")
        #expect(lines.count <= 2)
        return lines.dropFirst().first.map {
            String($0.dropFirst("  latchctl access allow ".count))
        }
    }

    @Test("all words from outside are quoted")
    func quoting() {
        #expect(command("web", "default", "a'\u{301};b") == "web hold 'a'\\''\u{301};b'")
        #expect(command("node 1", "a b", "c") == "'node 1' hold c --namespace 'a b'")
        #expect(command("web", "default", "-a") == "-- web hold -a")
        #expect(command("web", "default", "a\nb") == "web hold \"$(printf 'a\\012b')\"")
    }

    @Test("a pattern, a zero byte and a command that would be cut get none")
    func none() {
        #expect(command("web", "default", "a*") == nil)
        #expect(command("web", "*", "a") == nil)
        #expect(command("web", "default", "a\0") == nil)
        let long = String(repeating: "a", count: 1_024)
        #expect(command("web", "default", long) == "web hold \(long)")
        #expect(command("web", long, long) == nil)
    }
}

@Suite("The gate takes no new rule for nobody")
struct NewRuleTests {
    private func isTaken(_ identity: String, in namespace: String = "default") -> Bool {
        var rule = Latchd_V1_AccessRule()
        (rule.identity, rule.right, rule.namespace, rule.latch) = (identity, .hold, namespace, "*")
        return (try? AccessRule(adding: rule)) != nil
    }

    @Test("a rule needs a name that a caller can have, and one namespace or all")
    func names() {
        #expect(["web", "node 1", "node 65535", "*", "anonymous"].allSatisfy { isTaken($0) })
        #expect(
            ["Web", "team-*", "a,b", "node 0", "node 01", "node 70000"].allSatisfy { !isTaken($0) })
        #expect(isTaken("web", in: "*") && !isTaken("web", in: "prod-*"))
    }
}
