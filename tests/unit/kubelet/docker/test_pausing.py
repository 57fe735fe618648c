"""Pauses on an engine whose flag says the opposite of the truth for a while, as after a late event."""

from __future__ import annotations

import pytest

from h9s.kubelet.docker.pausing import Pauses
from h9s.kubelet.runtime.interface import RuntimeFailureError, RuntimeUnavailableError


class LateEngine:
    """One container. Also the clock: each refusal takes a second."""

    def __init__(self):
        self.is_running = True
        self.is_frozen = False
        self.loses_answers = False
        #: For this many requests, the flag is wrong.
        self.stale = 0
        self.refusals = 0

    def monotonic(self):
        return self.refusals

    async def call(self, operation, *_request):
        if operation == "inspect":
            return {"State": {"Running": self.is_running}}
        flag = self.is_frozen != (self.stale > 0)
        self.stale -= 1
        if flag != (operation == "unpause"):
            self.refusals += 1
            state = {"pause": "already paused", "unpause": "not paused", "exec": "paused"}[operation]
            raise RuntimeFailureError(f"Container box is {state}")
        if flag != self.is_frozen:
            raise RuntimeFailureError(f"containerd refuses to {operation}")
        self.is_frozen = operation == "pause"
        if self.loses_answers:
            raise RuntimeUnavailableError("no answer")
        return "done"


@pytest.fixture
def engine():
    return LateEngine()


@pytest.fixture
async def pauses(engine):
    """Has just paused the container."""
    pauses = Pauses(engine, clock=engine)
    await pauses.pause("box")
    return pauses


async def test_a_container_is_thawed_although_the_engine_calls_it_not_paused(engine, pauses):
    engine.stale = 2
    await pauses.unpause("box")
    assert not engine.is_frozen


async def test_a_container_is_frozen_although_the_engine_calls_it_already_paused(engine, pauses):
    await pauses.unpause("box")
    engine.stale = 2
    await pauses.pause("box")
    assert engine.is_frozen


async def test_a_command_starts_in_a_thawed_container_that_the_engine_calls_paused(engine, pauses):
    await pauses.unpause("box")
    engine.stale = 2
    assert await pauses.start_command("box", lambda: engine.call("exec")) == "done"


async def test_a_change_may_be_asked_for_twice_while_the_flag_is_wrong(engine, pauses):
    engine.stale = 1
    await pauses.pause("box")
    await pauses.unpause("box")
    engine.stale = 1
    await pauses.unpause("box")
    assert not engine.is_frozen


async def test_a_command_in_a_frozen_container_is_refused_at_once(engine, pauses):
    with pytest.raises(RuntimeFailureError, match="is paused"):
        await pauses.start_command("box", lambda: engine.call("exec"))
    assert engine.refusals == 1


async def test_the_engine_is_believed_in_the_end_if_somebody_else_has_paused(engine, pauses):
    await pauses.unpause("box")
    engine.is_frozen = True
    with pytest.raises(RuntimeFailureError, match="is paused"):
        await pauses.start_command("box", lambda: engine.call("exec"))
    await pauses.unpause("box")
    assert not engine.is_frozen


async def test_a_container_is_thawed_after_a_pause_whose_answer_was_lost(engine, pauses):
    await pauses.unpause("box")
    engine.loses_answers = True
    with pytest.raises(RuntimeUnavailableError):
        await pauses.pause("box")
    engine.loses_answers = False
    await pauses.unpause("box")
    assert not engine.is_frozen


async def test_the_thaw_does_not_wait_for_a_container_that_has_ended(engine, pauses):
    engine.is_running = engine.is_frozen = False
    await pauses.unpause("box")
    assert engine.refusals == 1
