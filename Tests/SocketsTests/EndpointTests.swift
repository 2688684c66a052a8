import NIOCore
import Sockets
import Testing

@Suite("Addresses")
struct EndpointTests {
    @Test(
        "host:port and [ipv6]:port are read and shown alike",
        arguments: [
            "127.0.0.1:7401", "node-1.example:1", "a-b.c_d:80", "[::1]:65535",
            "[fe80::1%eth0]:7401", "1st.example:1",
        ])
    func reads(text: String) throws {
        let endpoint = try Endpoint(parsing: text)
        #expect(endpoint.description == text)
        #expect(Endpoint(endpoint.description) == endpoint)
        #expect(Endpoint(host: endpoint.host, port: endpoint.port) == endpoint)
    }

    @Test(
        "each address has one spelling",
        arguments: [
            ("[0:0:0:0:0:0:0:1]:7401", "[::1]:7401"), ("[FE80::A]:1", "[fe80::a]:1"),
            ("Node1.Example:07401", "node1.example:7401"), ("LOCALHOST:1", "localhost:1"),
            ("http://host:7401", "host:7401"), ("HTTPS://[::1]:1/", "[::1]:1"),
            ("dns:///host:1", "host:1"), (" host:1\r", "host:1"),
        ])
    func spellings(text: String, usual: String) throws {
        #expect(try Endpoint(parsing: text) == Endpoint(parsing: usual))
        #expect(try Endpoint(parsing: text).description == usual)
    }

    @Test(
        "anything else is refused with the mistake and the right form",
        arguments: [
            ("", "has no port. Write host:port, for example node1:7301."),
            ("host", "has no port. Write host:port, for example host:7301."),
            ("10.0.0.1", "has no port. Write host:port, for example 10.0.0.1:7301."),
            ("[::1]", "has no port. Write host:port, for example [::1]:7301."),
            ("host:", "has no port from 1 to 65535 after the colon."),
            ("host:0", "has no port from 1 to 65535 after the colon."),
            ("host:65536", "has no port from 1 to 65535 after the colon."),
            ("host:+1", "has no port from 1 to 65535 after the colon."),
            ("host:99999999999999999999", "has no port from 1 to 65535 after the colon."),
            ("host:١", "has no port from 1 to 65535 after the colon."),
            (":7401", "has no host. Write host:port, for example 127.0.0.1:7401."),
            ("::1:7401", "has several colons. Write an IPv6 address in brackets: [::1]:7401."),
            ("a:b:1", "has several colons. Write an IPv6 address in brackets: [::1]:7301."),
            ("[x]:1", "has no IPv6 address in the brackets."),
            ("http://host:1/api", "has a path or an unknown scheme. Write only host:port."),
            ("[]:1", "has no IPv6 address in the brackets."),
            ("[10.0.0.1]:1", "has no IPv6 address in the brackets."),
            (
                "10.0.0.256:1",
                "has no IPv4 address, which is four numbers from 0 to 255, for example 10.0.0.1."
            ),
            (
                "7401:7401",
                "has no IPv4 address, which is four numbers from 0 to 255, for example 10.0.0.1."
            ),
            (
                "ho st:1",
                "has a host with characters that host names do not have. Allowed are letters, digits, "
                    + "'-', '.' and '_'."
            ),
        ])
    func refuses(text: String, problem: String) {
        let error = #expect(throws: Endpoint.Misspelling.self) { try Endpoint(parsing: text) }
        #expect(error?.description == "\"\(text)\" \(problem)")
        #expect(Endpoint(text) == nil)
    }

    @Test("the parts of an endpoint are checked like its text")
    func parts() {
        #expect(Endpoint(host: "::1", port: 1)?.description == "[::1]:1")
        #expect(Endpoint(host: "[::1]", port: 1) == nil)
        #expect(Endpoint(host: "a:b", port: 1) == nil)
        #expect(Endpoint(host: "", port: 1) == nil)
        #expect(Endpoint(host: "a", port: 0) == nil)
    }

    @Test(
        "only an IP address can be dialled without a look-up",
        arguments: [("127.0.0.1:1", true), ("[::1]:1", true), ("localhost:1", false)])
    func literals(text: String, isAddress: Bool) throws {
        let endpoint = try Endpoint(parsing: text)
        #expect((endpoint.socketAddress != nil) == isAddress)
        if isAddress { #expect(Endpoint(endpoint.socketAddress) == endpoint) }
    }

    @Test("addresses that mean every machine or this machine are known")
    func kinds() throws {
        for text in ["0.0.0.0:1", "[::]:1", "[0::0]:1"] {
            #expect(try Endpoint(parsing: text).isWildcard)
        }
        for text in ["127.0.1.1:1", "[::1]:1", "localhost:1"] {
            #expect(try Endpoint(parsing: text).isLoopback)
        }
        for text in ["127.example:1", "10.0.0.1:1"] {
            #expect(try !Endpoint(parsing: text).isLoopback)
        }
    }
}
