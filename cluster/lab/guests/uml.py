"""Guests in User Mode Linux, a kernel that runs as a process of this machine.

Programs compute at full speed there. Their system calls and page faults are slower, and a guest has one
processor.
"""

from __future__ import annotations

import itertools
import os
import threading
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from cluster.lab.bare.root import DISK_IMAGE
from cluster.lab.bare.system import SUITE, cached, provide_system
from cluster.lab.guests.guest import INIT, INITRD, Guest, copy_system, pack_system
from cluster.lab.guests.uml_kernel import provide_kernel
from cluster.lab.machines import Machine, run_here

#: The kernel has no modules. `modprobe` succeeds for these, as it does wherever they are built in.
_BUILT_IN = (
    *("drbd", "loop", "dm-mod", "dm-snapshot", "overlay"),
    *("bridge", "br_netfilter", "veth", "vxlan", "wireguard", "nf_tables", "nf_conntrack", "nf_nat"),
)
_KERNEL_OPTIONS = (
    # Without it, each system call goes through ptrace.
    "seccomp=on",
    *("con=null", "con0=null,fd:2", "noreboot", "uml_dir=/dev/shm", "lab_disks=ubd", "lab_links=vec"),
    # With io_uring, this kernel reports "Bad page map" for the howbelet.
    "sysctl.kernel.io_uring_disabled=2",
    # Once its network driver has found no memory for a packet, it sends nothing any more.
    "sysctl.vm.min_free_kbytes=32768",
)
_CLOCK_SOURCE, _CLOCK_LIBRARY = Path(__file__).with_name("uml_clock.c"), "usr/lib/uml_clock.so"
_SHARING = threading.Lock()


class UmlGuest(Guest):
    """A guest in User Mode Linux. A flush of its disk is a flush of this machine's."""

    @staticmethod
    def provide_kernel() -> Path:
        """Return the kernel's program. Builds it if needed. Raises MachineError."""
        return provide_kernel()

    @classmethod
    def provide_system(cls, suite: str = SUITE) -> Path:
        """The kernel is not in this folder: `provide_kernel` returns it."""
        kernel = cls.provide_kernel()
        recipe = (provide_system(suite).name, str(kernel), *_BUILT_IN, INIT.read_text())
        build = partial(_build, kernel=kernel, suite=suite)
        return cached("uml", (*recipe, _CLOCK_SOURCE.read_text()), build)

    def _command(self, kernel_options: Sequence[str], mac: str) -> list[str]:
        system = self.provide_system(self.suite)
        return [
            str(self.provide_kernel()),
            *(f"mem={self.memory_mib}M", f"initrd={system}/{INITRD}"),
            *(f"ubd0r={system}/{DISK_IMAGE}", f"ubd1={self.disk}/{DISK_IMAGE}"),
            # A tap hands over packets that are larger than the MTU, for which only `gro` makes room.
            *(f"vec0:transport=tap,ifname=tap0,gro=1,mac={mac}", "vec1:transport=tap,ifname=tap1,gro=1"),
            *_KERNEL_OPTIONS,
            *kernel_options,
        ]


class SmbGuest(UmlGuest):
    """A guest in a User Mode Linux that can also mount SMB shares."""

    @staticmethod
    def provide_kernel() -> Path:
        """The shared folder's kernel usually lacks SMB, so this one takes a build of its own."""
        return provide_kernel(smb=True)


def share_cores(machines: Iterable[Machine], together: Collection[str] = ()) -> None:
    """Give each running guest among these one core, and no core two guests while another has none.

    A system call takes half the time if the kernel and its processes share one core. If this machine has
    fewer cores than guests, those that are named in `together` always get one core between them.
    """
    cores = sorted(os.sched_getaffinity(0))
    guests = [each for each in machines if isinstance(each, UmlGuest)]
    if len(guests) <= len(cores):
        together = ()
    # The first core is for `together`. The other guests take the rest in turn, and then that one too.
    turns = itertools.cycle([*cores[1:], cores[0]])
    with _SHARING:
        for guest in guests:
            if (record := guest.record()) is not None:
                _pin(record.pid, cores[0] if guest.name in together else next(turns))


def _pin(pid: int, core: int) -> None:
    """Parents come first, since new processes inherit their core."""
    with suppress(FileNotFoundError, ProcessLookupError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            os.sched_setaffinity(int(thread), {core})
            for child in Path(f"/proc/{pid}/task/{thread}/children").read_text().split():
                _pin(int(child), core)


def _build(folder: Path, kernel: Path, suite: str) -> None:
    root, version = folder / "root", run_here([str(kernel), "--version"]).strip()
    modules = copy_system(root, version, suite)
    (modules / "modules.builtin").write_text("".join(f"kernel/{name}.ko\n" for name in _BUILT_IN))
    for name in ("modules.order", "modules.builtin.modinfo"):
        (modules / name).touch()
    run_here(["chroot", str(root), "depmod", version])
    run_here(["gcc", "-O2", "-shared", "-fPIC", "-o", str(root / _CLOCK_LIBRARY), str(_CLOCK_SOURCE)])
    (root / "etc/ld.so.preload").write_text(f"/{_CLOCK_LIBRARY}\n")
    pack_system(root, folder)
