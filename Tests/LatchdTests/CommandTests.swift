import ArgumentParser
import Testing

@testable import latchd

@Suite("The command line")
struct CommandTests {
    @Test("--help has an example of the first start and every exit status")
    func help() {
        let help = LatchdCommand.helpMessage(columns: 200)
        #expect(help.contains("latchd --config Config/node1.yaml --bootstrap"))
        for status in ExitStatus.allCases {
            #expect(help.contains("\(status.rawValue)  \(status.meaning)"))
        }
    }

    @Test("Docs/Reference/ExitStatus.md has every exit status with its meaning")
    func documentedStatuses() throws {
        let document = try Repository.text("Docs/Reference/ExitStatus.md")
        for status in ExitStatus.allCases {
            #expect(document.contains("| \(status.rawValue) | \(status.meaning) |"), "\(status)")
        }
    }

    @Test(
        "a wrong command line is exit status 64", arguments: [[], ["--config"], ["--confg", "x"]])
    func usage(arguments: [String]) {
        #expect {
            try LatchdCommand.parse(arguments)
        } throws: { LatchdCommand.exitCode(for: $0).rawValue == ExitStatus.usage.rawValue }
    }

    @Test(
        "--bootstrap goes with no option for checking or joining",
        arguments: [
            ("--check", "starts nothing"), ("--join", "a cluster that runs"),
            ("--set-aside", "only with --join"), ("--observer", "only with --join"),
        ])
    func contradiction(option: String, cause: String) throws {
        let error = try #require(throws: (any Error).self) {
            try LatchdCommand.parse(["--config", "x", option, "--bootstrap"])
        }
        #expect(LatchdCommand.message(for: error).contains(cause))
    }

    @Test("-c is --config")
    func shortOption() throws {
        #expect(try LatchdCommand.parse(["-c", "a.yaml", "--bootstrap"]).config == "a.yaml")
    }
}
