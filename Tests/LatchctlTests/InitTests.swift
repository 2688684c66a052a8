import ArgumentParser
import Foundation
import LatchClient
import LocalMachine
import Testing

@testable import latchctl

@Suite("The directories of latchctl init and latchctl cert", .serialized)
struct InitTests {
    /// Waits on a thread of its own, because the tests of a process share only a few.
    private static func apart(
        _ run: @escaping @Sendable () throws -> (code: Int32, text: String)
    ) async throws -> (code: Int32, text: String) {
        try await withCheckedThrowingContinuation { waiter in
            Thread.detachNewThread { waiter.resume(with: Result { try run() }) }
        }
    }

    /// Runs lines of a shell in an empty folder. `fails CODE TEXT COMMAND` expects a refusal.
    private func shell(_ lines: String) async throws {
        let script = """
            cd "$1"; PATH=$2:$PATH; unset LATCHCTL_TLS LATCHCTL_ENDPOINTS
            fails() { c=$1 t=$2; shift 2; s=0; o=$("$@" 2>&1) || s=$?; [ $s = "$c" ]; echo "$o" | grep -F -- "$t"; }
            sums() { find "$@" -type f | sort | xargs cksum; }
            \(lines)
            """
        let result = try await Self.apart {
            try withFolder {
                try Program.run(
                    URL(fileURLWithPath: "/bin/sh"),
                    ["-exc", script, "sh", $0.path, BuiltPrograms.folder.path])
            }
        }
        #expect(result.code == 0, "\(result.text.suffix(4_000))")
    }

    @Test(
        "latchd takes the files for every kind of host, and a name never decides where it listens",
        arguments: [
            ("192.0.2.1 192.0.2.2 192.0.2.3", "192.0.2.2:7301"), ("A b no", "0.0.0.0:7301"),
            ("fd00::1 '[fd00:0::2]' fd00::3", "[fd00::2]:7301"), ("a b c --listen ::", "[::]:7301"),
            ("localhost 127.0.0.1 127.0.0.1", "127.0.0.1:7302"), ("a a a", "0.0.0.0:7302"),
            ("127.0.0.1 127.0.0.2 127.0.0.3", "127.0.0.2:7301"),
        ])
    func hosts(hosts: String, listens: String) async throws {
        try await shell(
            """
            latchctl init null \(hosts)
            [ "$(ls -A | xargs)" = 'admin ca node-1 node-2 node-3' ]
            latchd --check node-*/*.yaml
            latchd --check node-2/node2.yaml > settings
            grep -Fx '  peer: "\(listens)"' settings
            ! grep WARNING settings
            """)
    }

    @Test(
        "a mistake in the names is refused with its cause",
        arguments: [
            ("192.0.2.1 192.0.2.2", "name comes first"), ("a/b h", "no cluster name"),
            ("p a b A", "named twice"), ("p a:7301", "without a port"), ("p a,b,c", "no host"),
            ("p 0.0.0.0", "can dial"), ("p a b 127.0.1.1", "cannot reach"),
            ("p 10.0.0.256", "no host"), ("p a..b", "no host"), ("p a b c d e f g h", "1 to 7"),
            ("p 127.0.0.1 127.0.0.2 127.0.0.3 --listen ::", "share their ports"),
        ])
    func mistakes(words: String, cause: String) throws {
        let error = try #require(throws: (any Error).self) {
            try Init.parse(words.components(separatedBy: " "))
        }
        #expect(Init.message(for: error).contains(cause))
    }

    @Test(
        "a mistake in a later step is refused before any call",
        arguments: [
            ("members size 4", "1, 3, 5 or 7"), ("access allow job hold", "Name the latches"),
            ("cert client job --namespace n", "--namespace needs"),
            ("doctor --samples 0", "1 to 10000"), ("doctor --ttl 9ms", "at least 10ms"),
        ])
    func laterMistakes(words: String, cause: String) throws {
        let error = try #require(throws: (any Error).self) {
            _ = try Latchctl.parseAsRoot(words.components(separatedBy: " "))
        }
        #expect(Latchctl.message(for: error).contains(cause))
    }

    @Test("restore empties a cluster only with --empty, and recover refuses the data of another")
    func foreignData() async throws {
        let ports = FreePorts.take(2)
        try await shell(
            """
            member='peer: "127.0.0.1:\(ports[0])", client: "127.0.0.1:\(ports[1])"'
            is() { echo "{cluster: $1, node: $2, data: data, members: [{id: $2, $member}]}" > f; }
            mkdir -m 700 data; is p 1
            fails 64 'Name a backup' latchd restore --force -c f
            fails 64 'Name a backup' latchd restore backup --empty --force -c f
            fails 0 'The cluster is empty' latchd restore --empty --force -c f
            is q 1; fails 65 'belongs to node' latchd recover --yes -c f
            is p 2; fails 65 'belongs to node' latchd recover --yes -c f
            """)
    }

    @Test("a later run overwrites nothing, and writes a replacement that joins")
    func again() async throws {
        try await shell(
            """
            mkdir admin; fails 1 'admin is there already' latchctl init p a b c; rmdir admin
            fails 1 'cannot be written' sh -c 'trap "" XFSZ; ulimit -f 0; exec latchctl init p a b c'
            [ -z "$(ls -A)" ]
            latchctl init p a b c --host balancer
            before=$(sums ca admin node-1 node-2)
            fails 0 'there already' latchctl init p a b c
            fails 1 'rm -r node-3' latchctl init p a b d
            rm -r node-3
            fails 1 'that of p' latchctl init q a b d
            latchctl init p a b d > said
            grep 'latchd-bootstrap node-3 --join' said
            fails 0 'there already' latchctl init p a b d
            [ "$before" = "$(sums ca admin node-1 node-2)" ]
            grep ' tee ' said | sh
            latchctl cert client job
            before=$(sums */endpoints */*.yaml)
            latchctl cert rotate
            [ "$before" = "$(sums */endpoints */*.yaml)" ]
            latchctl cert check job | grep -x 'endpoints: a:7401 b:7401 d:7401'
            latchctl cert check node-3 | grep -x 'hosts: d localhost 127.0.0.1 ::1 balancer'
            """)
    }

    @Test("a step whose result is there succeeds, and writes no file")
    func twice() async throws {
        try await shell(
            """
            state() { sums .; find . -type f | sort | xargs ls -i; }
            twice() { latchctl "$@"; before=$(state); latchctl "$@"; [ "$before" = "$(state)" ]; }
            for round in 1 2; do
                twice init p a b c --host balancer --listen ::
                echo '# edited' >> node-1/node1.yaml
                twice cert cluster node-1/node1.yaml
                twice cert client job
                twice cert client far --endpoints x:1
                twice cert rotate
                cp far/tls.key job
                twice cert rotate
                latchctl cert check job
                twice cert rotate --finish --force
            done
            rm -r ca; twice cert cluster node-1/node1.yaml; [ ! -e ca ]
            """)
    }

    @Test("a step whose result is not there names the difference, and writes no file")
    func differs() async throws {
        let cases: [(String, String, String)] = [
            (":", "init p a b", "no host is named"),
            ("rm -r node-3", "init p a b", "c:7301"),
            (":", "init p a b c --host x", "lacks the name x"),
            (":", "init p a b c --listen ::", "[::]:7301"),
            (": > node-2/node2.yaml", "init p a b c", "lacks the line cluster"),
            ("rm admin/endpoints", "init p a b c", "no file endpoints"),
            ("rm node-2/tls.key", "init p a b c", "node-2/tls.key"),
            ("cp other/node-2/* node-2", "init p a b c", "another CA"),
            ("cp other/node-2/* node-2", "cert cluster node-1/node1.yaml", "another CA"),
            ("cp job/tls.key node-2", "cert cluster node-1/node1.yaml", "is not the key"),
            ("rm -r ca/ca.key node-2", "cert cluster node-1/node1.yaml", "has no ca.key"),
            ("rm -r ca", "cert cluster node-1/node1.yaml --host x", "has no ca.key"),
            (":", "cert client admin", "belongs to the administrator"),
            ("cp admin/* job", "cert client job", "client/admin"),
            ("cp admin/tls.key job", "cert client job --hold a", "is not the key"),
            ("cp other/ca/ca.crt job", "cert client job", "cannot be used"),
            ("rm job/tls.crt", "cert client job", "job/tls.crt"),
            (":", "cert client job --endpoints x:1", "and not x:1"),
            (":", "cert rotate --finish --force", "no rotation"),
            ("rm ca/ca.key", "cert client new", "there is no ca/ca.key"),
            ("cp other/ca/ca.key ca", "cert client new", "is not the key of ca/ca.crt"),
            (
                "cp job/tls.* ..; latchctl cert rotate; mv ../tls.* job",
                "cert rotate --finish --force", "job has an old certificate"
            ),
        ]
        var script: String = """
            mkdir -p work/other; (cd work/other; latchctl init p a b c)
            (cd work; latchctl init p a b c; latchctl cert client job); mv work made

            """
        for (change, step, cause) in cases {
            script += """
                cp -a made work; cd work
                \(change)
                before=$(sums .)
                fails 1 '\(cause)' latchctl \(step)
                [ "$before" = "$(sums .)" ]
                cd ..; rm -r work

                """
        }
        try await shell(script)
    }

    @Test("cert cluster names no endpoints, and renews only a certificate that lacks its address")
    func moved() async throws {
        try await shell(
            """
            latchctl init p a b c; mkdir other; cd other
            latchctl cert cluster ../node-1/node1.yaml
            before=$(sums node-1 node-2 admin)
            sed 's/"c:/"d:/g' ../node-1/node1.yaml | latchctl cert cluster -
            latchctl cert check node-3 | grep 'hosts: d '
            [ "$before" = "$(sums node-1 node-2 admin)" ]
            latchctl cert client job
            [ -z "$(find . -name endpoints)" ]
            """)
    }

    @Test(
        "the file endpoints is read as editors save it, and an option goes before it",
        arguments: [
            "a:1,[::1]:2", "\u{FEFF}a:1\r\n[::1]:2\r\n", "# x:9\n\na:1 # y, z\n [::1]:2,\n",
        ])
    func endpoints(text: String) throws {
        try withFolder { folder in
            #expect(try DefaultEndpoints.named(in: folder.path) == nil)
            try Data(text.utf8).write(to: folder.appendingPathComponent("endpoints"))
            var settings = LatchSettings()
            settings.tls = folder.path
            let found = try LatchCluster(settings: settings).endpoints.map(\.description)
            #expect(found == ["a:1", "[::1]:2"])
            let words = ["--tls", folder.path]
            #expect(try ClusterOptions.parse(words).addresses() == found)
            #expect(
                try ClusterOptions.parse(words + ["--endpoints", "b:3"]).addresses() == ["b:3"])
        }
    }

    @Test(
        "a broken file endpoints is an error with its path", arguments: ["", "# a:1", "a", "a:1\0"])
    func brokenEndpoints(text: String) throws {
        try withFolder { folder in
            let file = folder.appendingPathComponent("endpoints")
            try Data(text.utf8).write(to: file)
            let error = #expect(throws: LatchError.self) {
                try DefaultEndpoints.named(in: folder.path)
            }
            #expect(error?.message.hasPrefix(file.path) == true)
        }
    }

    private static let script = Repository.root.appendingPathComponent(
        "Tests/System/release/service/root.sh")

    @Test(
        "root's commands on an installed machine found no second cluster, and keep no files",
        .enabled("it needs root and namespaces") { try Program.run(script, []).code == 0 })
    func installed() async throws {
        let result = try await Self.apart {
            try Program.run(Self.script, [BuiltPrograms.folder.path])
        }
        #expect(result.code == 0, "\(result.text.suffix(4_000))")
    }
}
