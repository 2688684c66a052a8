#!/usr/bin/env python3
"""Prints the package's copyright file: for latchd, and for each library linked into it.

    copyright.py ROOT

Package.resolved names the libraries; .build/checkouts has their licences.
"""
import json
import pathlib
import subprocess
import sys

HEAD = """latchd: a replicated latch service.

The sources of latchd are Copyright its authors. %s

The programs contain, linked statically, the libraries below and the Swift
runtime and standard libraries (Apache License 2.0 with Runtime Library
Exception, Copyright Apple Inc. and the Swift project authors). On Debian the
text of the Apache License 2.0 is /usr/share/common-licenses/Apache-2.0.

The runtime is that of %s. Its Foundation contains ICU, without ICU's data
(Unicode License v3, Copyright Unicode, Inc., https://www.unicode.org/license.txt).
Yams contains libyaml (MIT License, Copyright Ingy döt Net and Kirill Simonov).
The list names all packages of the build; the programs do not use all of them.
SQLite, OpenSSL, libnghttp2, zlib and the C and C++ libraries are the system's.
"""


def read(folder, stem):
    for path in sorted(folder.glob(stem + "*")):
        if path.is_file():
            return path.read_text(errors="replace").strip()
    return ""


def main():
    root = pathlib.Path(sys.argv[1])
    own = read(root, "LICENSE")
    swift = subprocess.run(["swift", "--version"], capture_output=True, text=True, check=True).stdout
    print(HEAD % (own or "No licence has been granted.", swift.splitlines()[0].split(" (")[0]))
    pins = json.loads((root / "Package.resolved").read_text())["pins"]
    for pin in sorted(pins, key=lambda pin: pin["identity"]):
        name = pin["location"].rstrip("/").rsplit("/", 1)[-1].removesuffix(".git")
        folder = root / ".build" / "checkouts" / name
        licence, notice = read(folder, "LICENSE"), read(folder, "NOTICE")
        print("-" * 72)
        print(f"{name} {pin['state'].get('version', pin['state']['revision'])}")
        print(pin["location"])
        if "Apache License" in licence and "Version 2.0" in licence:
            print("Apache License 2.0" + (" with Runtime Library Exception"
                  if "Runtime Library Exception" in licence else ""))
        else:
            print("\n" + (licence or "See the address above for its licence."))
        if notice:
            print("\n" + notice)
        print()
    # Other systems than Debian do not have the text.
    print("-" * 72)
    print(read(root / ".build" / "checkouts" / "swift-nio", "LICENSE"))


if __name__ == "__main__":
    main()
