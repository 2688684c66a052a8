import ArgumentParser
import Foundation
import Testing

@testable import LatchClient
@testable import latchctl

@Suite("The help of latchctl")
struct HelpTests {
    @Test("every --help has a valid example and the exit codes", arguments: Verb.all)
    func examples(verb: Verb) throws {
        let help = Latchctl.helpMessage(for: verb.type, columns: 200)
        #expect(help.contains("Exit status: "))
        let lines = verb.type.configuration.discussion.split(separator: "\n")
            .filter { $0.hasPrefix("  latchctl ") }
        try #require(!lines.isEmpty)
        for line in lines {
            let words = try #require(commandWords(String(line)), "\(line)")
            let own = Array(words.prefix { $0 != "|" })
            #expect(own.starts(with: verb.words), "\(line)")
            // This throws if the example is invalid.
            let command = try Latchctl.parseAsRoot(Array(own.dropFirst()))
            if verb.isLeaf { #expect(type(of: command) == verb.type, "\(line)") }
            #expect(help.contains(line), "\(line)")
        }
    }

    @Test("the error of a cluster without a leader comes with advice")
    func noLeader() {
        let error = LatchError(.noLeader, "the cluster had no leader for 5 ms")
        #expect(explain(error).contains("5 ms\nA leader needs a majority"))
    }

    @Test("the manual names every verb, and every exit code of latchctl")
    func documented() throws {
        let document = try Repository.text("Docs/CommandLine.md")
        for verb in Verb.all where verb.isLeaf {
            #expect(document.contains("`\(verb.name)"), "\(verb.name)")
        }
        let codes = try Repository.text("Docs/Reference/ExitStatus.md")
        for code in [Exit.failure, Exit.unhealthy, Exit.lost, Exit.notFound] {
            #expect(codes.contains("\n| \(code.rawValue) | "), "\(code.rawValue)")
        }
        #expect(codes.contains("\n| \(Exit.interrupted) | "))
    }

    @Test("a participant has the given name, or a new one")
    func participants() throws {
        let named = try ParticipantOptions.parse(["--participant", "a b"])
        #expect(named.makeName() == "a b")
        let unnamed = try ParticipantOptions.parse([])
        #expect(unnamed.makeName() != unnamed.makeName())
        #expect(throws: (any Error).self) { try ParticipantOptions.parse(["--participant", ""]) }
    }

    @Test("an unknown verb is reported, with similar verbs")
    func firstWord() throws {
        let mistyped = try #require(Latchctl.objection(to: ["stat", "--json"]))
        #expect(mistyped.hasPrefix("there is no subcommand \"stat\". Did you mean status?"))
        for verb in ["run", "hold", "config"] { #expect(mistyped.contains(verb)) }
        for word in ["xyz", ""] {
            #expect(Latchctl.objection(to: [word])?.contains("Did you mean") == false)
        }
        #expect(
            Latchctl.objection(to: ["--ttl", "5s", "hold", "a"])
                == "this option stands after the subcommand: latchctl hold --ttl …")
    }

    @Test(
        "the common options may stand before the verb",
        arguments: [
            ("--tls admin status", "status --tls admin"),
            ("--tls=get --json access show", "access show --tls=get --json"),
            ("--namespace run run a -- b --tls", "run --namespace run a -- b --tls"),
            ("--tls", "--tls"), ("--tls status", "--tls status"), ("get list", "get list"),
        ])
    func optionsFirst(typed: String, meant: String) {
        let words = Latchctl.verbFirst(typed.split(separator: " ").map(String.init))
        #expect(words.joined(separator: " ") == meant)
    }

    @Test(
        "the parser judges every command line that it understands",
        arguments: [
            [], ["--help"], ["-h", "run"], ["--help", "run"], ["--version"], ["help", "run"],
            ["--generate-completion-script", "bash"], ["---completion", "get", "--", "name"],
            ["get", "--nonsense"], ["--nonsense"],
        ])
    func firstWordOfTheParser(words: [String]) {
        #expect(Latchctl.objection(to: words) == nil)
    }

    @Test("every verb is a first word")
    func firstWords() {
        for verb in Verb.all where !verb.words.dropFirst().isEmpty {
            #expect(Latchctl.objection(to: Array(verb.words.dropFirst())) == nil, "\(verb.name)")
        }
    }

    @Test("a duration without a unit, or with a wrong one, is refused with the right form")
    func spans() throws {
        func objection(_ text: String) -> String {
            do {
                _ = try Latchctl.parseAsRoot(["hold", "a", "--ttl", text])
                return ""
            } catch {
                return Latchctl.message(for: error)
            }
        }
        #expect(objection("5").contains("has no unit. Write 5ms, 5s, 5m or 5h"))
        #expect(objection("5 parsecs").contains("Write a number and a unit"))
        #expect(objection("1.5s").isEmpty)
        #expect(objection("25h").contains("between 10ms and 24h, not 25h"))
        #expect(objection("24h").isEmpty)
        for verb in Verb.all where ["hold", "run", "doctor"].contains(verb.name) {
            let help = Latchctl.helpMessage(for: verb.type, columns: 200)
            let options = help.components(separatedBy: "\n  --")
            for (option, span) in [("ttl", "10s"), ("timeout", "5s")] {
                let text = options.first { $0.hasPrefix("\(option) <duration>") }
                #expect(text?.contains("Default: \(span).") == true, "\(verb.name) \(option)")
            }
        }
    }

    @Test("a published text has at most 1024 bytes")
    func published() throws {
        let longest = String(repeating: "ü", count: 512)
        let hold = try Hold.parse(["job", "--publish", longest])
        #expect(hold.holding.publish == longest)
        #expect(throws: (any Error).self) { try Hold.parse(["job", "--publish", longest + "x"]) }
    }
}

@Suite("The participant that an eviction means")
struct EvictedPlaceTests {
    private func latch(_ participants: [String], sessions: [UInt64]) -> LatchInfo {
        LatchInfo(
            namespace: "n", name: "x", term: 1, holder: participants.first,
            participants: participants, fencingToken: 7, sessionIDs: sessions, index: 1)
    }

    @Test("it is the first one of that name, or the one of the session")
    func places() {
        let queue = latch(["a", "b", "a"], sessions: [11, 12, 13])
        #expect(evictedPlace(in: queue, "a", session: nil) == 0)
        #expect(evictedPlace(in: queue, "b", session: nil) == 1)
        #expect(evictedPlace(in: queue, "a", session: 13) == 2)
        #expect(evictedPlace(in: queue, "b", session: 13) == nil)
        #expect(evictedPlace(in: queue, "c", session: nil) == nil)
    }

    @Test("names are compared by their bytes, and sessions may be unknown")
    func others() {
        let composed = latch(["e\u{301}", "\u{E9}"], sessions: [])
        #expect(evictedPlace(in: composed, "\u{E9}", session: nil) == 1)
        #expect(evictedPlace(in: composed, "\u{E9}", session: 11) == nil)
    }
}
