"""What a version says about the files of a server before it takes over."""

import random
import re

import pytest

from h9s.clock import SystemClock
from h9s.errors import H9sError, RefusedError
from h9s.machine.commands import check_files
from h9s.machine.joining.server import found
from h9s.machine.joining.tokens import JoinTokens
from h9s.machine.upgrade.compatibility import ask, require_compatible, stored_feature_level
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.raft.log import records
from h9s.raft.log.journal_recovery import segment_name
from h9s.raft.log.storage import FileStorage
from h9s.raft.members.feature_levels import FEATURE_LEVEL
from h9s.raft.snapshots.files import SnapshotFiles, SnapshotInfo
from h9s.store import snapshot
from h9s.store.state_machine import StateMachine


@pytest.fixture
async def layout(tmp_path):
    """Of a server with a log and a snapshot."""
    layout = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    settings = MachineSettings(node_name="m1", address="10.0.0.1")
    identity = await found(settings, layout, JoinTokens(), clock=SystemClock(), rng=random.Random(1))
    journal = layout.apiserver_data / "journal"
    journal.mkdir(exist_ok=True)
    (journal / segment_name(1)).write_bytes(records.encode_header(f"{identity.cluster_id}/m1"))
    (journal / segment_name(2)).write_bytes(bytes(1000))
    files = SnapshotFiles(FileStorage(layout.apiserver_data / "snapshots"), identity=identity.cluster_id)
    files.write(SnapshotInfo(5, 0), snapshot.encode(StateMachine().capture()))
    return layout


async def test_a_version_takes_over_what_it_knows(layout):
    require_compatible(layout, feature_level=FEATURE_LEVEL)
    require_compatible(layout, feature_level=1)
    assert stored_feature_level(layout) == 1


async def test_a_cluster_that_has_moved_on_needs_a_newer_version(layout):
    with pytest.raises(RefusedError, match=f"feature level {FEATURE_LEVEL + 1}"):
        require_compatible(layout, feature_level=FEATURE_LEVEL + 1)


@pytest.mark.parametrize("module", [records, snapshot])
async def test_newer_formats_are_refused(layout, module, monkeypatch):
    monkeypatch.setattr(module, "FORMAT_VERSION", 0)
    with pytest.raises(H9sError, match="format 1"):
        require_compatible(layout, feature_level=1)


async def test_unknown_settings_are_refused(layout):
    layout.configuration.write_text("invented: 1\n")
    with pytest.raises(H9sError, match="invented"):
        require_compatible(layout, feature_level=1)


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("exit 0", ""),
        ("echo 'error: too old' >&2; exit 1", "nothing was changed: too old"),
        ("exec /nowhere", "nothing was changed"),
    ],
)
def test_the_other_version_is_asked(tmp_path, script, reason):
    program = tmp_path / "h9s"
    program.write_text(f'#!/bin/sh\n[ "$*" = "check-files --feature-level=3" ] || exit 9\n{script}\n')
    program.chmod(0o755)
    if not reason:
        ask(program, feature_level=3)
        return
    with pytest.raises(RefusedError, match=re.escape(reason)):
        ask(program, feature_level=3)


def test_a_missing_program_is_refused(tmp_path):
    with pytest.raises(RefusedError, match="h9s cannot be started: No such file"):
        ask(tmp_path / "h9s", feature_level=3)


def test_the_option_that_the_previous_release_passes_is_accepted():
    parsed = check_files.command.make_context("check-files", ["--feature-level=3", "--replicated-volumes"])
    assert parsed.params == {"feature_level": 3}
