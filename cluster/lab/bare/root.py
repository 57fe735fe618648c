"""What bare hosts have on top of their system, and what a host has changed."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator
from pathlib import Path

from cluster.lab.machines import run_here
from cluster.lab.topology import Host, Topology

#: If a host's folder has this file, that is its disk.
DISK_IMAGE = "disk.img"
#: These would change the kernel of this machine, have nothing to do, or only keep a guest from starting.
_MASKED = (
    "apparmor.service",
    "dev-hugepages.mount",
    "dev-mqueue.mount",
    "e2scrub_reap.service",
    "getty.target",
    "ldconfig.service",
    "proc-sys-fs-binfmt_misc.automount",
    "sys-fs-fuse-connections.mount",
    "sys-kernel-config.mount",
    "sys-kernel-debug.mount",
    "sys-kernel-tracing.mount",
    "systemd-binfmt.service",
    "systemd-firstboot.service",
    "systemd-hwdb-update.service",
    "systemd-journal-catalog-update.service",
    "systemd-journald-audit.socket",
    "systemd-logind.service",
    "systemd-modules-load.service",
    "systemd-pstore.service",
    "systemd-sysctl.service",
    "systemd-udev-trigger.service",
    "systemd-udevd-control.socket",
    "systemd-udevd-kernel.socket",
    "systemd-udevd.service",
    "timers.target",
)
#: Hosts reach no package index.
_PIP_CONFIGURATION = """\
[global]
no-index = true
find-links = /mnt/wheels
disable-pip-version-check = true
"""
#: What changes by itself on a host that runs.
_NOISE = (
    "root/.cache",
    "root/.docker",
    "tmp",
    "var/cache",
    "var/lib/containerd",
    "var/lib/docker",
    "var/lib/systemd",
    "var/log/journal",
    "var/tmp",
)


def create_base(base: Path, topology: Topology) -> None:
    """Create the layer between the system and the hosts' own files."""
    for folder in ("mnt/wheels", "var/lib/containerd", "var/lib/docker", "etc/systemd/resolved.conf.d"):
        (base / folder).mkdir(parents=True, exist_ok=True)
    etc = base / "etc"
    (etc / "pip.conf").write_text(_PIP_CONFIGURATION)
    (etc / "resolv.conf").symlink_to("../run/systemd/resolve/stub-resolv.conf")
    resolver = f"[Resolve]\nDNS={topology.router(far=False)}\nFallbackDNS=\nLLMNR=no\nMulticastDNS=no\n"
    (etc / "systemd/resolved.conf.d/lab.conf").write_text(resolver)
    units = etc / "systemd/system"
    units.mkdir()
    (units / "default.target").symlink_to("/lib/systemd/system/multi-user.target")
    for unit in _MASKED:
        (units / unit).symlink_to("/dev/null")


def create_disk(disk: Path, host: Host, topology: Topology, *, base: Path) -> None:
    """Create the folder with the files of a host. A guest cannot see `base`, and gets a copy."""
    scratch = disk.with_name(f"{host.name}.new")
    for folder in ("upper/etc", "work", "root", "containerd"):
        (scratch / folder).mkdir(parents=True, exist_ok=True)
    if host.guest:
        run_here(["cp", "--archive", f"{base}/.", str(scratch / "upper")])
    etc = scratch / "upper/etc"
    (etc / "hostname").write_text(f"{host.name}\n")
    (etc / "machine-id").write_text(f"{secrets.token_hex(16)}\n")
    # Debian's installer gives a machine's own name this address.
    lines = ["127.0.0.1 localhost", f"127.0.1.1 {host.name}"]
    lines += [f"{other.address} {other.name}" for other in topology.hosts.values() if other != host]
    (etc / "hosts").write_text("\n".join(lines) + "\n")
    scratch.rename(disk)


def pack_disk(disk: Path, size_mib: int) -> None:
    """Copy the folder of a host into a file system of this size, which is its disk from then on."""
    (disk / "docker").mkdir(exist_ok=True)
    scratch = disk.with_suffix(".new.img")
    run_here(["mkfs.ext4", "-q", "-F", "-T", "default", "-d", str(disk), str(scratch), f"{size_mib}M"])
    scratch.rename(disk / DISK_IMAGE)


def new_files(upper: Path) -> list[str]:
    """Return what a host has created, changed or deleted, as absolute paths. New directories that are empty
    count too."""
    return sorted(_new_in(upper, upper, is_new=False))


def _new_in(folder: Path, upper: Path, *, is_new: bool) -> Iterator[str]:
    for entry in folder.iterdir():
        inside = entry.relative_to(upper)
        if str(inside) in _NOISE:
            continue
        if entry.is_symlink() or not entry.is_dir():
            yield f"/{inside}"
            continue
        # The kernel marks the topmost new directory; others are copies of the system's.
        new = is_new or "trusted.overlay.opaque" in os.listxattr(entry)
        if new and not any(entry.iterdir()):
            yield f"/{inside}"
        yield from _new_in(entry, upper, is_new=new)
