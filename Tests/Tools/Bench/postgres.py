"""One server of PostgreSQL. It asks for no password, so it belongs in a private network."""

import glob
import os
import shutil
import subprocess

from harness import Servers, expect, must


class Postgres(Servers):
    def __init__(self) -> None:
        super().__init__(1)
        found = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default="")
        expect("initdb of PostgreSQL is missing; `make bench` installs it", found)
        self.programs = os.path.dirname(os.path.realpath(found))
        # PostgreSQL refuses to run as root.
        self.as_user = [] if os.geteuid() else ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
        self.psql = [f"{self.programs}/psql", "-XAqt", f"postgresql://bench@{self.endpoints}/postgres"]

    def prepare(self) -> None:
        if self.as_user:
            os.chown(self.folder, 65534, 65534)
        must(*self.as_user, f"{self.programs}/initdb", "-D", self.data(1), "-A", "trust", "-U", "bench", "--no-sync")

    def start(self, node: int, *flags: str) -> None:
        # With mmap, a killed server leaves nothing in /dev/shm.
        self.spawn(node, [
            *self.as_user, f"{self.programs}/postgres", "-D", self.data(node), "-h", self.host[node],
            "-p", str(self.client[node]), "--unix_socket_directories=", "--dynamic_shared_memory_type=mmap", *flags])

    def ask(self, query: str) -> str:
        """Returns nothing if the server does not answer."""
        return subprocess.run([*self.psql, "-c", query], capture_output=True, text=True, check=False).stdout.strip()

    def is_ready(self, node: int) -> bool:
        return self.ask("SELECT 1") == "1"

    def leads(self, node: int) -> bool:
        return True
