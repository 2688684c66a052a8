import ArgumentParser
import Sockets
import Testing

@testable import latchd

/// `Tests/System/clients/testing` runs such nodes.
@Suite("latchd --dev: the command line")
struct DevelopmentTests {
    private func refusal(_ words: [String]) -> String {
        do {
            _ = try LatchdCommand.parse(words)
            return ""
        } catch {
            return LatchdCommand.message(for: error)
        }
    }

    @Test(
        "every address but loopback is refused", arguments: ["--listen", "--page", "--advertise"],
        ["0.0.0.0:7401", "[::]:7401", "192.0.2.1:7401", "127.example.com:7401"])
    func strangers(option: String, address: String) {
        #expect(refusal(["--dev", option, address]).contains("is no loopback address"))
    }

    @Test(
        "the example for a misspelled address is one that --dev takes",
        arguments: ["0.0.0.0", "7401", "", ":7401", "0:7401", "127.1:7401", "127.0.0.1:0"])
    func misspellings(address: String) {
        #expect(refusal(["--dev", "--listen", address]).contains("such as 127.0.0.1:7401, not"))
    }

    @Test("the name localhost is never looked up")
    func localhost() throws {
        let command = try LatchdCommand.parse(["--dev", "--listen", "LocalHost:9"])
        #expect(try command.development.addresses().listen?.description == "127.0.0.1:9")
    }

    @Test("the options of --dev and those of a file exclude each other")
    func mixtures() {
        #expect(refusal(["--dev"]).isEmpty)
        #expect(refusal(["--dev", "-c", "a.yaml"]).contains("--config has no meaning"))
        #expect(refusal(["--dev", "--join"]).contains("--join has no meaning"))
        #expect(refusal(["-c", "a.yaml", "--free-ports"]).contains("only with --dev"))
    }
}
