"""Restores that a release before modes has stored go on to their end."""

from __future__ import annotations

from functools import partial

import pytest

from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s.api import defaults
from h9s.api.volumes import snapshots
from tests.sim.restores.faults import PROGRAMS, crash
from tests.sim.restores.stories import COVERING, ROUTES, Moment, Story, tell


async def store_no_mode(story: Story) -> None:
    """Let the apiserver store restores without a mode, as 0.3.0 did."""
    set_defaults = defaults.set_defaults
    story.cluster.patch.setattr(
        defaults, "set_defaults", lambda it: None if isinstance(it, ClaimRestore) else set_defaults(it)
    )


def restart_at(moment: Moment, story: Story, now: Moment) -> None:
    if now == moment:
        crash(PROGRAMS["all"], story)


@pytest.mark.parametrize("mode", snapshots.TRANSITIONS)
def test_a_restore_without_a_mode_goes_on_after_a_restart_in_any_phase(mode: str) -> None:
    routes = {
        it.phase: name
        for name in COVERING[mode]
        for it in tell(ROUTES[name], before_order=store_no_mode).moments
    }
    for phase in snapshots.TRANSITIONS[mode]:
        moment = Moment("data", phase, 1, "end")
        story = tell(ROUTES[routes[phase]], partial(restart_at, moment), before_order=store_no_mode)
        assert moment in story.moments
        assert (story.outcome, story.history["data"][-1].spec.mode) == (snapshots.SUCCEEDED, ""), phase
