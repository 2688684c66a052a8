"""If a change makes this fail, move the mutant in Tests/Tools/Mutants along with the code."""
import subprocess
import sys

import pytest
from harness import ROOT


@pytest.mark.parametrize("catalogue", ["mutants", "clients"])
def test_each_mutant_fits_the_sources(catalogue):
    subprocess.run([sys.executable, ROOT / f"Tests/Tools/Mutants/{catalogue}.py", "--check"], check=True)
