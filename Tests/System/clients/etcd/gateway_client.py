"""Takes a lock with tooz or etcd3gw, and keeps it until the end of the input.

    gateway_client.py tooz|etcd3gw NAME PORT CERTIFICATE-FOLDER
"""
import os
import sys
from urllib.parse import urlencode

import etcd3gw
from tooz import coordination

KIND, NAME, PORT, FOLDER = sys.argv[1:]
HOST, TTL, SCHEME = "127.0.0.1", 120, "https" if FOLDER else "http"
FILES = {"ca_cert": f"{FOLDER}/ca.crt", "cert_cert": f"{FOLDER}/tls.crt", "cert_key": f"{FOLDER}/tls.key"} if FOLDER else {}
# requests would trust these instead of `ca_cert`.
os.environ.update(REQUESTS_CA_BUNDLE="", CURL_CA_BUNDLE="")


def hold():
    print("holding", flush=True)
    sys.stdin.read()


def with_tooz():
    url = f"etcd3+{SCHEME}://{HOST}:{PORT}?" + urlencode({"timeout": TTL, **FILES})
    coordinator = coordination.get_coordinator(url, b"member")
    coordinator.start()
    lock = coordinator.get_lock(NAME.encode())
    if not lock.acquire(blocking=False):
        print("busy", flush=True)
        assert lock.acquire()
    hold()
    assert TTL / 2 < coordinator.heartbeat() <= TTL and lock.release() and not lock.release()
    coordinator.stop()


def with_etcd3gw():
    client = etcd3gw.client(HOST, int(PORT), protocol=SCHEME, **FILES)
    assert client.status()["leader"] in [member["ID"] for member in client.members()]
    lock = client.lock(NAME, TTL)
    if not lock.acquire():
        events, cancel = client.watch(lock.key, filters=["NOPUT"])
        print("busy", flush=True)
        assert next(events)["type"] == "DELETE" and lock.acquire()
        cancel()
    hold()
    assert TTL / 2 < lock.refresh() <= TTL and 0 < lock.lease.ttl() <= TTL
    assert lock.lease.keys() == [lock.key.encode()]
    assert lock.is_acquired() and lock.release() and not lock.release()
    assert lock.lease.revoke() and lock.refresh() == -1


{"tooz": with_tooz, "etcd3gw": with_etcd3gw}[KIND]()
