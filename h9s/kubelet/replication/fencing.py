"""Lets a primary go on without its peer, once the store has recorded that.

The kernel has one helper program for all of DRBD. h9s puts a script there, which passes the resources of
others on to the earlier helper, and runs `handler` for its own. The handler asks the howbelet's `FenceServer`
for a verdict, which is GRANTED or DENIED. If the howbelet does not answer, the handler runs this module,
which asks the apiservers itself:

    python -m h9s.kubelet.replication.fencing CLIENT_CONFIG NODE VOLUME
"""

from __future__ import annotations

import asyncio
import logging
import os
import shlex
import stat
import sys
from collections.abc import Awaitable, Callable, Collection, Mapping
from pathlib import Path
from typing import NoReturn

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.daemons.configuration import with_generation
from h9s.clock import SystemClock, now_timestamp, system_random
from h9s.config import ClientConfig
from h9s.errors import ConflictError, H9sError
from h9s.files.durable import replace_file
from h9s.kubelet.replication import block_devices, decide, drbd, handler
from h9s.kubelet.replication.bad_paths import Deference
from h9s.kubelet.replication.observed import Device, Paths

logger = logging.getLogger(__name__)

HELPER = "drbd-helper"
#: `fence_trial` tests that the kernel can run the handler, and uses this as the name of its volume. No real
#: volume can have this name.
TRIAL = "TRIAL"

_PARAMETER = Path("/sys/module/drbd/parameters/usermode_helper")
#: The kernel keeps the helper's path in 80 bytes, including the final zero.
_LONGEST_PATH = 79
#: This file has the path of the helper that the kernel had before h9s installed its own.
_EARLIER = block_devices.RUN / "earlier-helper"
_RETRY_SECONDS = 0.3
_LEAVE = "leave-"
_SCRIPT = """\
#!/bin/sh
# Written by h9s. The kernel runs it for DRBD's events.
case $2 in
  {prefix}*) [ "$1" = fence-peer ] || exit 0; [ -e "{run}/{leave}$2" ] && exit {granted} ;;
  *) [ -e "{run}/$2" ] && exit 0; exec {earlier} "$@" ;;
esac
# No other exit code may reach DRBD: some mean that it can go on.
while [ -e "$0" ]; do
  # An upgrade of the system may remove the Python of h9s. Any other can ask the howbelet.
  python={python}; [ -x "$python" ] || python=/usr/bin/python3
  "$python" {handler} "${{2#{prefix}}}" {fallback} </dev/null >{run}/handler.log 2>&1
  case $? in {granted}) exit {granted} ;; {denied}) break ;; esac
  [ "$2" = {prefix}{trial} ] && break
  sleep 1
done
exit {denied}
"""


def helper_script(*, run: Path, earlier: str, client_config: Path, node: str) -> str:
    """Return the text of the kernel's helper."""
    source = Path(__file__).parents[3]
    fallback = ("/usr/bin/env", f"PYTHONPATH={source}", sys.executable, "-P", "-m", __name__)
    return _SCRIPT.format(
        prefix=drbd.PREFIX,
        run=run,
        leave=_LEAVE,
        trial=TRIAL,
        earlier=shlex.quote(earlier),
        python=shlex.quote(sys.executable),
        handler=shlex.join(("-IS", handler.__file__, str(run))),
        fallback=shlex.join((*fallback, str(client_config.absolute()), node)),
        granted=handler.GRANTED,
        denied=handler.DENIED,
    )


def leave_file(resource: str, run: Path = block_devices.RUN) -> Path:
    """Return the path of a resource's leave file, which stands for permission to go on without the peer.

    While the file exists, the helper lets the resource go on without asking. A copy that is promoted without
    its peer thus need not wait for a handler and a commit. The file must be gone before the resource
    connects.
    """
    return run / f"{_LEAVE}{resource}"


def install_helper(folder: Path, *, client_config: Path, node: str) -> None:
    """Make the kernel call this version of h9s. The call blocks. Raises OSError, StepError."""
    path = folder / HELPER
    current_helper = _PARAMETER.read_text().strip()
    if len(bytes(path)) > _LONGEST_PATH:
        raise drbd.StepError(f"the kernel cannot call {path}: use a data directory with a shorter path")
    for each in (folder, block_devices.RUN):
        each.mkdir(exist_ok=True, mode=0o700)
    if Path(current_helper).name != path.name:
        replace_file(_EARLIER, current_helper.encode(), sync="nothing")
    text = helper_script(
        run=block_devices.RUN, earlier=_earlier_helper(), client_config=client_config, node=node
    )
    # The script is written only if it differs, because a full disk must not keep volumes from starting.
    if not path.exists() or path.read_text() != text:
        replace_file(path, text.encode(), mode=0o700)
    if not path.stat().st_mode & stat.S_IXUSR:
        path.chmod(0o700)
    _PARAMETER.write_text(str(path))


def can_start(folder: Path) -> bool:
    """Return whether this process could start the helper and the handler. The kernel may still fail to. The
    call blocks."""
    return all(os.access(program, os.X_OK) for program in (folder / HELPER, sys.executable))


def is_installed(folder: Path) -> bool:
    """Return whether the kernel calls the helper in this folder. Raises OSError."""
    return _PARAMETER.exists() and Path(_PARAMETER.read_text().strip()).parent == folder


def remove_helper(folder: Path) -> None:
    """Give the kernel its earlier helper back, if it has the one in this folder. Raises OSError."""
    if is_installed(folder):
        _PARAMETER.write_text(_earlier_helper())


def _earlier_helper() -> str:
    return _EARLIER.read_text() if _EARLIER.exists() else "/sbin/drbdadm"


def attached_devices() -> dict[str, tuple[int, Device]]:
    """Return the port and the present state of each attached copy, by volume."""
    attached = block_devices.attachments()
    devices = drbd.devices()
    return {each.volume: (each.port, devices.get(each.port, Device())) for each in attached}


class Arbiter:
    """Asks the store for the verdicts of handlers."""

    def __init__(
        self,
        client: Client,
        node: str,
        read_devices: Callable[[], Mapping[str, tuple[int, Device]]] = attached_devices,
        *,
        check_disk: Callable[[], Awaitable[None]] | None = None,
        paths: Callable[[], Paths] = Paths,
    ) -> None:
        """Create the arbiter. `check_disk` is called before the store is read. It gives up this node's copies
        if the disk was rolled back (`RollbackCounter.check`). `paths` says whether this node's own network
        is bad, in which case its peers get the time to take over."""
        self._paths = paths
        self._deference = Deference(node)
        self._check_disk = check_disk
        self._client, self._node, self._read_devices = client, node, read_devices

    async def attempt(self, volumes: Collection[str]) -> dict[str, int]:
        """Make one read and one commit for the handlers of these volumes, and return verdicts by volume.

        The handler of a volume that is missing from the result has to ask again. After a conflict, all are
        missing. If the store gives no verdict for another reason, only frozen volumes are missing. Any other
        handler was called for a promotion, which is denied now and tried again later.
        """
        try:
            verdicts = await self._commit(volumes)
        except ConflictError:
            return {}
        except H9sError as error:
            logger.warning("the loss of a peer cannot be recorded yet: %s", error.message)
            verdicts = {}
        if undecided := set(volumes).difference(verdicts):
            await asyncio.sleep(_RETRY_SECONDS)
            frozen = {name for name, (_, device) in self._read_devices().items() if device.is_frozen}
            verdicts.update(dict.fromkeys(undecided - frozen, handler.DENIED))
        return verdicts

    async def _commit(self, volumes: Collection[str]) -> dict[str, int]:
        if self._check_disk is not None:
            # A primary that is rolled back with its memory loses its peer, which has the newer data.
            await self._check_disk()
        stored = (await self._client.list(ReplicatedVolume)).items
        attached = self._read_devices()
        now = now_timestamp(self._client.clock)
        restored = {each.metadata.name for each in stored if each.status.restored}
        verdicts: dict[str, int] = {}
        changes: dict[str, ReplicatedVolume] = {}
        # `attached` is by volume, and `decide.fence` needs the devices by port.
        devices = dict(attached.values())
        led = [each for each in stored if each.status.primary == self._node]
        # A record from a backup may be wrong, so its volume gets no verdict here.
        for name in set(volumes) - restored:
            # A device that is detached or connected again need not go on alone, so its handler is denied.
            is_needed = name in attached and not attached[name][1].is_connected
            commit = decide.fence(name, self._node, led, devices, now) if is_needed else None
            if commit is not None and self._must_defer(name, led):
                continue
            verdicts[name] = handler.DENIED if commit is None else handler.GRANTED
            if commit is not None:
                changes.update({each.metadata.name: each for each in commit.records})
        if changes:
            await self._client.commit([operations.update_status(each) for each in changes.values()])
            logger.info("continuing without the peer: %s", ", ".join(changes))
        return verdicts

    def _must_defer(self, volume: str, led: Collection[ReplicatedVolume]) -> bool:
        record = next(each for each in led if each.metadata.name == volume)
        return self._deference.must_wait(record, self._paths(), now=self._client.clock.monotonic())


class FenceServer:
    """Answers handlers in the howbelet. Those that ask at the same time share a commit."""

    def __init__(self, arbiter: Arbiter, folder: Path = block_devices.RUN) -> None:
        self._arbiter, self._folder = arbiter, folder
        self._waiting: dict[asyncio.Future[int], str] = {}
        self._asked = asyncio.Event()

    def waiting_volumes(self) -> set[str]:
        """Return the volumes whose handlers have no verdict yet."""
        return set(self._waiting.values())

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        self._folder.mkdir(exist_ok=True, mode=0o700)
        server = await asyncio.start_unix_server(self._answer, self._folder / handler.SOCKET, backlog=1024)
        try:
            while True:
                await self._asked.wait()
                # A verdict must rest on a read of the store that began after the handler asked. So handlers
                # that ask from here on wait for the next attempt.
                asking = dict(self._waiting)
                verdicts = await self._arbiter.attempt(set(asking.values()))
                for answer, volume in asking.items():
                    if volume in verdicts:
                        answer.set_result(verdicts[volume])
                        del self._waiting[answer]
                if not self._waiting:
                    self._asked.clear()
        finally:
            server.close()
            for answer in self._waiting:
                answer.cancel()

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        answer: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        try:
            volume = (await reader.readline()).decode(errors="replace").strip()
            if volume == TRIAL:
                answer.set_result(handler.GRANTED)
            else:
                self._waiting[answer] = volume
                self._asked.set()
            while not (answer.done() or writer.is_closing()):
                writer.write(handler.WAIT)
                await asyncio.wait([answer], timeout=1.0)
            if not (writer.is_closing() or answer.cancelled()):
                writer.write(bytes([answer.result()]))
        finally:
            writer.close()


async def _ask_apiservers(client_config: str, node: str, volume: str) -> int:
    config = with_generation(ClientConfig.load(client_config))
    async with Client(config, clock=SystemClock(), rng=system_random()) as client:
        # Only one such process runs at a time, so it gives up after a few attempts to let other handlers have
        # their turn. The exit code 1 is no verdict, and makes the helper script start the handler again.
        for _ in range(5):
            if verdicts := await Arbiter(client, node).attempt([volume]):
                return verdicts[volume]
    return 1


if __name__ == "__main__":
    sys.exit(asyncio.run(_ask_apiservers(*sys.argv[1:])))
