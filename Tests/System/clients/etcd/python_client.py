"""Takes a lock with one of the Python clients, and keeps it until the end of the input.

    python_client.py etcd3|pyetcd|aetcd|rust|rust-without-ttl NAME PORT CERTIFICATE-FOLDER
"""
import asyncio
import importlib
import sys

KIND, NAME, PORT, FOLDER = sys.argv[1:]
HOST, TTL = "127.0.0.1", 120


def hold():
    print("holding", flush=True)
    sys.stdin.read()


def blocking():
    files = {"ca_cert": f"{FOLDER}/ca.crt", "cert_cert": f"{FOLDER}/tls.crt", "cert_key": f"{FOLDER}/tls.key"}
    client = importlib.import_module(KIND).client(HOST, int(PORT), **(files if FOLDER else {}))
    assert client.status().leader.name in [member.name for member in client.members]
    lock = client.lock(NAME, TTL)
    if not lock.acquire(timeout=0):
        print("busy", flush=True)
        # etcd3 watches from now, so it can miss a release. It then tries again when its time is over.
        while not lock.acquire(timeout=3):
            pass
    hold()
    [answer] = lock.refresh()
    assert TTL / 2 < answer.TTL <= TTL
    assert 0 < lock.lease.remaining_ttl <= lock.lease.granted_ttl == TTL
    assert lock.is_acquired() and lock.release() and not lock.release()


async def with_aetcd():
    async with importlib.import_module("aetcd").Client(HOST, int(PORT), connect_wait_timeout=30) as client:
        lock = client.lock(b"/locks/" + NAME.encode(), TTL)
        if not await lock.acquire(timeout=0):
            print("busy", flush=True)
            assert await lock.acquire(timeout=None)
        hold()
        assert TTL / 2 < (await lock.refresh()).TTL <= TTL
        assert await lock.is_acquired() and await lock.release() and not await lock.release()


async def with_rust():
    rust = importlib.import_module("etcd_client")
    options = rust.EtcdLockOption(lock_name=NAME.encode(), ttl=TTL if KIND == "rust" else None)
    async with rust.Client([f"http://{HOST}:{PORT}"]).with_lock(options):
        hold()


if KIND in ("etcd3", "pyetcd"):
    blocking()
else:
    asyncio.run(with_aetcd() if KIND == "aetcd" else with_rust())
