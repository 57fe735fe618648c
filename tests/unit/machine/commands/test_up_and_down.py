from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner

from h9s.errors import UsageError
from h9s.machine.__main__ import cli
from h9s.machine.commands import down
from h9s.machine_parts.layout import Layout


def run(*arguments: str) -> None:
    CliRunner().invoke(cli, arguments, catch_exceptions=False)


def test_down_leaves_a_server_alone(monkeypatch: pytest.MonkeyPatch, tmp_path: Path):
    monkeypatch.setattr(down, "MachineLayout", partial(Layout, state=tmp_path))
    (tmp_path / "machine.yaml").touch()
    with pytest.raises(UsageError, match="part of a cluster of several machines"):
        run("down", "--wipe")
    with pytest.raises(UsageError, match=f"{tmp_path}/empty does not contain a cluster"):
        run("down", "--wipe", "--state-dir", str(tmp_path / "empty"))


def test_up_refuses_a_directory_of_something_else(tmp_path: Path):
    (tmp_path / "thesis.tex").touch()
    with pytest.raises(UsageError, match=f"{tmp_path} is not empty, and does not contain a cluster"):
        run("up", "--runtime", "process", "--state-dir", str(tmp_path))
