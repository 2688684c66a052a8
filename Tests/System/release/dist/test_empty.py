"""Runs the static programs in an empty root file system, and then with settings like those of other distributions."""
import contextlib
import json
import os
import pathlib
import select
import shutil
import signal
import socket
import subprocess

import pytest
from harness.network import serve_names
from harness.relay import in_thread

pytestmark = [pytest.mark.full, pytest.mark.isolated]
USER = 54321
PROVIDERS = "config_diagnostics = 1\nopenssl_conf = init\n[init]\nproviders = providers\n"
# Each system has an nsswitch.conf and an openssl.cnf.
SYSTEMS = {
    "no settings": (None, None),
    "RHEL with a crypto policy": (
        "passwd: sss files systemd\ngroup: sss files systemd\nhosts: files dns myhostname\n",
        PROVIDERS + "ssl_conf = ssl\nalg_section = evp\n[providers]\ndefault = on\n[on]\nactivate = 1\n"
        "[evp]\nrh-allow-sha1-signatures = yes\n[ssl]\nsystem_default = policy\n"
        "[policy]\nCipherString = PROFILE=SYSTEM\nTLS.MinProtocol = TLSv1.2\nGroups = *X25519MLKEM768:X25519\n"),
    "RHEL with FIPS": (
        "passwd: sss files\nhosts: sss files dns\n",
        PROVIDERS + "alg_section = evp\n[evp]\ndefault_properties = fips=yes\n"
        "[providers]\nfips = fips\n[fips]\nmodule = /lib/module.so\nactivate = 1\n"),
    "Fedora with an engine": (
        "passwd: files systemd\nhosts: myhostname resolve [!UNAVAIL=return] files dns\n",
        "openssl_conf = init\n[init]\nengines = engines\n[engines]\npkcs11 = card\n[card]\ndynamic_path = /lib/module.so\n"),
    "Ubuntu with the legacy provider": (
        "passwd: compat systemd\nhosts: files mdns4_minimal [NOTFOUND=return] dns\n",
        PROVIDERS + "[providers]\nlegacy = legacy\n[legacy]\nmodule = /lib/module.so\nactivate = 1\n"),
    "Alpine": ("hosts: files dns\n", PROVIDERS + "[providers]\ndefault = default_sect\n[default_sect]\n"),
    "only systemd-resolved, and a damaged openssl.cnf": ("hosts: resolve\n", "config_diagnostics = 1\n[broken\n"),
}
# Each module of these systems ends the program that loads it.
MODULE = "__attribute__((constructor)) static void end(void) { __builtin_trap(); }"
ORDINARY_PROGRAM = """#include <netdb.h>
#include <openssl/crypto.h>
int main(int count, char **words) {
    struct addrinfo *found;
    return count > 1 ? getaddrinfo(words[1], 0, 0, &found) : !OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, 0);
}"""
NODE = """cluster: empty
node: 1
data: data
tls: node-1
members:
  - {id: 1, peer: "in-dns.lan.test:7301", client: "in-dns.lan.test:7401", status: "in-hosts:7501"}
"""


@pytest.fixture(autouse=True)
def root(archive, tmp_path, monkeypatch):
    """The working directory becomes the root file system of the programs."""
    os.umask(0o022)
    subprocess.run(["sh", "-ec", """ip link set lo up; mount -t tmpfs -o mode=755 none "$0"; cd "$0"
        mkdir proc dev lib; mkdir -m 1777 tmp; mount -t proc none proc; mknod -m 666 dev/null c 1 3""", tmp_path], check=True)
    monkeypatch.chdir(tmp_path)
    shutil.copytree(archive / "bin", "bin")


def write(path, text):
    file = pathlib.Path(path)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.unlink(missing_ok=True)
    if text is not None:
        file.write_text(text)


def start(command, **variables):
    return subprocess.Popen(
        [shutil.which("unshare"), "--root=.", "--wd=/tmp", f"--setuid={USER}", f"--setgid={USER}", *command.split()],
        env={"PATH": "/bin", "LANG": "ja_JP.eucJP", **variables}, text=True,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def run(command, fails=False, **variables):
    process = start(command, **variables)
    output = process.communicate(timeout=120)[0]
    assert process.returncode > 0 if fails else process.returncode == 0, f"{command}: {process.returncode}\n{output}"
    return output


@contextlib.contextmanager
def node(arguments):
    process = start(f"latchd {arguments}")
    try:
        yield
    finally:
        process.terminate()
        log = process.communicate(timeout=60)[0]
        assert process.returncode == 0, f"latchd: {process.returncode}\n{log}"


def lock(options="", **variables):
    assert run(f"latchctl run --quiet --timeout 60s --wait 60s {options} report -- latchd --version",
               **variables) == run("latchd --version")


def test_run_and_its_guard_need_neither_etc_nor_a_user_name():
    with node("--dev"):
        lock()
        lock("--endpoints localhost:7401")
        holder = start("latchctl run --quiet report -- latchd --dev --free-ports --json")
        assert select.select([holder.stdout], [], [], 60)[0]
        command = os.pidfd_open(json.loads(holder.stdout.readline())["pid"])
        assert f"{socket.gethostname()}-{holder.pid}-" in run("latchctl get report")
        holder.kill()
        assert select.select([command], [], [], 60)[0], "the guard has not ended the command"


def configure(names, openssl):
    write("etc/nsswitch.conf", names)
    for folder in ("usr/lib/ssl", "etc/ssl", "etc/pki/tls"):
        write(f"{folder}/openssl.cnf", openssl)


@pytest.fixture
def host():
    """It has names and users, and modules that end an ordinary static program."""
    def build(source, target, *options):
        subprocess.run(["clang", "-xc", "-", "-o", target, *options], input=source.encode(),
                       capture_output=True, check=True)

    dns = socket.socket(type=socket.SOCK_DGRAM)
    dns.bind(("127.0.0.53", 53))
    in_thread(serve_names, dns, {"in-dns.lan.test": ["127.0.0.7"]})
    write("etc/resolv.conf", "nameserver 127.0.0.53\nsearch lan.test\n")
    write("etc/hosts", "127.0.0.7 in-hosts\n")
    write("etc/passwd", "report:x:1000:1000::/:/bin/sh\n")
    build(MODULE, "lib/module.so", "-shared", "-fPIC", "-nostdlib")
    for name in ("sss", "systemd", "myhostname", "resolve", "mdns4_minimal", "compat", "files", "dns"):
        os.symlink("module.so", f"lib/libnss_{name}.so.2")
    build(ORDINARY_PROGRAM, "bin/ordinary", "-static", "-lcrypto")
    configure(*SYSTEMS["RHEL with FIPS"])
    for command in ("ordinary", "ordinary in-dns"):
        assert start(command).wait(60) in (-signal.SIGILL, -signal.SIGTRAP), command


@pytest.mark.parametrize("system", SYSTEMS)
def test_names_tls_and_users_need_no_module(system, host):
    configure(*SYSTEMS[system])
    shutil.rmtree("tmp")
    write("tmp/node.yaml", NODE)
    os.chown("tmp", USER, USER)
    run("latchctl cert cluster node.yaml")
    with node("--config node.yaml --bootstrap"):
        lock("--tls admin --endpoints in-hosts:7401")
        lock("--tls admin --endpoints in-dns:7401", OPENSSL_CONF="/etc/ssl/openssl.cnf")
        assert "cannot be resolved" in run("latchctl list --tls admin --endpoints none.local:7401 --timeout 2s", fails=True)
        # Foundation may look up the user of such a path, and the owner of a file.
        for path in ("~/none", "~report/none", "~stranger/none"):
            assert "none" in run(f"latchd --check {path}", fails=True)
            assert "none" in run(f"latchctl cert check {path}", fails=True)
        run("latchctl backup --tls admin --endpoints in-dns:7401 backup.latch")
    run("latchd verify backup.latch")
