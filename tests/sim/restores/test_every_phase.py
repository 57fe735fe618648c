"""A restore of each mode succeeds although all its programs crash in each phase of its table."""

from __future__ import annotations

import pytest

from h9s.api.volumes import snapshots
from tests.sim.restores.faults import FAULTS
from tests.sim.restores.stories import COVERING, ROUTES, Moment, Story, tell


@pytest.mark.parametrize("mode", snapshots.TRANSITIONS)
def test_a_restore_survives_a_crash_in_every_phase(mode: str) -> None:
    crashed = set()

    def crash(story: Story, moment: Moment) -> None:
        assert story.history[moment.claim][-1].spec.mode == mode
        if moment.edge == "end" and moment.phase not in crashed:
            crashed.add(moment.phase)
            FAULTS["all"](story, moment)

    for name in COVERING[mode]:
        story = tell(ROUTES[name], crash)
        assert story.outcome == snapshots.SUCCEEDED, story.message
    assert crashed == snapshots.TRANSITIONS[mode].keys()
