"""Checks the files of a release: what they need, their licences, and the links of their manual."""
import re
import subprocess
import sys

import pytest
from harness import ROOT, must

pytestmark = pytest.mark.full
UBUNTU_22_04 = {"libc6": "2.35", "libgcc-s1": "12", "libstdc++6": "12", "libnghttp2-14": "1.43.0",
                "libsqlite3-0": "3.37.2", "libssl3": "3.0.2", "zlib1g": "1:1.2.11"}


def at_least(version, wanted):
    return subprocess.run(["dpkg", "--compare-versions", version, "ge", wanted], check=False).returncode == 0


@pytest.fixture
def package(dist, work):
    """It is extracted into `work`."""
    file, = dist.glob("*.deb")
    must("dpkg-deb", "--extract", file, work)
    return file


def test_the_programs_need_no_library_and_get_a_random_address(archive):
    for name in ("latchd", "latchctl"):
        headers = must("readelf", "--program-headers", "--dynamic", archive / "bin" / name)
        assert not re.search("INTERP|NEEDED|RWE", headers) and "PIE" in headers, headers


def test_the_package_suits_ubuntu_22_04_and_demands_all_calls_of_libnghttp2(package, work):
    demands = dict(re.findall(r"((?:lib|zlib)[^ ,]+)(?: \(>= ([^)]+)\))?", must("dpkg-deb", "--field", package, "Depends")))
    for name, version in demands.items():
        assert at_least(UBUNTU_22_04[name], version or "0"), f"{name} {version}"
    since = dict(re.findall(r"(\w+)@Base (\S+)", must("dpkg-query", "--control-show", "libnghttp2-14", "symbols")))
    calls = re.findall(r" U (nghttp2_\w+)", must("nm", "-Du", work / "usr/bin/latchd"))
    assert calls
    for call in calls:
        assert at_least(demands["libnghttp2-14"], since[call]), call


def test_the_links_of_the_manual_work(archive, package, work):
    for top in (work / "usr/share/doc/latchd", archive / "share/doc/latchd"):
        for source in (ROOT / "README.md", *ROOT.glob("Docs/*.md"), *ROOT.glob("Docs/Reference/*.md")):
            page = top / source.relative_to(ROOT)
            for link in re.findall(r"\]\(([^)#:]+)[)#]", page.read_text()):
                assert (page.parent / link).exists(), f"{page}: {link}"


def test_the_archive_has_all_that_its_dockerfile_copies(archive):
    sources = re.findall(r"(?m)^COPY (\S+)", (archive / "share/latchd/Dockerfile").read_text())
    assert "bin" in sources and all((archive / source).exists() for source in sources), sources


def test_each_linked_library_needs_its_licence(archive, work):
    text = (archive / "share/doc/latchd/copyright").read_text()
    for source in ("glibc", "gcc", "openssl", "nghttp2", "sqlite3", "zlib"):
        assert f"source package {source}" in text, source
    assert "Version 2.1, February 1999" in text and "GCC RUNTIME LIBRARY EXCEPTION" in text
    (work / "map").write_text("  1000  1000  20  16  /usr/lib/libzstd.a(zstd.o):(.text)\n")
    refusal = subprocess.run([sys.executable, ROOT / "Packaging/copyright.py", ROOT, work / "map"],
                             capture_output=True, text=True, check=False)
    assert refusal.returncode and "does not list `libzstd`" in refusal.stderr, refusal.stderr


def test_a_user_can_link_the_programs_again(dist, archive, work):
    must("tar", "-C", work, "--strip-components=1", "-xf", *dist.glob("*-objects-*"))
    for name in ("latchd", "latchctl"):
        must("ld.lld", f"@{name}.link", cwd=work)
        assert must(work / name, "--help") == must(archive / "bin" / name, "--help")
