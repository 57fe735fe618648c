import pytest

from h9s.machine.firewall import commands


@pytest.fixture(autouse=True)
def _no_firewall(monkeypatch):
    """Keep what starts, examines and uninstalls machines away from this machine's firewall."""
    monkeypatch.setattr(commands, "find_program", lambda _name: None)
