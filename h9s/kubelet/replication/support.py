"""Finds out whether this machine can keep copies of replicated volumes."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from h9s.errors import H9sError
from h9s.kubelet.replication import drbd
from h9s.kubelet.volumes import linux_mounts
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
_MODULES = ("drbd", "loop", "dm_mod")


def problem() -> str:
    """Why it cannot, with the remedy; "" if it can. Loads the kernel's modules. Blocks."""
    if not linux_mounts.may_mount():
        return "h9s does not run as root"
    if missing := sorted({package for name, package in _PACKAGES.items() if not shutil.which(name)}):
        return f"it needs the package{'s' * (len(missing) > 1)} {' and '.join(missing)}"
    if not _is_beside_the_kernel():
        return "h9s runs in a container, where the kernel's module drbd cannot be used"
    for module in _MODULES:
        if why := load_module(module):
            return why
    if not drbd.status_text().startswith("version: 8.4."):
        return "its module drbd is not version 8.4, which comes with Linux"
    return ""


def load_module(module: str) -> str:
    """Why the kernel cannot have it, with the remedy; "" if it has it now. Blocks."""
    try:
        if not Path("/sys/module", module).exists():
            run_to_end(["modprobe", module])
    except (H9sError, OSError):
        extra = f"linux-modules-extra-{os.uname().release}"
        return f"`modprobe {module}` fails: Debian's kernels have that module, Ubuntu's need {extra}"
    return ""


def _is_beside_the_kernel() -> bool:
    """DRBD opens its sockets and runs its handlers in the machine's first namespaces."""
    try:
        return Path("/proc/2/comm").read_bytes() == b"kthreadd\n" and all(
            os.readlink(f"/proc/1/ns/{name}") == os.readlink(f"/proc/self/ns/{name}")
            for name in ("mnt", "net")
        )
    except OSError:
        return False
