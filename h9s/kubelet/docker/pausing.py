"""Pauses containers, but never while a command is being started in them.

If `runc exec` is frozen half way, it keeps a lock that unpausing needs. The container then stays frozen, and
the engine answers nothing about it any more.
"""

from __future__ import annotations

import asyncio
from typing import Any
from weakref import WeakValueDictionary

from h9s.kubelet.docker.client import DockerClient, says_not_running
from h9s.kubelet.runtime import GoneError, RuntimeFailureError

_ROUNDS, _ROUND_SECONDS = 600, 0.05
#: A command that was only created may be about to start, or may have been given up by a cancelled probe.
_ROUNDS_FOR_CREATED = 40


class Pauses:
    """Of the containers of one engine."""

    def __init__(self, engine: DockerClient) -> None:
        self._engine = engine
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def lock(self, container_id: str) -> asyncio.Lock:
        """To be held while the engine is asked to start a command in the container."""
        return self._locks.setdefault(container_id, asyncio.Lock())

    async def pause(self, container_id: str) -> None:
        """As `Runtime.pause_container`."""
        async with self.lock(container_id):
            for number in range(_ROUNDS):
                commands = await self._unstarted_commands(container_id)
                if not any(each["Running"] or number < _ROUNDS_FOR_CREATED for each in commands):
                    await self._call("pause", container_id, unless="is already paused")
                    return
                await asyncio.sleep(_ROUND_SECONDS)
        raise RuntimeFailureError(
            f"container {container_id} cannot be paused: a command in it does not start"
        )

    async def unpause(self, container_id: str) -> None:
        """As `Runtime.unpause_container`."""
        await self._call("unpause", container_id, unless="is not paused")

    async def _unstarted_commands(self, container_id: str) -> list[dict[str, Any]]:
        """The engine answers a request to start a command before the command has a process."""
        container = await self._engine.call("inspect", "GET", f"/containers/{container_id}/json")
        found = []
        for exec_id in container.get("ExecIDs") or ():
            try:
                command = await self._engine.call("exec_inspect", "GET", f"/exec/{exec_id}/json")
            except GoneError:
                continue
            if not command["Pid"] and command["ExitCode"] is None:
                found.append(command)
        return found

    async def _call(self, action: str, container_id: str, *, unless: str) -> None:
        try:
            await self._engine.call(action, "POST", f"/containers/{container_id}/{action}")
        except RuntimeFailureError as error:
            if not (says_not_running(error) or unless in error.message):
                raise
