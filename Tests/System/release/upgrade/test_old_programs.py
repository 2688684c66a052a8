"""Runs the examples and README programs of each release, unchanged, on the libraries and the node of this tree.

They meet readers, a drain, a preemptor, and each layout of certificates. They name fixed addresses, so they run in
network namespaces that have only those. That needs no root.

No program may work beside another, or speed up. Among readers it waits as a writer, a try gives up, and a semaphore is
refused. At a drain or a preemption an election steps down and comes back, `run` ends its command, and all others finish
their work. A program must work with each layout that Docs/Security.md promises for its language.
"""
import concurrent.futures
import ctypes
import dataclasses
import itertools
import multiprocessing
import os
import re
import subprocess
from pathlib import Path

import pytest
from harness import Failure, Latchd, expect

from .catalogue import Release
from .layouts import HOSTS, LAYOUTS
from .meetings import SCENES, Meeting

pytestmark = pytest.mark.full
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
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]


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


def cases(commits, products):
    found = {}
    for release in (Release(commit, Path(products).resolve()) for commit in commits):
        for program in release.programs():
            found.setdefault(program.text, (release, program))
    for release, program in found.values():
        own = {scene.__name__: (scene, None) for scene in SCENES[program.kind]}
        if program.takes_certificates and program.kind not in ("check", "lines"):
            own |= {name: (Meeting.alone, layout) for name, layout in LAYOUTS.items() if layout.suits(program)}
        for name, meeting in own.items():
            words = re.findall(r"[\w:./-]+", f"{program.language} {program.name} {name}")
            yield pytest.param((release, program, *meeting), id="-".join(words))


@pytest.fixture(scope="module")
def faults(request, programs):
    """Builds the programs of the selected tests, and starts their meetings. These mostly wait, so four run at once."""
    chosen = {item: item.callspec.params["case"] for item in request.session.items if item.path == request.path}
    for release in {release for release, *_ in chosen.values()}:
        release.write()
    for build in dict.fromkeys(program.build for _, program, *_ in chosen.values() if program.build):
        build()
    pool = concurrent.futures.ProcessPoolExecutor(4, multiprocessing.get_context("fork"))
    yield {item: pool.submit(meet, programs, dataclasses.replace(program, build=None), scene, layout)
           for item, (_, program, scene, layout) in chosen.items()}
    pool.shutdown(cancel_futures=True)


def test_a_released_program_works(case, faults, request):
    if fault := faults[request.node].result():
        pytest.fail(fault, pytrace=False)
