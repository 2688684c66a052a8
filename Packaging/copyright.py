#!/usr/bin/env python3
"""Prints the package's copyright file: for latchd, and for each library linked into it.

    copyright.py ROOT [MAP...]

Package.resolved names the libraries; .build/checkouts has their licences. Packaging/licences has those of the code
that a library contains without its licence. The program fails if a text is missing.

The linker's maps of static programs add the system's libraries, with the texts of their Debian packages. The program
fails if Docs/Reference/Builds.md does not list one of them.
"""
import json
import pathlib
import re
import subprocess
import sys

HEAD = """latchd: a replicated latch service.

The sources of latchd are Copyright its authors. %s

The programs contain, linked statically, the libraries below. The list names
all packages of the build; the programs do not use all of them.

%s

The last section has the text of the Apache License 2.0, and of its Runtime
Library Exception. Debian has it as /usr/share/common-licenses/Apache-2.0.
"""
SHARED: str = "SQLite, OpenSSL, libnghttp2, zlib and the C and C++ libraries are the system's."
STATIC: str = """The GNU C Library and its use are covered by the GNU Lesser General Public
License 2.1. Docs/Reference/Builds.md says how to link the programs with
another version of it."""


def read(folder, stem):
    for path in sorted(folder.glob(stem + "*")):
        if path.is_file():
            return path.read_text(encoding="utf-8", errors="replace").strip()
    return ""


def licence(name, folder, stem="LICENSE"):
    return read(folder, stem) or sys.exit(f"copyright.py: {name} has no licence text: {folder}/{stem}* is missing or empty")


def section(title, *texts):
    print("-" * 72, title, *(f"\n{text}" for text in texts if text), "", sep="\n")


def linked_libraries(maps: list[str]) -> set[pathlib.Path]:
    """Returns the archives from which the linker took something."""
    found: set[str] = set()
    for path in maps:
        with open(path, encoding="utf-8", errors="replace") as lines:
            found.update(line.split(None, 4)[4].partition(".a(")[0] + ".a" for line in lines if ".a(" in line)
    if maps and not found:
        sys.exit(f"copyright.py: {maps[0]} names no library")
    return {pathlib.Path(name).resolve() for name in found}


def dpkg(*words: str) -> str:
    return subprocess.run(["dpkg-query", *words], stdout=subprocess.PIPE, text=True, check=True).stdout


def system_sections(libraries: list[pathlib.Path], page: pathlib.Path) -> None:
    texts: dict[str, str] = {}
    for library in libraries:
        name: str = re.sub(r"(-[0-9.]+)?\.a$", "", library.name)
        if f"`{name}`" not in page.read_text(encoding="utf-8"):
            sys.exit(f"copyright.py: {library} is linked in, but {page} does not list `{name}`")
        package: str = dpkg("--search", str(library)).partition(": ")[0]
        source: str = dpkg("--show", "--showformat=${source:Package} ${source:Version}", package)
        texts[source] = licence(name, pathlib.Path("/usr/share/doc", package.partition(":")[0]), "copyright")
    for source, text in sorted(texts.items()):
        section(f"Debian's source package {source}", text)
    # Those texts only point to the common licences, which other systems lack.
    for name in sorted(set(re.findall(r"/usr/share/common-licenses/([\w.-]*\w)", " ".join(texts.values())))):
        section(f"/usr/share/common-licenses/{name}", licence(name, pathlib.Path("/usr/share/common-licenses"), name))


def main():
    sys.stdout.reconfigure(encoding="utf-8")
    root = pathlib.Path(sys.argv[1])
    checkouts, own = root / ".build" / "checkouts", root / "Packaging" / "licences"
    print(HEAD % (read(root, "LICENSE") or "No licence has been granted.", STATIC if sys.argv[2:] else SHARED))
    pins = json.loads((root / "Package.resolved").read_text())["pins"]
    for pin in sorted(pins, key=lambda pin: pin["identity"]):
        name = pin["location"].rstrip("/").rsplit("/", 1)[-1].removesuffix(".git")
        folder = checkouts / name
        text = licence(name, folder)
        if "Apache License" in text and "Version 2.0" in text:
            text = "Apache License 2.0" + (" with Runtime Library Exception" if "Runtime Library Exception" in text else "")
        version = pin["state"].get("version", pin["state"]["revision"])
        section(f"{name} {version}\n{pin['location']}", text, read(folder, "NOTICE"))
    section("llhttp, in swift-nio", licence("llhttp", checkouts / "swift-nio" / "Sources" / "CNIOLLHTTP"))
    section("libyaml, in Yams", licence("libyaml", own, "libyaml"))
    section("ICU without its data, in Swift's Foundation", licence("ICU", own, "ICU"))
    swift = json.loads(subprocess.run(["swiftc", "-print-target-info"], capture_output=True, check=True).stdout)
    toolchain = pathlib.Path(swift["paths"]["runtimeResourcePath"]).parents[1]
    system_sections(sorted(path for path in linked_libraries(sys.argv[2:]) if "swift_static" not in path.parts),
                    root / "Docs" / "Reference" / "Builds.md")
    section(f"The runtime, Foundation and Dispatch of {swift['compilerVersion']}\n"
            "Copyright Apple Inc. and the Swift project authors", licence("Swift", toolchain / "share" / "swift"))


if __name__ == "__main__":
    main()
