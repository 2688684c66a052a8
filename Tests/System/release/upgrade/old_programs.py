#!/usr/bin/env python3
"""Runs the examples and README programs of these releases, unchanged, on the libraries and the node of this tree.

They meet readers, a drain, a preemptor, and each layout of certificates. They name fixed addresses, so they run in
network namespaces that have only those. That needs no root.

No program may work beside another, or speed up. Among readers it waits as a writer, a try gives up, and a semaphore is
refused. At a drain or a preemption an election steps down and comes back, `run` ends its command, and all others finish
their work. A program must work with each layout that Docs/Security.md promises for its language.
"""
import argparse
import concurrent.futures
import ctypes
import dataclasses
import itertools
import multiprocessing
import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

from catalogue import Release
from harness import ROOT, Failure, Latchd, expect
from layouts import HOSTS, LAYOUTS
from meetings import SCENES, Meeting

CLONE_NEWUSER, CLONE_NEWNET = 0x1000_0000, 0x4000_0000


def enter_own_network():
    maps = {"setgroups": "deny", "uid_map": f"0 {os.geteuid()} 1", "gid_map": f"0 {os.getegid()} 1"}
    # Root would lose its rights to the files of other users.
    user = CLONE_NEWUSER if os.geteuid() else 0
    result = ctypes.CDLL(None, use_errno=True).unshare(user | CLONE_NEWNET)
    expect(f"this user may make a network namespace: {os.strerror(ctypes.get_errno())}", result == 0)
    if user:
        for file, text in maps.items():
            Path("/proc/self", file).write_text(text)
    commands = ["link set lo up", *(f"address add {host}/32 dev lo" for host in HOSTS)]
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


class Node(Latchd):
    """One node at port 7401 of all addresses. Without a layout it has no certificates."""

    def __init__(self, products, layout):
        security = "tls: node-1" if layout else "insecure: true"
        listen = 'listen: {peer: "127.0.0.1:7301", client: "0.0.0.0:7401"}'
        super().__init__(products, 1, settings=f"{security}\n{listen}\n", rights=("hold", "*"))
        self.layout = layout

    def ports(self, usual):
        return {1: usual}

    def prepare(self):
        super().prepare()
        if self.layout:
            self.layout.write(self)
            self.is_secure = True


def meet(products, program, scene, layout):
    """Returns what is wrong, or nothing."""
    enter_own_network()
    with Node(products, layout) as node, Meeting(node, program) as meeting:
        try:
            scene(meeting)
        except Failure as failure:
            # Equal steps, or the frames of a trap, would push the message out.
            lines = [line for line, _ in itertools.groupby(meeting.log.read_text().splitlines())
                     if "<unavailable>" not in line]
            return "\n".join([f"expected: {failure}", *lines[-8:]])
    return ""


def cases(program):
    yield from ((scene.__name__, scene, None) for scene in SCENES[program.kind])
    if program.takes_certificates and program.kind not in ("check", "lines"):
        yield from ((name, Meeting.alone, layout) for name, layout in LAYOUTS.items() if layout.suits(program))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commits", nargs="+")
    parser.add_argument("--bin", required=True, type=Path, help="the folder in which latchd and latchctl were built")
    parser.add_argument("--python", type=os.path.abspath, help="an interpreter with pytest and another package of latchd")
    parser.add_argument("--only", default="", help="a regular expression for `LANGUAGE PROGRAM: CASE`")
    options = parser.parse_args()
    python = options.python or subprocess.check_output(
        [ROOT / "Tests/System/environment", "old-programs", "latchd", "pytest"], text=True).strip()
    products, programs, chosen = options.bin.resolve(), {}, []
    for commit in options.commits:
        for program in Release(commit, python, products).programs():
            programs.setdefault(program.text, program)
    for program in programs.values():
        title = f"{program.language} {program.name}"
        if own := [case for case in cases(program) if re.search(options.only, f"{title}: {case[0]}")]:
            if program.build:
                print(f"building {title}", flush=True)
                program.build()
            chosen.append((title, dataclasses.replace(program, build=None), own))
    expect(f"--only {options.only} selects a case", chosen)

    # They would name another package, another node, or a proxy that the namespaces do not reach.
    for name in list(os.environ):
        if re.fullmatch(r"(?i)PYTHONPATH|LATCH(D|CTL)_.*|.*_proxy", name):
            del os.environ[name]
    os.environ["SWIFT_BACKTRACE"] = "enable=no"
    results = []
    # Most of a meeting is waiting.
    with concurrent.futures.ProcessPoolExecutor(4, multiprocessing.get_context("fork")) as pool:
        started = [(title, {name: pool.submit(meet, products, program, *case) for name, *case in own})
                   for title, program, own in chosen]
        try:
            for title, futures in started:
                faults = {name: future.result() for name, future in futures.items()}
                print(f"{'✘' if any(faults.values()) else '✔'} {title} ({len(faults)})", flush=True)
                for name in filter(faults.get, faults):
                    print(textwrap.indent(f"{name}: {faults[name]}", "    "), flush=True)
                results += faults.values()
        finally:
            pool.shutdown(cancel_futures=True)
    print(f"{results.count('')} passed, {len(results) - results.count('')} failed")
    sys.exit(any(results))


if __name__ == "__main__":
    main()
