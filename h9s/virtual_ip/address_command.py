"""Runs the administrator's command when this machine takes or gives up a virtual address.

Where a network ignores ARP, the command tells the provider which machine has the address. It is called as
`COMMAND take ADDRESS` or `COMMAND release ADDRESS`.

Nothing waits for the command, so one that hangs delays no failover. A late call could move the address to the
wrong machine. Therefore a call is killed when it is outdated, `release` is never repeated, and `take` is
repeated for as long as the machine holds the address.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import Awaitable, Callable, Collection
from pathlib import Path
from typing import NamedTuple, NoReturn, Protocol

from h9s._pb import core_pb2, meta_pb2
from h9s.client.events import EventRecorder
from h9s.files.checkpoint import Checkpoint, json_checkpoint
from h9s.programs.runner import Finished, run_program

logger = logging.getLogger(__name__)

TAKE, RELEASE = "take", "release"
#: How long a call may take.
_CALL_SECONDS = 30.0
#: How long `release` may take when this process stops.
_STOP_SECONDS = 2.0
#: The pause after the first failure of `take`. It doubles with each further one, up to `_REPEAT_SECONDS`.
_RETRY_SECONDS = 1.0
#: The pause after `take` has succeeded.
_REPEAT_SECONDS = 60.0
#: How much of the end of a failed call's output is kept.
_OUTPUT_CHARACTERS = 500


class Failure(NamedTuple):
    """A call that has failed. `output` may contain a secret, so it stays on the machine."""

    action: str
    address: str
    reason: str
    output: str = ""


class Runner(Protocol):
    """Runs a program as `run_program` does."""

    def __call__(self, command: list[str], *, seconds: float) -> Awaitable[Finished]: ...


def failures_file(path: Path) -> Checkpoint[list[Failure]]:
    """Return the file that lists the addresses whose last call has failed."""
    return json_checkpoint(path, lambda content: [Failure(*each) for each in content])


class AddressCommand:
    """Calls one machine's command for the addresses that `follow` is told of."""

    def __init__(
        self,
        program: str,
        *,
        node_name: str,
        recorder: EventRecorder,
        report: Callable[[list[Failure]], object],
        run: Runner = run_program,
    ) -> None:
        """Prepare the calls. `report` gets the current failures at the start, and whenever they change."""
        self._program = program
        self._node = core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=node_name))
        self._recorder = recorder
        self._report = report
        self._run = run
        self._held: frozenset[str] = frozenset()
        self._changed = asyncio.Event()
        self._failures: dict[str, Failure] = {}

    def follow(self, held: Collection[str]) -> None:
        """Note which addresses this machine holds now. This returns at once."""
        if frozenset(held) != self._held:
            self._held = frozenset(held)
            self._changed.set()

    async def run(self) -> NoReturn:
        """Call the command until cancelled, and then release the addresses that it has taken."""
        self._report([])
        taken: frozenset[str] = frozenset()
        calls: dict[str, asyncio.Task[object]] = {}
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    await self._changed.wait()
                    self._changed.clear()
                    for address in sorted(taken ^ self._held):
                        if address in calls:
                            calls[address].cancel()
                        if address in self._held:
                            calls[address] = group.create_task(self._keep_taken(address))
                        else:
                            calls[address] = group.create_task(self._call(RELEASE, address, _CALL_SECONDS))
                    taken = self._held
        finally:
            await asyncio.gather(*(self._call(RELEASE, address, _STOP_SECONDS) for address in taken))
        raise AssertionError("the loop does not end")

    async def _keep_taken(self, address: str) -> NoReturn:
        retry_seconds = _RETRY_SECONDS
        while True:
            if await self._call(TAKE, address, _CALL_SECONDS):
                retry_seconds = _RETRY_SECONDS
                await asyncio.sleep(_REPEAT_SECONDS)
            else:
                await asyncio.sleep(retry_seconds)
                retry_seconds = min(2 * retry_seconds, _REPEAT_SECONDS)

    async def _call(self, action: str, address: str, seconds: float) -> bool:
        """Run the command once, record the result, and return whether it has succeeded."""
        try:
            ended = await self._run([self._program, action, address], seconds=seconds)
        except TimeoutError:
            self._note_failure(Failure(action, address, f"it did not finish within {seconds:g} s"))
            return False
        except OSError as error:
            hint = (
                "; a script must begin with a line such as #!/bin/sh" if error.errno == errno.ENOEXEC else ""
            )
            self._note_failure(Failure(action, address, f"it cannot be started: {error.strerror}{hint}"))
            return False
        if ended.code:
            output = (ended.errors or ended.output).strip()[-_OUTPUT_CHARACTERS:]
            self._note_failure(Failure(action, address, f"it ended with exit code {ended.code}", output))
            return False
        if self._failures.pop(address, None):
            logger.info("the address command has succeeded for `%s %s`", action, address)
            self._report(list(self._failures.values()))
        return True

    def _note_failure(self, failure: Failure) -> None:
        if self._failures.get(failure.address) == failure:
            return
        self._failures[failure.address] = failure
        self._report(list(self._failures.values()))
        message = f"the address command has failed for `{failure.action} {failure.address}`: {failure.reason}"
        logger.error("%s", message)
        self._recorder.record(self._node, "Warning", "AddressCommandFailed", message)
