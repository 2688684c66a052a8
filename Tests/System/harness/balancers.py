"""One address before the nodes. Each function turns a machine into a balancer that ends with the nodes."""
import socket
import subprocess
from collections.abc import Sequence

from .network import Machine
from .servers import CLIENT_PORT, Servers
from .waiting import PATIENCE, expect, until


def dnat(machine: Machine, targets: Sequence[str]) -> None:
    """Sends each new connection to a random target, dead or alive. A second call leaves open connections alone."""
    choices = ", ".join(f"{number} : {address}" for number, address in enumerate(targets))
    machine.run("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
    machine.set_rules("balancer", f"""
        chain in {{
            type nat hook prerouting priority -100
            tcp dport {CLIENT_PORT} dnat to numgen random mod {len(targets)} map {{ {choices} }}
        }}
        chain out {{ type nat hook postrouting priority 100; masquerade; }}""")


def haproxy(machine: Machine, nodes: Servers) -> None:
    """Passes TCP on, with Debian's timeouts. Its check only connects, so it does not notice a frozen node."""
    servers = "".join(f"  server node{node} {address} check\n" for node, address in nodes.addresses.items())
    (machine.folder / "haproxy.cfg").write_text(
        "global\n  nbthread 1\n  maxconn 1500\n"
        f"listen nodes\n  bind {machine.address}:{CLIENT_PORT}\n  mode tcp\n  balance roundrobin\n"
        f"  timeout connect 5s\n  timeout client 50s\n  timeout server 50s\n{servers}")
    serve(machine, nodes, "haproxy", "-db", "-f", "haproxy.cfg")


def nginx(machine: Machine, nodes: Servers) -> None:
    """Ends TLS, and balances each call by itself. The nodes see it as the client `app`.

    `grpc_pass` also carries Connect: it takes a call in HTTP/1.1, and passes it on in HTTP/2.
    """
    # By default nginx shuns a node for 10 s after one refusal. A quick rolling restart would leave it none.
    servers = " ".join(f"server {address} max_fails=0;" for address in nodes.addresses.values())
    folders = " ".join(f"{kind}_temp_path temp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    front, back = f"{nodes.folder}/node-1", f"{nodes.folder}/app"
    # Only the calls that take a latch get the manual's timeout. Holders must survive the default of a minute too.
    (machine.folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; user root; pid nginx.pid; error_log stderr;
        events {{ worker_connections 768; }}
        http {{
            log_format calls '$msec $connection $uri $status $upstream_addr $upstream_connect_time $request_time';
            access_log {nodes.folder}/nginx-calls.log calls; {folders}
            upstream nodes {{ {servers} }}
            server {{
                listen {machine.address}:{CLIENT_PORT} ssl http2;
                ssl_protocols TLSv1.3; ssl_certificate {front}/tls.crt; ssl_certificate_key {front}/tls.key;
                ssl_verify_client on; ssl_client_certificate {front}/ca.crt;
                grpc_ssl_protocols TLSv1.2 TLSv1.3;
                grpc_ssl_certificate {back}/tls.crt; grpc_ssl_certificate_key {back}/tls.key;
                location ~ /(Identify|GrantLease|Acquire|PollAcquire) {{ grpc_pass grpcs://nodes; grpc_connect_timeout 500ms; }}
                location / {{ grpc_pass grpcs://nodes; }}
            }}
        }}""")
    serve(machine, nodes, "nginx", "-p", str(machine.folder), "-c", "nginx.conf")


def serve(machine: Machine, nodes: Servers, *command: str) -> None:
    # A balancer has one thread for all handshakes. At the weight of one thread, it mostly waits for a core after a fault.
    # Without privileges, `nice` only warns.
    weighed = ["nice", "-n", "-10", *command]
    with open(f"{nodes.folder}/{command[0]}.log", "ab") as log:
        process = nodes.clients[machine.address] = subprocess.Popen(
            [*machine.enter, *weighed], cwd=machine.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def listens() -> bool:
        expect(f"{command[0]} runs, but it ended with {process.poll()}", process.poll() is None)
        with socket.socket() as probe:
            return probe.connect_ex((machine.address, CLIENT_PORT)) == 0

    until(f"the port of {command[0]}", PATIENCE, listens)
