"""`holder.py LATCH COMMAND…` holds a latch for an hour under `latchctl guard`, and waits for its child."""
import json
import os
import socket
import subprocess
import sys
from urllib.request import Request, urlopen


def call(method, **fields):
    address = f"http://127.0.0.1:7401/latchd.v1.LatchService/{method}"
    return json.load(urlopen(Request(address, json.dumps(fields).encode(), {"Content-Type": "application/json"})))


lease = call("GrantLease", ttlMs=3_600_000)
with socket.socket(socket.AF_UNIX) as guard:
    guard.connect(os.environ["LATCHD_GUARD"])
    guard.sendall(f"{os.getpid()} {lease['ticket']}\n".encode())
    assert guard.recv(100) == b"ok\n"
latch = {"namespace": "default", "name": sys.argv[1]}
call("PollAcquire", acquire={"leaseId": lease["leaseId"], "requestId": 1, "latch": latch, "participant": "holder"})
subprocess.call(sys.argv[2:])
