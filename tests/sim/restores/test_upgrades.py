"""Restores that the release before modes has begun, or that it carries out together with this version.

The simulated programs get that release's own modules for restores. All their other modules are today's.
"""

from __future__ import annotations

import sys
from functools import partial
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest

from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s.api import defaults
from h9s.api.volumes import snapshots
from h9s.backups.restore import Restoration
from h9s.controllers.volumes import restores
from h9s.controllers.volumes.restores import decide
from h9s.kubelet.volume_snapshots.jobs import Jobs
from tests.releases import unpack_release
from tests.sim.restores.faults import PROGRAMS, crash
from tests.sim.restores.stories import COVERING, ROUTES, Moment, Story, tell

#: Each imports only those before it.
MODULES = (
    "api.snapshots",
    "controllers.storage.new_volumes",
    "controllers.storage.moves",
    "controllers.storage.restores",
    "kubelet.volume_snapshots.jobs",
    "backups.objects",
    "backups.plan",
    "backups.restore",
)


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    """The release's modules, by the last part of their names."""
    unpack_release("aa39fdc8", folder := tmp_path_factory.mktemp("release"))
    modules = {}
    with pytest.MonkeyPatch.context() as patch:
        for name in MODULES:
            path = folder / "h9s" / f"{name.replace('.', '/')}.py"
            module = modules[path.stem] = ModuleType(f"h9s.{name}")
            patch.setattr(module.__name__, module)
            patch.setitem(sys.modules, module.__name__, module)
            exec(compile(path.read_text(), path, "exec"), vars(module))
    # Today's howbelet asks its jobs for running pushes, which that release does not have.
    modules["jobs"].Jobs.pushes = SimpleNamespace(busy=())
    return modules


async def downgrade(released: dict[str, Any], programs: str, story: Story) -> None:
    """Restart with these programs of the release. Like its apiserver, this one then stores no mode."""
    cluster, set_defaults = story.cluster, defaults.set_defaults
    cluster.patch.setattr(
        defaults, "set_defaults", lambda it: None if isinstance(it, ClaimRestore) else set_defaults(it)
    )
    if "controller" in programs:
        cluster.patch.setattr(restores, "decide", released["restores"].decide)
    if "coordinator" in programs:
        cluster.new_restoration = released["restore"].Restoration
    if "howbelets" in programs:
        for node, program in PROGRAMS["howbelets"]:
            cluster.new_jobs[node] = released["jobs"].Jobs
            cluster.crash(node, program)
            await cluster.power_on(node)


def upgrade_at(moment: Moment, story: Story, now: Moment) -> None:
    if now == moment:
        cluster = story.cluster
        cluster.patch.setattr(restores, "decide", decide)
        cluster.new_restoration, cluster.new_jobs = Restoration, dict.fromkeys(cluster.nodes, Jobs)
        crash(PROGRAMS["all"], story)


@pytest.mark.parametrize("mode", snapshots.TRANSITIONS)
def test_a_restore_goes_on_after_an_upgrade_in_any_phase(released: dict[str, Any], mode: str) -> None:
    old = partial(downgrade, released, "controller howbelets coordinator")
    routes = {
        it.phase: name for name in COVERING[mode] for it in tell(ROUTES[name], before_order=old).moments
    }
    for phase in snapshots.TRANSITIONS[mode]:
        moment = Moment("data", phase, 1, "end")
        story = tell(ROUTES[routes[phase]], partial(upgrade_at, moment), before_order=old)
        assert moment in story.moments
        assert (story.outcome, story.history["data"][-1].spec.mode) == (snapshots.SUCCEEDED, ""), phase


@pytest.mark.parametrize("programs", ["controller", "howbelets coordinator"])
@pytest.mark.parametrize("route", [name for names in COVERING.values() for name in names])
def test_old_and_new_programs_restore_together(released: dict[str, Any], route: str, programs: str) -> None:
    story = tell(ROUTES[route], before_order=partial(downgrade, released, programs))
    assert story.outcome == snapshots.SUCCEEDED, story.message
