"""Finds out whether this machine can keep copies of replicated volumes."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from h9s.errors import H9sError
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.replication import drbd, kernel_modules
from h9s.programs.runner import run_to_end

#: Programs, and their packages in Debian and Ubuntu.
_PACKAGES = {
    **dict.fromkeys(("drbdsetup", "drbdmeta"), "drbd-utils"),
    **dict.fromkeys(("mkfs.ext4", "resize2fs"), "e2fsprogs"),
    "dmsetup": "dmsetup",
    "losetup": "mount",
    "modprobe": "kmod",
    "nft": "nftables",
}
#: DRBD 9 can report the version 8.4.11 in /proc/drbd. It then adds this, and its real version.
_MARK_OF_DRBD_9 = "(compat 8.4)"


def problem() -> str:
    """Load the kernel's modules. Return why the machine cannot keep copies, with the remedy, or "" if it can.
    The call blocks."""
    if not linux_mounts.may_mount():
        return "h9s is not running as root"
    release = os.uname().release
    # This comes before the packages, because installing them would not help there.
    if kernel_modules.distribution_without_drbd() and (cause := kernel_modules.drbd_problem(release)):
        return cause
    if missing := sorted({package for name, package in _PACKAGES.items() if not shutil.which(name)}):
        noun = "packages" if len(missing) > 1 else "package"
        return f"it needs the {noun} {' and '.join(missing)}"
    if not _is_in_initial_namespaces():
        return "h9s runs in a container, where the kernel's module drbd cannot be used"
    why = load_module("drbd")
    if why or not has_drbd():
        return kernel_modules.drbd_problem(release) or why or _problem_of_loaded_drbd()
    return load_module("loop") or load_module("dm_mod")


def has_drbd() -> bool:
    """Return whether the kernel has loaded the version of DRBD that h9s needs."""
    status = drbd.status_text()
    return status.startswith(f"version: {kernel_modules.DRBD_VERSION}.") and _MARK_OF_DRBD_9 not in status


def _problem_of_loaded_drbd() -> str:
    """Return why the loaded DRBD cannot be used, although the kernel's files show no problem."""
    if _MARK_OF_DRBD_9 in drbd.status_text():
        return f"the kernel has loaded {kernel_modules.UNTESTED}: boot a kernel with the real DRBD 8.4"
    return "the DRBD that is loaded is not the installed one: run `modprobe --remove drbd`, or reboot"


def load_module(module: str) -> str:
    """Load a module of the kernel. Return why that fails, with the remedy, or "" if it is loaded now. The
    call blocks."""
    try:
        if not Path("/sys/module", module).exists():
            run_to_end(["modprobe", module])
    except (H9sError, OSError):
        command = kernel_modules.install_command(os.uname().release)
        return f"`modprobe {module}` fails: unless a file in /etc/modprobe.d forbids it, run `{command}`"
    return ""


def _is_in_initial_namespaces() -> bool:
    """Return whether this process is in the machine's first namespaces, where DRBD opens its sockets and runs
    its handlers."""
    try:
        # Only in the first PID namespace is process 2 the kernel's thread kthreadd.
        return Path("/proc/2/comm").read_bytes() == b"kthreadd\n" and all(
            os.readlink(f"/proc/1/ns/{name}") == os.readlink(f"/proc/self/ns/{name}")
            for name in ("mnt", "net")
        )
    except OSError:
        return False
