"""`make fresh` tries the files that `make dist` has written. It needs root."""
import subprocess
import tempfile
from pathlib import Path

import pytest
from harness import ROOT


@pytest.fixture(scope="session")
def dist():
    folder = ROOT / ".build/dist"
    assert folder.exists(), "Run: make dist"
    return folder


@pytest.fixture(scope="session")
def archive(dist):
    """The unpacked archive."""
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["tar", "-C", folder, "--strip-components=1", "-xf", *dist.glob("*-linux-*.tar.gz")], check=True)
        yield Path(folder)


@pytest.fixture
def work(tmp_path):
    """pytest would keep these large files."""
    yield tmp_path
    subprocess.run(["rm", "-rf", "--one-file-system", tmp_path], check=True)
