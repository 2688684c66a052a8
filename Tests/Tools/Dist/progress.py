#!/usr/bin/env python3
"""The progress line of .ci/build moves while `swift` is silent, on a terminal and in a log."""
import os
import pathlib
import re
import select
import subprocess
import tempfile
import time

BUILD = pathlib.Path(__file__).resolve().parents[3] / ".ci/build"
# It goes on only when the test has seen the line move. It pauses in the middle of a line.
SWIFT = r"""#!/bin/sh
printf '[1/9] Compiling First\nwarning: noise\n[2/9] Comp'
read -r _
echo 'iling Second'
read -r status
[ "$status" = 0 ] || echo '/clone/.build/core/Main.swift:1: error: broken'
exit "$status"
"""


def check(folder, ends, start, arguments, status):
    """Returns all that the build has printed. `start` comes before each progress line."""
    build = subprocess.Popen([BUILD, "--scratch-path", folder, *arguments], stdin=subprocess.PIPE, stdout=ends[1],
                             bufsize=0, env={**os.environ, "PATH": f"{folder}:{os.environ['PATH']}"})
    seen, deadline = "", time.monotonic() + 120

    def expect(pattern, different=1):
        nonlocal seen
        while len(set(re.findall(pattern, seen))) < different:
            left = deadline - time.monotonic()
            assert left > 0 and select.select([ends[0]], [], [], left)[0], f"{pattern!r} is not in {seen!r}"
            seen += os.read(ends[0], 4096).decode()

    expect(start + r" (\d:\d\d)  \[1/9\] Compiling First", 2)
    build.stdin.write(b"\n")
    expect(r"\[2/9\] Compiling Second")
    build.stdin.write(b"%d\n" % status)
    assert build.wait() == status
    if status:
        expect("/clone/Main.swift:1: error: broken")
    assert "noise" not in seen, seen
    return seen


with tempfile.TemporaryDirectory() as temporary:
    swift = pathlib.Path(temporary, "swift")
    swift.write_text(SWIFT)
    swift.chmod(0o755)
    os.mkdir(f"{temporary}/debug")
    log = check(temporary, os.pipe(), r"\n", ["-c", "release"], 3)
    assert "first build" in log and "\033" not in log, log
    assert "first build" not in check(temporary, os.openpty(), r"\r\033\[K", [], 0)
