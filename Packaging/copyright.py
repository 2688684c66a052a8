#!/usr/bin/env python3
"""Prints the package's copyright file: for latchd, and for each library linked into it.

    copyright.py ROOT

Package.resolved names the libraries; .build/checkouts has their licences. Packaging/licences has those of the code
that a library contains without its licence. The program fails if a text is missing.
"""
import json
import pathlib
import subprocess
import sys

HEAD = """latchd: a replicated latch service.

The sources of latchd are Copyright its authors. %s

The programs contain, linked statically, the libraries below. The list names
all packages of the build; the programs do not use all of them. SQLite,
OpenSSL, libnghttp2, zlib and the C and C++ libraries are the system's.

The last section has the text of the Apache License 2.0, and of its Runtime
Library Exception. Debian has it as /usr/share/common-licenses/Apache-2.0.
"""


def read(folder, stem):
    for path in sorted(folder.glob(stem + "*")):
        if path.is_file():
            return path.read_text(encoding="utf-8", errors="replace").strip()
    return ""


def licence(name, folder, stem="LICENSE"):
    return read(folder, stem) or sys.exit(f"copyright.py: {name} has no licence text: {folder}/{stem}* is missing or empty")


def section(title, *texts):
    print("-" * 72, title, *(f"\n{text}" for text in texts if text), "", sep="\n")


def main():
    sys.stdout.reconfigure(encoding="utf-8")
    root = pathlib.Path(sys.argv[1])
    checkouts, own = root / ".build" / "checkouts", root / "Packaging" / "licences"
    print(HEAD % (read(root, "LICENSE") or "No licence has been granted."))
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
    section(f"The runtime, Foundation and Dispatch of {swift['compilerVersion']}\n"
            "Copyright Apple Inc. and the Swift project authors", licence("Swift", toolchain / "share" / "swift"))


if __name__ == "__main__":
    main()
