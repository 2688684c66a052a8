"""`make lan`: while a majority works, no holder loses its latch. README.md describes the scenes."""
import argparse
import itertools
import json
import os
import random
import resource
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import crowd
import installed
import report
import scene
import slowness
from faults import FAULTS
from harness import ROOT, Failure, expect, team
from harness.network import PATH, isolation, must
from stage import WAYS

TOOLS = ROOT / "Tests" / "Tools"
DEFAULT_TTL, SHORT_TTL = 10, 3
# The ways of the parts `short-ttl` and `slow`.
PLAIN_WAYS = ["list", "name"]
ETCD = {"etcd": True, "kinds": ["etcdctl"]}
CHOICES = {"parts": ("table", "short-ttl", "slow", "crowd", "runbooks"), "scenes": tuple(slowness.SCENES),
           "ways": WAYS, "faults": tuple(FAULTS), "roles": ("leader", "follower"),
           "sizes": ("3", "5"), "kinds": ("run", "swift", "python", "go", "java")}
# This way leaves nothing to chance, and with this TTL a stall of some seconds costs no latch.
SHORT = {"parts": ["table"], "ways": ["name"], "faults": ["frozen"], "roles": ["follower"], "sizes": ["3"],
         "holders": 1, "ttl": 21}


def some_of(known):
    def parse(text):
        if unknown := set(text.split(",")) - set(known):
            raise argparse.ArgumentTypeError(f"{min(unknown)!r} is none of {','.join(known)}")
        return [one for one in known if one in text.split(",")]

    return parse


def positive(text):
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is no whole number above 0")
    return int(text)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--bin", required=True, type=os.path.abspath, help="the folder of latchd, latchctl and latchworker")
    for name, known in CHOICES.items():
        add(f"--{name}", type=some_of(known), default=known, help=f"some of {','.join(known)}")
    add("--ttl", type=positive, default=DEFAULT_TTL, help="in seconds; below %(default)s losses are only reported")
    add("--seed", type=int, default=random.randrange(10**9))
    add("--holders", type=positive, default=3, help="of each kind and way in a scene (default %(default)s)")
    add("--crowd", type=positive, default=1000, help="the clients of that part (default %(default)s)")
    add("--width", type=positive, default=len(os.sched_getaffinity(0)) // 2 or 1, help="scenes at once (default %(default)s)")
    add("--release", metavar="COMMIT", help="take the packages for Python and Go from there, 0.3 or later")
    add("--client-bin", type=os.path.abspath, help="another folder for the clients' latchctl and latchworker")
    add("--etcd", action="store_true", help="the table for `etcdctl lock` on etcd; losses are only reported")
    add("--short", action="store_true", help="the scene of `make test`")
    add("--package", type=os.path.abspath, help="the Debian package for the runbooks (default: made of --bin)")
    add("--old-bin", type=os.path.abspath, help="release programs of 0.4 for the runbooks (default: built once)")
    add("--by-hand", action="store_true", help="only keep the empty machines of the runbooks up")
    add("--logs", type=os.path.abspath, default=f"{ROOT}/.build", help="the folder for the logs of failed scenes")
    if parser.parse_args().short:
        parser.set_defaults(**SHORT)
    options = parser.parse_args()
    if options.etcd:
        options.parts, options.kinds = ["table"], ["etcdctl"]
    if options.by_hand:
        options.parts = ["runbooks"]
    elif options.release:
        options.parts = [part for part in options.parts if part in ("table", "crowd")]
        # 0.3 has no library for Java.
        options.kinds = [kind for kind in options.kinds if kind != "java"]
    return options


def prepare_clients(options):
    """Unpacks and compiles what the chosen kinds need. Returns the command of each."""
    tree = ROOT
    if options.release:
        commit = must("git", "-C", str(ROOT), "rev-parse", "--short", "--verify", f"{options.release}^{{commit}}").strip()
        tree = ROOT / ".build" / f"lan-clients-{commit}"
        tree.mkdir(parents=True, exist_ok=True)
        must("git", "-C", str(ROOT), "archive", "-o", f"{tree}.tar", commit, "Clients")
        must("tar", "-xf", f"{tree}.tar", "-C", str(tree))
    worker = f"{tree}/.build-go/runner"
    commands = team.commands(options.client_bin or options.bin, worker) | {"etcdctl": ["etcdctl"]}
    commands["python"] = ["env", f"PYTHONPATH={tree}/Clients/python/src", *commands["threads"]]
    # By default the JVM keeps a name's addresses for 30 s. A new client behind `moving` would know only the victims.
    commands["java"].append("-Dsun.net.inetaddr.ttl=5")
    if "go" in options.kinds:
        if options.release:
            must(f"{tree}/Clients/go/debian-go", "build", "-o", worker, f"{TOOLS}/Workers/worker.go")
        else:
            must(f"{TOOLS}/Clients/go/build", worker)
    if "java" in options.kinds:
        must(f"{TOOLS}/Clients/java/build")
    needed = [commands[kind][0] for kind in options.kinds] + [way for way in options.ways if way in ("haproxy", "nginx")]
    needed += ["etcd", "etcdctl"] * ("slow" in options.parts)
    for program in ["etcd" if options.etcd else f"{options.bin}/latchd", f"{options.bin}/latchctl", *needed]:
        expect(f"the program {program} is missing", shutil.which(program, path=PATH))
    return commands


def play_inside(options):
    """Plays one scene, and prints its result."""
    # A handler also keeps the clients from inheriting an ignored SIGINT.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    first, *words = options.title.split("-")
    try:
        if options.title in slowness.SCENES:
            result = slowness.play(options)
        else:
            result = crowd.play(options, *words) if first == "crowd" else scene.play(options, first, words[0], int(words[1]))
    except Failure as failure:
        result = {"verdicts": [], "failure": str(failure)}
    print(json.dumps(result))


def main():
    options, began, turn = parse_options(), time.monotonic(), threading.Lock()
    try:
        prefix, options.on_loopback = isolation(), False
    except Failure as failure:
        if not options.short:
            raise
        print(f"NO LAN, because {failure}\nThe scene plays on loopback, and the clients have a list.")
        prefix, options.on_loopback, options.ways = [], True, ["list"]
    titles = list(map("-".join, itertools.product(options.faults, options.roles, options.sizes)))
    table, slow = titles * ("table" in options.parts), list(options.scenes) * ("slow" in options.parts)
    plain_ways = [way for way in options.ways if way in PLAIN_WAYS]
    short_table = titles if "short-ttl" in options.parts and plain_ways else []
    has_crowd = "crowd" in options.parts and options.kinds != ["run"]
    crowds = [f"crowd-{way}" for way in ("list", "dnat") if has_crowd and way in options.ways]
    books = ["runbooks"] * ("runbooks" in options.parts)
    scenes = table + short_table + slow + crowds
    expect("no scene is chosen: the crowd needs a library, and the way list or dnat; short-ttl needs list or name", scenes + books)
    if scenes:
        options.commands, options.flood = prepare_clients(options), f"{ROOT}/.build/lockload"
    if crowds:
        must("env", "-C", f"{TOOLS}/Bench/lockload", f"{ROOT}/Clients/go/debian-go", "build", "-o", options.flood)
    folder = f"{options.logs}/lan-{options.seed}"
    print(f"lan: seed {options.seed}, {len(scenes + books)} scenes, TTL {options.ttl} s; a figure is failed/all", flush=True)

    is_judged = options.ttl >= DEFAULT_TTL and not options.etcd

    def play_ways(title, ways, name, is_judged=is_judged, **changes):
        own = vars(options) | {"title": title, "ways": ways, "logs": f"{folder}/{name}"} | changes
        # The start of a scene needs the most processor time, so two do not start together.
        with turn:
            process = subprocess.Popen([*prefix, sys.executable, os.path.abspath(__file__), "--inside", json.dumps(own)],
                                       stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
            started = time.monotonic()
            time.sleep(20 / options.width if options.width > 1 else 0)
        output = process.communicate()[0]
        result = json.loads(output) if output else {"verdicts": [], "failure": f"it ended with {process.returncode}"}
        report.print_scene(name, result | {"seconds": time.monotonic() - started}, is_judged)
        if not report.bad(result["verdicts"]) and not result.get("failure"):
            shutil.rmtree(own["logs"])
        return result

    def play_parts(title, parts, name, **changes):
        played = [play_ways(title, ways, name + letter * (len(parts) > 1), **changes) for letter, ways in zip("ab", parts)]
        return title, {"verdicts": [verdict for one in played for verdict in one["verdicts"]],
                       "failure": next(filter(None, (one.get("failure") for one in played)), None)}

    def play(title):
        if not title.startswith("restart") or len(options.ways) <= len(WAYS) / 2:
            return title, play_ways(title, options.ways, title)
        # Clients connect again all the time here. The handshakes of all ways at once would fill two cores.
        return play_parts(title, [options.ways[::2], options.ways[1::2]], title)

    def play_short(title):
        # The handshakes and the new processes of both ways would fill two cores for a whole TTL.
        return play_parts(title, [[way] for way in plain_ways], f"{title}-ttl{SHORT_TTL}", is_judged=True, ttl=SHORT_TTL)

    def play_slow(title):
        """etcd plays at the same time, on a network of its own. Both mostly wait."""
        with ThreadPoolExecutor() as beside:
            theirs = beside.submit(play_ways, title, PLAIN_WAYS, f"{title}-etcd", is_judged=False, **ETCD)
            slow_results[title], etcd_results[title] = ours, theirs = play_ways(title, PLAIN_WAYS, title), theirs.result()
        if "next grant" in ours and "next grant" in theirs and ours["next grant"] >= theirs["next grant"]:
            ours["failure"] = "the next grant does not come before etcd's"
            print(f"✘ {title}: {ours['failure']}", flush=True)

    # The scenes end with this process.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    with ThreadPoolExecutor(options.width) as pool:
        results = dict(pool.map(play, table))
        short_results = dict(pool.map(play_short, short_table))
    slow_results, etcd_results = {}, {}
    for title in slow:
        play_slow(title)
    results.update(map(play, crowds))
    report.print_tables(results, options.ttl)
    report.print_tables(short_results, SHORT_TTL)
    report.print_figures(slow_results, etcd_results)
    for title in books:
        results[title] = {"verdicts": [], "failure": not installed.play(options, f"{folder}/{title}")}
    failures = [report.has_failed(one, is_judged) for one in results.values()]
    failures += [report.has_failed(one, True) for one in short_results.values()]
    failures += [report.has_failed(one, is_judged) or report.has_failed(etcd_results[title], False) for title, one in slow_results.items()]
    failed = sum(failures)
    if os.path.isdir(folder):
        print(f"\nThe stories and logs are in {folder}") if os.listdir(folder) else os.rmdir(folder)
    print(f"\n{time.monotonic() - began:.0f} s; {len(failures) - failed} {'passed' if is_judged else 'reported'}, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(play_inside(argparse.Namespace(**json.loads(sys.argv[2]))) if sys.argv[1:2] == ["--inside"] else main())
