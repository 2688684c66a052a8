#!/usr/bin/env python3
"""Runs the image, docker-compose.yml and the Helm chart, and breaks what they rely on (`make containers`).

LATCHD_IMAGE=… uses an image that is there already. Everything that this starts is ended and removed, also
after Ctrl-C; the ports and volumes of `make up` must be free. Only the base image stays, in .build-containers.
"""
import argparse, json, os, re, signal, sys, tempfile, time

from harness import expect, get, until
from engine import ROOT, Engine, docker, log, run
import chart, days, page, pods

PARTS = ("compose", "manifest", "chart", "days")
NODES = ("node1", "node2", "node3")
VOLUMES = [f"latchd-{name}" for name in ("authority", "certificates", *NODES)]
INSIDE = ",".join(f"{node}:7401" for node in NODES)
OUTSIDE = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403"
began = time.monotonic()


def tell(text):
    print(f"{time.monotonic() - began:6.1f} s  {text}", flush=True)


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


def break_compose(image):
    os.environ["LATCHD_IMAGE"] = image
    print(run("make", "up"))
    tell("`make up` started three nodes, and all are ready")
    for node in NODES:
        words = docker("inspect", "--format", "{{json .Config.Cmd}}", container(node))
        expect(f"{node} is not started with --bootstrap again", "--bootstrap" not in words)
        until(f"a healthy {node}", 40, lambda: health(node) == "healthy")
    tell("the image's health check says so, too, and no container keeps --bootstrap")

    network = next(iter(json.loads(docker("inspect", container("node1")))[0]["NetworkSettings"]["Networks"]))
    fourth = Holder("fourth", network, INSIDE)
    first = until("a latch held by a fourth container", 20, fourth.token)
    # The TTL must be longer than the time without a majority below. Otherwise the client gives the latch up.
    host = Holder("host", "host", OUTSIDE, ttl="2m")
    until("a place behind it for the host", 20, lambda: "waiting, behind" in log(host.name))
    docker("rm", "--force", fourth.name)
    token = until("the latch at the host", 20, host.token)
    expect("the token grew", token > first)
    tell(f"a fourth container held a latch (token {first}); it was killed, and the host holds it (token {token})")

    for node in NODES:
        for number in ("HUP", "USR1", "USR2"):
            docker("kill", "--signal", number, container(node))
    expect("no signal of habit ends a node", all(ready(node) for node in NODES))
    victim = until("a leader", 20, leader)
    crash(victim)
    until("another leader", 20, lambda: leader() not in (None, victim))
    until(f"{victim} again", 40, lambda: ready(victim))
    tell(f"{victim} led and was killed with kill -9: another one leads, and the engine started it again")

    for node in NODES[:2]:
        docker("kill", container(node))
    until("an unhealthy node3 without a majority", 60, lambda: health("node3") == "unhealthy")
    expect("node3 still runs", is_running("node3"))
    run("make", "up")
    until("a healthy node3", 40, lambda: health("node3") == "healthy")
    expect("the host holds on", host.token() == token)
    tell("two of three were killed: the third became unhealthy, and healthy after `make up`; the holder is the same")

    docker("build", "--tag", "latchd-check-next", "-", text=f"FROM {image}\nLABEL next=yes\n")
    before = [container(node) for node in NODES]
    run("make", "up", LATCHD_IMAGE="latchd-check-next")
    os.environ["LATCHD_IMAGE"] = "latchd-check-next"
    expect("every container is new", not set(before) & {container(node) for node in NODES})
    expect("the host holds on", host.token() == token)
    tell("`make up` with a newer image replaced one node after the other; the holder is the same")

    compose("rm", "--stop", "--force", "node2")
    docker("volume", "rm", "latchd-node2")
    compose("up", "--detach", "--no-deps", "node2")
    until("the vote of the new node2", 60, lambda: "this node votes now" in log(container("node2")))
    until("node2 again", 40, lambda: ready("node2"))
    expect("the host holds on", host.token() == token)
    tell("node2 lost its volume: it took its old place by itself; the holder is the same")

    run("make", "down")
    expect("the volumes stay", set(VOLUMES) <= set(docker("volume", "ls", "--quiet").split()))
    run("make", "up")
    docker("stop", host.name)
    last = Holder("last", network, INSIDE)
    again = until("the latch after a restart of everything", 30, last.token)
    expect("the token grew", again > token)
    tell(f"the whole project was stopped and started: the next holder has token {again}")

    # Compose cannot remove a network that a container still uses.
    docker("rm", "--force", last.name)
    compose("down")
    docker("volume", "rm", "latchd-certificates", "latchd-authority")
    expect("it says that all nodes stop", "no certificates yet" in run("make", "up"))
    tell("a cluster without certificates got some, and all nodes are ready again")
    repair(again)
    tell("the manual's commands recovered the cluster from one node, and restored a backup; the tokens grew")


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


def clean_up():
    for holder in Holder.all:
        docker("rm", "--force", holder.name, may_fail=True)
    compose("down", "--volumes", may_fail=True)


def play_compose(image):
    taken = set(VOLUMES) & set(docker("volume", "ls", "--quiet").split())
    if taken:
        sys.exit(f"There is a cluster of `make up` already ({', '.join(sorted(taken))}), whose data would be lost. "
                 f"First: make down && docker volume rm {' '.join(VOLUMES)}")
    try:
        break_compose(image)
    except BaseException:
        print(compose("logs", "--tail=20", may_fail=True), file=sys.stderr)
        raise
    finally:
        clean_up()


def play_manifest(image):
    try:
        pods.play(image, tell)
    except BaseException:
        print(pods.logs(), file=sys.stderr)
        raise
    finally:
        pods.clean_up()


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--bin", type=os.path.abspath, help="a folder with latchd and latchctl, in place of a build")
    parser.add_argument("--seeds", nargs="+", type=int, default=range(1, 11), help="one for each day; default: 1 to 10")
    parser.add_argument("--changes", type=int, default=10, help="in each day; default: 10")
    parser.add_argument("--at-once", type=int, default=5, help="so many days run side by side; default: 5")
    parser.add_argument("--released", action="store_true", help="the days stay on release 0.4, with which they fail")
    options = parser.parse_args()
    if min(options.changes, options.at_once, *options.seeds) < 1:
        parser.error("--seeds, --changes and --at-once take numbers from 1")
    return options


if __name__ == "__main__":
    options = parse()
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    os.environ["COMPOSE_PROJECT_NAME"] = "latchd-check"
    with Engine() as engine:
        engine.images.append("latchd-check-next")
        image = engine.pack(options.bin, "latchd-check") if options.bin else os.environ.get("LATCHD_IMAGE")
        image = image or engine.build()
        if "compose" in options.parts:
            play_compose(image)
        if "manifest" in options.parts:
            play_manifest(image)
        if "chart" in options.parts:
            chart.play(image, tell)
        if "days" in options.parts:
            days.play(engine, image, options, tell)
    tell("all is well, and nothing is left")
