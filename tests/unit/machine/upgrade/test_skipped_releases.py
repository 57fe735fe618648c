"""An upgrade that would skip a release is refused, with the way to go on."""

import os
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s.api.cluster.releases import HOW_TO_GO_ON, PREVIOUS_LEVEL, PREVIOUS_VERSION
from h9s.errors import RefusedError
from h9s.machine.commands import check_files, check_releases
from h9s.machine.identity import WORKER, MachineIdentity
from h9s.machine.installation import Installation
from h9s.machine.supervisor.state import SupervisorState
from h9s.machine.upgrade import skipped_releases
from h9s.machine.upgrade.skipped_releases import check_this_machine, older_machines
from h9s.machine_parts.layout import Layout
from tests.builders.nodes import node

UPGRADED = ClusterStatusResponse(feature_level=PREVIOUS_LEVEL)


@pytest.fixture
def layout(tmp_path):
    """Return the layout of a worker that belongs to a cluster."""
    made = Layout(etc=tmp_path, state=tmp_path, run=tmp_path)
    MachineIdentity(WORKER, "m1", "c1").save(made.identity)
    return made


def installed(folder, version):
    (folder / "current").symlink_to(version)
    return Installation(folder)


def run_supervisor(layout, version):
    SupervisorState(version, os.getpid(), 1.0, ()).save(layout.supervisor_state)


def test_a_machine_that_runs_an_older_release_is_refused_whatever_is_installed(layout, tmp_path):
    run_supervisor(layout, "0.3.0")
    with pytest.raises(RefusedError, match=f"this machine runs h9s 0.3.0. {HOW_TO_GO_ON}"):
        check_this_machine(layout, installed(tmp_path, PREVIOUS_VERSION))


def test_a_stopped_machine_is_judged_by_the_version_that_would_start(layout, tmp_path):
    with pytest.raises(RefusedError, match="cannot skip a release"):
        check_this_machine(layout, installed(tmp_path, "0.2.0-5f1c0d9e"))


def test_a_machine_with_the_previous_release_is_upgraded(layout, tmp_path):
    run_supervisor(layout, PREVIOUS_VERSION)
    check_this_machine(layout, installed(tmp_path, PREVIOUS_VERSION))


def test_a_computer_that_belongs_to_no_cluster_may_skip_releases(layout, tmp_path):
    layout.identity.unlink()
    check_this_machine(layout, installed(tmp_path, "0.2.0"))


def test_older_nodes_are_named():
    nodes = [node("m3", version="v0.2.0"), node("m2", version="v99.0"), node("m1", version="v0.3.0")]
    assert ": m1, m3 (" in older_machines(UPGRADED, nodes)


def test_an_older_server_without_a_node_is_noticed():
    assert "not every server" in older_machines(ClusterStatusResponse(feature_level=PREVIOUS_LEVEL - 1), [])


def test_a_cluster_in_the_middle_of_this_upgrade_goes_on():
    nodes = [node("m1", version=f"v{PREVIOUS_VERSION}"), node("m2", version="v99.0"), node("joining")]
    assert older_machines(UPGRADED, nodes) == ""


@pytest.mark.parametrize(
    ("module", "arguments"),
    [(check_files, ["--feature-level=12"]), (check_files, ["--feature-level=0"]), (check_releases, [])],
    ids=["upgrade", "reload", "installer"],
)
def test_every_way_to_another_version_meets_the_refusal(layout, monkeypatch, module, arguments):
    monkeypatch.setattr(module, "Layout", lambda: layout)
    run_supervisor(layout, "0.3.0")
    with pytest.raises(RefusedError, match=HOW_TO_GO_ON):
        CliRunner().invoke(module.command, arguments, catch_exceptions=False)


@pytest.mark.parametrize(("level", "exit_code"), [(PREVIOUS_LEVEL, 1), (0, 0)], ids=["upgrade", "reload"])
def test_other_machines_hold_up_an_upgrade_but_no_reload(layout, monkeypatch, level, exit_code):
    monkeypatch.setattr(check_files, "Layout", lambda: layout)
    monkeypatch.setattr(skipped_releases, "check_own_cluster", AsyncMock(side_effect=RefusedError("m2")))
    run_supervisor(layout, PREVIOUS_VERSION)
    assert CliRunner().invoke(check_files.command, [f"--feature-level={level}"]).exit_code == exit_code
