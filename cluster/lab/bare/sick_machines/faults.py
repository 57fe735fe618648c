"""Harms one guest for the length of a `with` block, and mends it afterwards. All raise MachineError."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from cluster.lab.bare.volume_cluster import VolumeCluster
from cluster.lab.links import Cut
from h9s.clock import SystemClock

#: What a port with a wrong MTU drops.
LARGE_FRAMES = "meta length > 1400"
_FLAP_SECONDS = 10.0
#: Takes memory until 70 MiB are available, and takes what is freed later too.
_MEMORY_HOG = """\
import time
held = []
while True:
    available_kib = int(open("/proc/meminfo").read().split("MemAvailable:")[1].split()[0])
    if available_kib > 70 << 10:
        held.append(b"x" * (8 << 20))
    time.sleep(0.1)
"""
#: Halves the size whenever a file does not fit, so that not even the blocks that ext4 keeps for root remain.
_FILL_TO_THE_LAST_BLOCK = """\
size=$((16 << 30)) number=0
while [ $size -ge 4096 ]; do
  number=$((number + 1))
  fallocate -l $size /srv/filler.$number 2>/dev/null || size=$((size / 2))
done
"""


def random_frames(percent: int) -> str:
    """Return what a bad cable drops, for `dropping`."""
    return f"numgen random mod 100 < {percent}"


@contextmanager
def dropping(cluster: VolumeCluster, name: str, match: str = "", direction: Cut = Cut.BOTH) -> Iterator[None]:
    """The switch drops the machine's frames that match an expression of nftables; without one, all."""
    cluster.lab.cut(name, direction, match=match)
    try:
        yield
    finally:
        cluster.lab.mend(name)


@contextmanager
def flapping(cluster: VolumeCluster, name: str) -> Iterator[None]:
    """The machine's link is dead for ten seconds, works for ten seconds, and so on."""
    stop = threading.Event()

    def flap() -> None:
        while not stop.is_set():
            with dropping(cluster, name):
                stop.wait(_FLAP_SECONDS)
            stop.wait(_FLAP_SECONDS)

    with ThreadPoolExecutor(1) as thread:
        flaps = thread.submit(flap)
        try:
            yield
        finally:
            stop.set()
            flaps.result()


@contextmanager
def without_power(cluster: VolumeCluster, name: str) -> Iterator[None]:
    """The machine loses its power, and boots at the end."""
    cluster.cut_power(name)
    try:
        yield
    finally:
        cluster.power_on(name)


@contextmanager
def shut_down(cluster: VolumeCluster, name: str) -> Iterator[None]:
    """The machine shuts down in order before the block begins, and boots at the end."""
    cluster.lab.power_off(name)
    try:
        yield
    finally:
        cluster.power_on(name)


@contextmanager
def frozen(cluster: VolumeCluster, name: str) -> Iterator[None]:
    """The guest's kernel gets no processor time, as when a hypervisor pauses it."""
    first = cluster.lab.machine(name).pid
    (kernel,) = map(int, Path(f"/proc/{first}/task/{first}/children").read_text().split())
    os.kill(kernel, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(kernel, signal.SIGCONT)


@contextmanager
def disk_filled(cluster: VolumeCluster, name: str, *, free_mib: int = 0) -> Iterator[None]:
    """Files outside h9s leave only so much of the machine's disk free."""
    if free_mib:
        size = f"$(($(df --output=avail -B1 /srv | tail -n 1) - ({free_mib} << 20)))"
        cluster.shell(name, f"fallocate -l {size} /srv/filler.0")
    else:
        cluster.shell(name, _FILL_TO_THE_LAST_BLOCK)
    try:
        yield
    finally:
        cluster.shell(name, "rm /srv/filler.*")


@contextmanager
def memory_eaten(cluster: VolumeCluster, name: str) -> Iterator[None]:
    """A program outside h9s, which is called `hog`, holds nearly all memory of the machine."""
    script = "cat >/srv/hog.py; ln -sf /usr/bin/python3 /srv/hog; systemd-run --unit hog /srv/hog /srv/hog.py"
    cluster.shell(name, script, text=_MEMORY_HOG)
    try:
        yield
    finally:
        # The kernel may have killed it.
        cluster.shell(name, "systemctl stop hog; systemctl reset-failed")


@contextmanager
def busy(cluster: VolumeCluster, name: str) -> Iterator[None]:
    """Sixteen loops outside h9s compete for the machine's processor."""
    loops = "for each in $(seq 16); do while :; do :; done & done; wait"
    cluster.shell(name, "cat >/srv/loops; systemd-run --unit loops sh /srv/loops", text=loops)
    try:
        yield
    finally:
        cluster.shell(name, "systemctl stop loops")


@contextmanager
def clock_shifted(cluster: VolumeCluster, name: str, hours: int) -> Iterator[None]:
    """The guest's clock is so many hours ahead, or behind if negative. At the end, it is right again."""
    if not cluster.lab.topology.host(name).guest:
        raise ValueError(f"{name} is no guest, so it has the clock of this machine")
    cluster.shell(name, f"date -s '{hours:+} hour'")
    try:
        yield
    finally:
        cluster.shell(name, f"date -s @{SystemClock().wall():.3f}")
