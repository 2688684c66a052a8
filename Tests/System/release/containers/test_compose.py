"""Runs docker-compose.yml, and breaks what it relies on. The ports and volumes of `make up` must be free."""
import json, os, re, tempfile

import pytest
from harness import expect, get, until
from .engine import ROOT, docker, log, run
from . import page

pytestmark = pytest.mark.full
NODES = ("node1", "node2", "node3")
VOLUMES = [f"latchd-{name}" for name in ("authority", "certificates", *NODES)]
INSIDE = ",".join(f"{node}:7401" for node in NODES)
OUTSIDE = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403"


def compose(*arguments, **options):
    return run(".ci/compose", *arguments, **options)


def container(node):
    return docker("ps", "--all", "--quiet", "--filter", f"volume=latchd-{node}")


def is_running(node):
    return docker("inspect", "--format", "{{.State.Running}}", container(node)) == "true"


def ready(node):
    return get(f"http://127.0.0.1:{7501 + NODES.index(node)}/readyz")[0] == 200


def health(node):
    """Returns the result of the image's own health check. The engine runs it, but podman needs systemd for that."""
    if os.environ["DOCKER"] == "podman" and not os.path.isdir("/run/systemd/system"):
        return "unhealthy" if docker("healthcheck", "run", container(node), may_fail=True) is None else "healthy"
    return docker("inspect", "--format", "{{.State.Health.Status}}", container(node))


def leader():
    for port in (7501, 7502, 7503):
        status, text = get(f"http://127.0.0.1:{port}/api/node")
        if status == 200 and json.loads(text)["role"] == "leader":
            return NODES[port - 7501]
    return None


def crash(node):
    """Sends kill -9 from outside, as the kernel does when memory runs out."""
    pid = docker("inspect", "--format", "{{.State.Pid}}", container(node))
    docker("run", "--rm", "--pid", "host", "--user", "0", "--entrypoint", "/bin/sh", os.environ["LATCHD_IMAGE"],
           "-c", f"kill -9 {pid}")


class Holder:
    """Runs `latchctl hold job` in its own container, in the network of the nodes or of the machine."""

    all = []

    def __init__(self, name, network, endpoints, ttl="4s"):
        self.name = f"latchd-check-{name}"
        Holder.all.append(self)
        docker("run", "--detach", "--name", self.name, "--network", network, "--entrypoint", "latchctl",
               os.environ["LATCHD_IMAGE"], "hold", "job", "--participant", name, "--ttl", ttl,
               "--endpoints", endpoints)

    def token(self):
        """The token of the newest grant. 0 before the first. Ends the program if the latch was lost."""
        said = log(self.name)
        expect(f"{self.name} keeps its place:\n{said}", "LOST" not in said)
        return int(([0] + re.findall(r"HOLDING token (\d+)", said))[-1])


def test_tokens_grow_through_kills_upgrades_and_repairs(image, project):
    print(run("make", "up"))
    print("`make up` started three nodes, and all are ready")
    for node in NODES:
        words = docker("inspect", "--format", "{{json .Config.Cmd}}", container(node))
        expect(f"{node} is not started with --bootstrap again", "--bootstrap" not in words)
        until(f"a healthy {node}", 40, lambda: health(node) == "healthy")
    print("the image's health check says so, too, and no container keeps --bootstrap")

    network = next(iter(json.loads(docker("inspect", container("node1")))[0]["NetworkSettings"]["Networks"]))
    fourth = Holder("fourth", network, INSIDE)
    first = until("a latch held by a fourth container", 20, fourth.token)
    # The TTL must be longer than the time without a majority below. Otherwise the client gives the latch up.
    host = Holder("host", "host", OUTSIDE, ttl="2m")
    until("a place behind it for the host", 20, lambda: "waiting, behind" in log(host.name))
    docker("rm", "--force", fourth.name)
    token = until("the latch at the host", 20, host.token)
    expect("the token grew", token > first)
    print(f"a fourth container held a latch (token {first}); it was killed, and the host holds it (token {token})")

    for node in NODES:
        for number in ("HUP", "USR1", "USR2"):
            docker("kill", "--signal", number, container(node))
    expect("no signal of habit ends a node", all(ready(node) for node in NODES))
    victim = until("a leader", 20, leader)
    crash(victim)
    until("another leader", 20, lambda: leader() not in (None, victim))
    until(f"{victim} again", 40, lambda: ready(victim))
    print(f"{victim} led and was killed with kill -9: another one leads, and the engine started it again")

    for node in NODES[:2]:
        docker("kill", container(node))
    until("an unhealthy node3 without a majority", 60, lambda: health("node3") == "unhealthy")
    expect("node3 still runs", is_running("node3"))
    run("make", "up")
    until("a healthy node3", 40, lambda: health("node3") == "healthy")
    expect("the host holds on", host.token() == token)
    print("two of three were killed: the third became unhealthy, and healthy after `make up`; the holder is the same")

    docker("build", "--tag", "latchd-check-next", "-", text=f"FROM {image}\nLABEL next=yes\n")
    before = [container(node) for node in NODES]
    run("make", "up", LATCHD_IMAGE="latchd-check-next")
    os.environ["LATCHD_IMAGE"] = "latchd-check-next"
    expect("every container is new", not set(before) & {container(node) for node in NODES})
    expect("the host holds on", host.token() == token)
    print("`make up` with a newer image replaced one node after the other; the holder is the same")

    compose("rm", "--stop", "--force", "node2")
    docker("volume", "rm", "latchd-node2")
    compose("up", "--detach", "--no-deps", "node2")
    until("the vote of the new node2", 60, lambda: "this node votes now" in log(container("node2")))
    until("node2 again", 40, lambda: ready("node2"))
    expect("the host holds on", host.token() == token)
    print("node2 lost its volume: it took its old place by itself; the holder is the same")

    run("make", "down")
    expect("the volumes stay", set(VOLUMES) <= set(docker("volume", "ls", "--quiet").split()))
    run("make", "up")
    docker("stop", host.name)
    last = Holder("last", network, INSIDE)
    again = until("the latch after a restart of everything", 30, last.token)
    expect("the token grew", again > token)
    print(f"the whole project was stopped and started: the next holder has token {again}")

    # Compose cannot remove a network that a container still uses.
    docker("rm", "--force", last.name)
    compose("down")
    docker("volume", "rm", "latchd-certificates", "latchd-authority")
    expect("it says that all nodes stop", "no certificates yet" in run("make", "up"))
    print("a cluster without certificates got some, and all nodes are ready again")
    repair(again)
    print("the manual's commands recovered the cluster from one node, and restored a backup; the tokens grew")


def repair(token):
    functions = f"""
        make() {{ command make -C '{ROOT}' "$@"; }}
        docker() {{ if [ "$1" = compose ]; then '{ROOT}/.ci/compose' "${{@:2}}"; else command "$DOCKER" "$@"; fi; }}"""
    back_up, *repairs = page.blocks("Docker Compose")
    with tempfile.TemporaryDirectory() as folder:
        page.shell(back_up, folder, functions)
        for commands in repairs:
            page.shell(commands, folder, functions)
            latchctl = ("exec", container("node2"), "latchctl")
            latches = docker(*latchctl, "list", "--json")
            expect(f"only the latch from before the backup: {latches}", '"job"' in latches and '"later"' not in latches)
            old, token = token, int(docker(*latchctl, "run", "later", "--", "printenv", "LATCHD_FENCING_TOKEN"))
            expect("the token grew", token > old)


@pytest.fixture
def project(engine, image, monkeypatch):
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "latchd-check")
    monkeypatch.setenv("LATCHD_IMAGE", image)
    engine.images.append("latchd-check-next")
    taken = set(VOLUMES) & set(docker("volume", "ls", "--quiet").split())
    assert not taken, f"The data of `make up` would be lost. First: make down && docker volume rm {' '.join(VOLUMES)}"
    yield
    print(compose("logs", "--tail=20", may_fail=True))
    for holder in Holder.all:
        docker("rm", "--force", holder.name, may_fail=True)
    compose("down", "--volumes", may_fail=True)
