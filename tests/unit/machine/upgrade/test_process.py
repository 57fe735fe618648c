"""The process of an upgrade is seen for as long as it runs."""

import os
import sys

import pytest

from h9s.machine.upgrade.process import UpgradeProcess
from h9s.machine_parts.layout import Layout
from tests.waiting import block_until


def test_a_restarted_controller_sees_the_process_until_it_ends(tmp_path, monkeypatch):
    # In place of Python, this program runs until somebody writes to the pipe.
    os.mkfifo(pipe := tmp_path / "pipe")
    program = tmp_path / "python"
    program.write_text(f"#!/bin/sh\nread line <{pipe}\n")
    program.chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(program))
    layout = Layout(run=tmp_path)
    first = UpgradeProcess(layout)
    assert not first.is_running()

    first.start("upgrade-step", "a")
    restarted = UpgradeProcess(layout)
    assert restarted.is_running()
    with pytest.raises(BlockingIOError):
        restarted.start("upgrade-step", "b")
    pipe.write_text("end\n")
    block_until(lambda: not restarted.is_running() and not first.is_running())
