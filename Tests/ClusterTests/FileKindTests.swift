import ClusterHarness
import ClusterSharing
import Foundation
import LocalMachine
import Testing

@Suite("Pipes, links and devices as files", .working, .serialized)
struct FileKindTests {
    /// Each script runs in an empty folder, and fails at its first wrong step.
    private static let scripts: [String: String] = [
        "standard streams": """
        latchctl backup - 2> said | gzip | gunzip | latchd verify -
        latchctl backup - 2>&1 | latchd verify -
        grep -q digest said
        latchctl backup --json /dev/stdout > whole
        latchd verify <(cat whole)
        latchctl backup /dev/fd/3 3> third
        latchd verify /dev/stdin < third
        """,
        "descriptors that are closed, full, or not at their end": """
        latchctl backup - >&- 2> said && exit 1
        grep -q 'the stream is closed' said
        latchctl backup /dev/stderr 2>&- && exit 1
        latchctl backup plain >&-
        latchctl backup /dev/fd/3 3< plain && exit 1
        latchd verify plain > /dev/full || code=$?
        test "$code" = 74
        head -c 9000000 /dev/zero > old
        latchctl backup /dev/fd/3 3<> old
        latchd verify old
        echo first > log
        latchctl backup /dev/fd/3 3>> log
        tail -n +2 log | latchd verify -
        """,
        "paths and wrong arguments with control characters": """
        name=$'a\\e[2J\\nforged'
        latchd verify x "$name" 2> said || test $? = 64
        grep -qF 'a\\u{1b}' said
        for words in 'latchd verify' 'latchd --check' 'latchctl cert check' 'latchctl list --tls' \\
            'latchctl doctor --directory'; do
            $words "$name" &> said && exit 1
            grep -qF 'a\\u{1b}[2J\\nforged' said
            if grep -q ^forged said; then exit 1; fi
        done
        """,
        "a named pipe and devices": """
        mkfifo pipe
        timeout 20 latchd verify pipe & reader=$!
        latchctl backup pipe
        wait $reader
        test -p pipe
        ln -s /dev/full full
        latchctl backup full 2> said && exit 1
        grep -q 'No space left' said
        test -L full
        latchd verify /dev/zero || test $? = 65
        """,
        "links, and files beside the backup": """
        mkdir far
        ln -s far/new link
        echo mine > link.new
        latchctl backup link
        latchctl backup link & other=$!
        latchctl backup link
        wait $other
        test -L link
        latchd verify far/new
        test "$(stat -c %a far/new) $(ls -A far) $(cat link.new)" = '600 new mine'
        latchctl backup far 2> said && exit 1
        grep -q 'Is a directory' said
        """,
        "a configuration from a pipe, and two makers of certificates": """
        latchd --check <(sleep 0.1; cat "$CONFIGURATION")
        latchctl config check - < "$CONFIGURATION"
        latchctl cert cluster <(cat "$CONFIGURATION") & other=$!
        latchctl cert cluster - < "$CONFIGURATION"
        wait $other
        for name in node-1 node-2 node-3 admin; do cmp ca/ca.crt $name/ca.crt; done
        """,
        "run without its temporary folder": """
        TMPDIR=/proc/none XDG_RUNTIME_DIR= latchctl run no-folder -- touch ran
        test -e ran
        """,
    ]

    @Test("the programs treat them as other tools do", arguments: scripts.keys.sorted())
    func script(name: String) async throws {
        let cluster = try await SharedCluster.get()
        let folder = cluster.folder.appendingPathComponent(UUID().uuidString)
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        let programs = BuiltPrograms.latchctl.deletingLastPathComponent().path
        let shell = try NodeProcess(
            binary: URL(fileURLWithPath: "/bin/bash"),
            arguments: ["-xeo", "pipefail", "-c", try #require(Self.scripts[name])],
            log: folder.appendingPathExtension("log"),
            environment: [
                "PATH": programs + ":/usr/bin:/bin",
                "CONFIGURATION": cluster.configurationFile(of: 1).path,
                "LATCHCTL_ENDPOINTS": cluster.endpoints.joined(separator: ","),
            ], folder: folder)
        try await #expect(shell.exit() == 0, "\(shell.output)")
    }
}
