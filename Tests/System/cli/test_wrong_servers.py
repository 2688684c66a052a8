"""The Swift client says what is wrong with a server that is no node."""
import socket
import struct
import subprocess

import pytest
from harness import PATIENCE

DATA, HEADERS, SETTINGS, GOAWAY = 0, 1, 4, 7
END_STREAM, END_HEADERS = 1, 4


def frame(kind, flags, stream, payload=b""):
    return len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload


OK = frame(HEADERS, END_HEADERS, 1, b"\x08\x03200")
BAD_GATEWAY = frame(HEADERS, END_HEADERS | END_STREAM, 1, b"\x08\x03502")
# Each answer follows the client's next frame of that kind.
READY = {SETTINGS: frame(SETTINGS, 0, 0)}
CASES = {
    "http1": ({SETTINGS: b"HTTP/1.1 400 Bad Request\r\n\r\n"}, "this port does not speak gRPC"),
    "proxy": (READY | {HEADERS: BAD_GATEWAY}, "the answer is not gRPC (HTTP status 502)"),
    "frame-of-no-call": (READY | {HEADERS: frame(DATA, 0, 9, b"x"), GOAWAY: BAD_GATEWAY}, "(HTTP status 502)"),
    "compressed": (READY | {HEADERS: OK + frame(DATA, 0, 1, b"\1\0\0\0\0")}, "a message is compressed or over"),
    "large": (READY | {HEADERS: OK + frame(DATA, 0, 1, b"\0\4\0\0\1")}, "over 67108864 bytes"),
}


@pytest.mark.parametrize(("answers", "reason"), CASES.values(), ids=CASES)
def test_the_status_names_the_fault_of_an_answer(programs, stack, answers, reason):
    server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    server.settimeout(PATIENCE)
    status = stack.enter_context(subprocess.Popen(
        [f"{programs}/latchctl", "status", "--timeout", "60s", "--endpoints", f"127.0.0.1:{server.getsockname()[1]}"],
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
    stack.callback(status.kill)
    client = stack.enter_context(server.accept()[0])
    request = stack.enter_context(client.makefile("rb"))
    assert request.read(24).startswith(b"PRI")

    def next_kind():
        head = request.read(9)
        request.read(int.from_bytes(head[:3]))
        return head[3]

    for kind, answer in answers.items():
        assert kind in iter(next_kind, None)
        client.sendall(answer)
    assert reason in status.communicate(timeout=PATIENCE)[0]
