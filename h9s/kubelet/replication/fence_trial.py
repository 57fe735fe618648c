"""Proves that the kernel can run the fence handler, without which no volume survives the loss of a machine.

A disk in DRBD's state Consistent does not know whether its peer has newer data. DRBD makes such a disk the
primary only if the handler allows it. So the trial tries that with a tiny device in memory, which has no
peer. The question takes the same way as in a failure: the kernel runs DRBD's helper, a script that h9s has
installed; the helper runs the handler; and the handler asks the howbelet through its socket.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import os
import shlex
import shutil
from pathlib import Path

from h9s.api.volumes import replication
from h9s.files.mount_table import file_system_types
from h9s.kubelet.replication import block_devices, drbd, fencing, metadata
from h9s.kubelet.replication.drbd import StepError, run
from h9s.kubelet.replication.files import MIB
from h9s.kubelet.replication.kernel_modules import read_if_present

logger = logging.getLogger(__name__)

_FOLDER = block_devices.RUN / "trial"
_DATA = _FOLDER / "data"
_META = _FOLDER / "meta"
_FILE_BYTES = 2 * MIB
_RESOURCE = drbd.PREFIX + fencing.TRIAL
_LOG = block_devices.RUN / "handler.log"
_ENFORCE = Path("/sys/fs/selinux/enforce")
_UDEV_SECONDS = 2.0


async def problem(helper: Path) -> str:
    """Return why the kernel cannot run the installed helper, with the remedy, or "" if it has run it.

    Raises StepError or OSError if the trial cannot be set up. Call `clean_up` afterwards.
    """
    await clean_up()
    await asyncio.to_thread(_write_files)
    data, meta = [(await run("losetup", "--find", "--show", file)).strip() for file in (_DATA, _META)]
    # The minor numbers of real volumes are in `PORTS`, so the trial takes the first free one above them.
    minor = next(each for each in itertools.count(replication.PORTS.stop) if each not in drbd.minors())
    await run("drbdsetup", "new-resource", _RESOURCE)
    await run("drbdsetup", "new-minor", _RESOURCE, minor, 0)
    await run("drbdsetup", "attach", minor, data, meta, "flexible", *drbd.DISK_OPTIONS)
    try:
        await run("drbdsetup", "primary", minor)
    except StepError as error:
        logger.debug("the trial's device was not promoted: %s", error.message)
        return f"the kernel cannot run DRBD's fence handler, {await asyncio.to_thread(_cause, helper)}"
    return ""


async def clean_up() -> None:
    """Remove the devices and files of a trial, also of an interrupted one. Raises StepError, OSError."""
    if not _FOLDER.exists():
        return
    try:
        await run("drbdsetup", "down", _RESOURCE)
    except StepError:
        # udev opens a new device for a moment.
        await asyncio.sleep(_UDEV_SECONDS)
        await run("drbdsetup", "down", _RESOURCE)
    if loops := block_devices.loops_in(_FOLDER):
        await run("losetup", "--detach", *loops)
    shutil.rmtree(_FOLDER)


def _write_files() -> None:
    _FOLDER.mkdir()
    _LOG.unlink(missing_ok=True)
    for file, start in ((_DATA, b""), (_META, metadata.consistent(_FILE_BYTES))):
        file.write_bytes(start)
        os.truncate(file, _FILE_BYTES)


def _cause(helper: Path) -> str:
    """Return the likely reason why the kernel cannot run the helper, and the remedy, as the end of a
    sentence."""
    if os.statvfs(helper).f_flag & os.ST_NOEXEC:
        point = shlex.quote(max(filter(helper.is_relative_to, file_system_types()), key=len))
        return (
            f"because its file system is mounted with noexec: run `mount -o remount,bind,exec {point}`, and "
            "remove noexec from /etc/fstab"
        )
    if read_if_present(_ENFORCE).strip() == "1":
        return "probably because of SELinux: run `semanage permissive -a kernel_t && systemctl restart h9s`"
    if said := read_if_present(_LOG).strip():
        return f"which fails with {said.splitlines()[-1][:200]!r}: run `systemctl restart h9s`"
    return f"{helper}: `journalctl --dmesg --grep 'helper|denied'` shows what the kernel says"
