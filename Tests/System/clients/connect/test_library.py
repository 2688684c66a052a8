"""The client of PyPI's connectrpc, with its defaults (protobuf, gzip) and with JSON."""
import base64
import json
from pathlib import Path
from typing import Any

import pytest
from connectrpc.client import ConnectClientSync
from connectrpc.code import Code
from connectrpc.codec import proto_json_codec
from connectrpc.errors import ConnectError
from connectrpc.method import IdempotencyLevel, MethodInfo, StreamType
from harness import PATIENCE, ROOT, Latchd
from harness.latchd import CALM_RAFT
from protobuf.wkt import FileDescriptorSet
from pyqwest import HTTPVersion, SyncClient, SyncHTTPTransport

# The methods come from the .proto files, so a new one is judged too.
DESCRIPTORS: str = (ROOT / "Sources/AtomixAPI/Generated/DescriptorSet.swift").read_text().split('"""')[1]
REGISTRY = FileDescriptorSet.from_binary(base64.b64decode(DESCRIPTORS)).to_registry()
METHODS: dict[str, MethodInfo] = {
    method.name: MethodInfo(
        name=method.name, service_name=service, input=method.input.type, output=method.output.type,
        idempotency_level=IdempotencyLevel.UNKNOWN,
        stream_type=StreamType.UNARY if method.method_kind == "unary" else StreamType.SERVER_STREAM)
    for service in ("latchd.v1.LatchService", "latchd.v1.Cluster") for method in REGISTRY.service(service).methods
}


def call(client: ConnectClientSync, name: str, /, **fields: object) -> Any:
    method = METHODS[name]
    return client.execute_unary(request=method.input.from_json(json.dumps(fields)), method=method, timeout_ms=1000 * PATIENCE)


def outcome(client: ConnectClientSync, name: str, /, **fields: object) -> tuple[Code, dict[str, object]] | None:
    """The code and the detail of a failure. None after a success."""
    try:
        call(client, name, **fields)
    except ConnectError as error:
        if not error.details:
            raise
        return error.code, json.loads(error.details[0].value(REGISTRY).to_json())
    return None


@pytest.fixture(scope="module")
def clients(plain, secure):
    files = {"tls_ca_cert": "ca.crt", "tls_cert": "tls.crt", "tls_key": "tls.key"}
    tls = {key: Path(secure.folder, "admin", name).read_bytes() for key, name in files.items()}
    ways = [(plain, None), (plain, SyncClient(SyncHTTPTransport(http_version=HTTPVersion.HTTP2))),
            (secure, SyncClient(SyncHTTPTransport(**tls)))]
    return [ConnectClientSync(f"{nodes.scheme}://{nodes.endpoints}", codec=codec, http_client=http)
            for nodes, http in ways for codec in (None, proto_json_codec())]


def test_a_lock_cycle_keeps_names_and_large_numbers(clients):
    text = 'a\r\n"\\ é\U0001f512='
    latch = {"namespace": "default", "name": text}
    for client in clients:
        lease = str(call(client, "GrantLease", ttlMs=600_000).lease_id)
        call(client, "PollAcquire", acquire={"leaseId": lease, "requestId": 1, "latch": latch, "participant": text})
        assert call(client, "GetLatch", **latch).latch.name == text
        assert call(client, "PollLatch", latch=latch).changed
        assert not call(client, "PollLease", leaseId=lease, pollMs=1).changed
        assert call(client, "Renew", leaseId=lease).valid_for_ms > 0
        call(client, "Release", leaseId=lease, requestId=1)
        call(client, "RevokeLease", leaseId=lease)
        assert outcome(client, "Renew", leaseId=lease) == (Code.FAILED_PRECONDITION, {"reason": "unknown-session"})


@pytest.mark.parametrize("name", [name for name, method in METHODS.items() if method.stream_type == StreamType.UNARY])
def test_every_unary_method_is_served_alike_in_all_forms(clients, name):
    first, *others = (outcome(client, name) for client in clients)
    assert (first and first[0]) in (None, Code.INVALID_ARGUMENT, Code.NOT_FOUND, Code.FAILED_PRECONDITION)
    # Only the secure node has had a change of its rules.
    if name != "ChangeAccess":
        assert others == [first] * len(others)


def test_a_stream_names_its_unary_twin(clients):
    for client in clients:
        with pytest.raises(ConnectError, match="call PollLatch") as caught:
            list(client.execute_server_stream(request=METHODS["Observe"].input(), method=METHODS["Observe"]))
        assert caught.value.code == Code.UNIMPLEMENTED


def test_a_node_without_a_quorum_invites_a_repetition(programs):
    with Latchd(programs) as nodes:
        nodes.kill(2)
        nodes.kill(3)
        code, detail = outcome(ConnectClientSync(f"http://{nodes.addresses[1]}"), "GrantLease")
    assert (code, detail["retryAfterMs"]) == (Code.UNAVAILABLE, 50)


def test_a_node_that_stops_being_ready_gives_a_waiting_renewal_back(programs):
    with Latchd(programs, settings=CALM_RAFT + "limits: {request_timeout: 60s}\n") as nodes:
        leader = nodes.await_leader()
        client = ConnectClientSync(f"http://{nodes.addresses[leader]}")
        lease = call(client, "GrantLease", ttlMs=600_000).lease_id
        for node in set(nodes.ids) - {leader}:
            nodes.freeze(node)
        with pytest.raises(ConnectError, match="renew at another one"):
            call(client, "Renew", leaseId=lease)
