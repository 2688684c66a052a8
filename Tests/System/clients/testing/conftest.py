import pytest


@pytest.fixture(autouse=True)
def program(programs, monkeypatch):
    monkeypatch.setenv("LATCHD_PROGRAM", f"{programs}/latchd")
    return f"{programs}/latchd"
