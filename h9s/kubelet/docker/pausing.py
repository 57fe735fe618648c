"""Pauses containers, but never while a command is being started in them.

If `runc exec` is frozen half way, it keeps a lock that unpausing needs. The container then stays frozen, and
the engine answers nothing about it any more.

The engine's own idea of whether a container is paused can be wrong just after a change: it sets that flag
with each request, and again when containerd's event about the request arrives, which may be seconds and
several requests later. So a refusal that contradicts a recent change is not believed at once.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Literal, NamedTuple, TypeVar
from weakref import WeakValueDictionary

from h9s.clock import Clock, SystemClock
from h9s.kubelet.docker.client import DockerClient, says_not_running
from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError

#: How many times `pause` checks whether all commands have started, before it gives up.
_ROUNDS = 600
#: The time between two such checks, and between two tries of a refused request.
_ROUND_SECONDS = 0.05
#: A command that was only created may be about to start, or may have been given up by a cancelled probe. So
#: it holds up a pause for only this many rounds.
_ROUNDS_FOR_CREATED = 40
#: How late containerd's event about a change may be. Each command that ends with its output still open delays
#: the following events by 2 s.
_DOUBT_SECONDS = 10.0

_T = TypeVar("_T")
_Action = Literal["pause", "unpause"]
#: The refusals that cannot be true after an action.
_CONTRADICTIONS: dict[_Action, tuple[str, ...]] = {
    "pause": ("is not paused",),
    "unpause": ("is already paused", "is paused"),
}


class _Change(NamedTuple):
    """The latest pause or unpause of a container that the engine has carried out."""

    action: _Action
    #: From this time on, the engine's refusals are believed again.
    settled_at: float


class Pauses:
    """Pauses and unpauses the containers of one engine."""

    def __init__(self, engine: DockerClient, *, clock: Clock) -> None:
        self._engine = engine
        self._clock = clock
        self._changes: dict[str, _Change] = {}
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def start_command(self, container_id: str, start: Callable[[], Awaitable[_T]]) -> _T:
        """Call `start`, which asks the engine to start a command in the container. No pause can begin
        meanwhile."""
        async with self._lock(container_id):
            return await self._insist(container_id, self._changes.get(container_id), start)

    async def pause(self, container_id: str) -> None:
        """Pause the container, as `Runtime.pause_container` promises."""
        async with self._lock(container_id):
            for number in range(_ROUNDS):
                commands = await self._unstarted_commands(container_id)
                if not any(each["Running"] or number < _ROUNDS_FOR_CREATED for each in commands):
                    await self._change("pause", container_id, unless="is already paused")
                    return
                await asyncio.sleep(_ROUND_SECONDS)
        raise RuntimeFailureError(
            f"container {container_id} cannot be paused: a command in it does not start"
        )

    async def unpause(self, container_id: str) -> None:
        """Unpause the container, as `Runtime.unpause_container` promises."""
        await self._change("unpause", container_id, unless="is not paused")

    def unpause_command(self, container_ids: Sequence[str]) -> list[str]:
        """Return a command that unpauses the containers, as `Runtime.unpause_command` promises."""
        return [sys.executable, "-P", "-m", __name__, self._engine.address, *container_ids]

    def _lock(self, container_id: str) -> asyncio.Lock:
        return self._locks.setdefault(container_id, asyncio.Lock())

    async def _unstarted_commands(self, container_id: str) -> list[dict[str, Any]]:
        """Return the container's commands that have no process yet. The engine answers a request to start a
        command, and marks the command as "Running", before its process exists."""
        container = await self._inspect(container_id)
        found = []
        for exec_id in container.get("ExecIDs") or ():
            try:
                command = await self._engine.call("exec_inspect", "GET", f"/exec/{exec_id}/json")
            except GoneError:
                continue
            if not command["Pid"] and command["ExitCode"] is None:
                found.append(command)
        return found

    async def _change(self, action: _Action, container_id: str, *, unless: str) -> None:
        """Pause or unpause the container. It is no error if the container does not run, or if the refusal
        contains `unless`, which says that the container is in the wanted state already."""
        if self._recent(self._changes.get(container_id)) == action:
            # The container is in that state already. An engine with a stale flag would pass the request on,
            # and containerd would refuse it.
            return
        path = f"/containers/{container_id}/{action}"
        # The last change is forgotten first: if the answer is lost, the container's state is unknown.
        before = self._changes.pop(container_id, None)
        try:
            await self._insist(container_id, before, lambda: self._engine.call(action, "POST", path))
        except RuntimeFailureError as error:
            if not (says_not_running(error) or unless in error.message):
                raise
        else:
            self._changes = {each: last for each, last in self._changes.items() if self._recent(last)}
            self._changes[container_id] = _Change(action, self._clock.monotonic() + _DOUBT_SECONDS)

    async def _insist(
        self, container_id: str, last: _Change | None, request: Callable[[], Awaitable[_T]]
    ) -> _T:
        """Repeat a request while its refusal contradicts a recent change, and the container runs."""
        while True:
            try:
                return await request()
            except RuntimeFailureError as error:
                action = self._recent(last)
                if not (action and any(text in error.message for text in _CONTRADICTIONS[action])):
                    raise
                if not (await self._inspect(container_id))["State"]["Running"]:
                    raise
            await asyncio.sleep(_ROUND_SECONDS)

    async def _inspect(self, container_id: str) -> Any:
        return await self._engine.call("inspect", "GET", f"/containers/{container_id}/json")

    def _recent(self, change: _Change | None) -> _Action | None:
        """Return the action of a change whose event may still be on its way, or else None."""
        return change.action if change and self._clock.monotonic() < change.settled_at else None


async def _unpause_all(address: str, *container_ids: str) -> None:
    engine = DockerClient(address, clock=SystemClock())
    try:
        await engine.connect()
        unpause = Pauses(engine, clock=SystemClock()).unpause
        for error in await asyncio.gather(*map(unpause, container_ids), return_exceptions=True):
            if error and not isinstance(error, GoneError):
                raise error
    finally:
        await engine.close()


if __name__ == "__main__":
    try:
        asyncio.run(_unpause_all(*sys.argv[1:]))
    except RuntimeFailureError as failure:
        sys.exit(f"containers cannot be thawed yet: {failure.message}")
