"""Reads and configures DRBD 8.4.

h9s writes nothing into /etc/drbd.d, so `drbdadm` never touches its resources, nor h9s those of others.
"""

from __future__ import annotations

import asyncio
import logging
import os
import re
from collections.abc import Callable
from pathlib import Path
from subprocess import PIPE
from typing import NoReturn

from h9s.errors import H9sError
from h9s.kubelet.replication.observed import SETS_PACE, Device
from h9s.programs.runner import run_program, running

logger = logging.getLogger(__name__)

#: The name of a volume's resource, and of its device in the device mapper, begins with this prefix.
PREFIX = "h9s-"
MAJOR = 147

#: With this option, a primary freezes if it loses its disk and then its peer. Otherwise it would confirm
#: writes that only the lost disk has.
RESOURCE_OPTIONS = ("--on-no-data-accessible=suspend-io",)
DISK_OPTIONS = (
    # A primary that loses its peer freezes, and calls the fence handler.
    "--fencing=resource-and-stonith",
    "--on-io-error=detach",
    # A resync keeps little in flight, so that Raft does not queue behind it. It yields to the pods, but not
    # so far that it would never end.
    *("--c-fill-target=1M", "--c-min-rate=10M", "--resync-rate=10M"),
)
NET_OPTIONS = (
    # A write is confirmed when both disks have it.
    "--protocol=C",
    # A silent peer is lost after 2 to 3 s, and one whose disk hangs after 21 s (`ko-count` times
    # `timeout`). The two timeouts are in tenths of a second, and the two intervals in seconds.
    *("--ping-int=1", "--ping-timeout=20", "--timeout=30", "--ko-count=7", "--connect-int=4"),
    # DRBD never guesses whose data is better.
    *(f"--{name}=disconnect" for name in ("after-sb-0pri", "after-sb-1pri", "after-sb-2pri", "rr-conflict")),
    *("--cram-hmac-alg=sha256", "--verify-alg=sha256"),
)
#: The limits of c-max-rate, in KiB a second.
_SLOWEST = 250
_FASTEST = 4 << 20

_MINOR = re.compile(r"^ *(\d+): cs:", re.MULTILINE)
#: The groups are the connection, the role, the states of both disks, "s" if I/O is suspended, "u" if this
#: node has paused resyncs, and the KiB that are out of sync.
_STATE = re.compile(r"(\w+) ro:(\w+)/\w+ ds:(\w+)/(\w+) . ([rs])..(.).*\n.* oos:(\d+)")
_PROGRESS = re.compile(r"ed: *(\d+)\.\d%.*\n\s*finish: (\d+):(\d+):(\d+)")
_RETRY_SECONDS = 1.0


class StepError(H9sError):
    """A step for a copy has failed. It is tried again."""


def status_text() -> str:
    """Return the content of /proc/drbd; "" without the module."""
    try:
        return Path("/proc/drbd").read_text(encoding="ascii")
    except FileNotFoundError:
        return ""


def parse_devices(text: str) -> dict[int, Device]:
    """Return all devices in a `status_text`, also those of other programs, by their minor numbers."""
    # After the file's header, the parts alternate between a minor number and the text about that device.
    _, *parts = _MINOR.split(text)
    return {int(minor): _device(rest) for minor, rest in zip(parts[::2], parts[1::2], strict=True)}


def _device(text: str) -> Device:
    if (state := _STATE.match(text)) is None:
        # "Unconfigured" is a secondary with neither disk nor peer.
        return Device()
    connection, role, disk, peer_disk, flow, pause, kibibytes = state.groups()
    progress = _PROGRESS.search(text) if connection in SETS_PACE else None
    percent, hours, minutes, seconds = map(int, progress.groups()) if progress else (0, 0, 0, 0)
    seconds_left = hours * 3600 + minutes * 60 + seconds
    is_primary = role == "Primary"
    is_frozen = flow == "s"
    unsent = int(kibibytes) << 10
    return Device(
        connection, is_primary, disk, peer_disk, is_frozen, unsent, percent, seconds_left, pause == "u"
    )


def devices() -> dict[int, Device]:
    """Return the devices as they are now."""
    return parse_devices(status_text())


def minors() -> set[int]:
    """Return the numbers of all devices. This is cheaper than `devices`."""
    return {int(name[4:]) for name in os.listdir("/sys/block") if name.startswith("drbd")}


def rate_option(bytes_per_second: int) -> str:
    """Return the disk option that limits a resync or comparison."""
    return f"--c-max-rate={min(max(bytes_per_second >> 10, _SLOWEST), _FASTEST)}K"


async def run(*command: object, seconds: float = 120.0) -> str:
    """Run a program and return its output. Raises OSError, or StepError with what the program says. The error
    leaves out the arguments, among which may be a secret."""
    try:
        done = await run_program(list(map(str, command)), seconds=seconds)
    except TimeoutError:
        raise StepError(f"{command[0]} did not finish within {seconds:g} s") from None
    if done.code:
        said = " ".join((done.errors or done.output).split())[-300:]
        raise StepError(said or f"{command[0]} exited with code {done.code}")
    return done.output


async def follow_events(on_event: Callable[[], None]) -> NoReturn:
    """Call `on_event` whenever a device may have changed, until cancelled."""
    while True:
        try:
            async with running("drbdsetup", "events2", "all", stdout=PIPE) as process:
                assert process.stdout is not None
                while await process.stdout.read(1 << 16):
                    on_event()
        except OSError as error:
            logger.warning("cannot follow DRBD's events: %s", error)
        on_event()
        await asyncio.sleep(_RETRY_SECONDS)
