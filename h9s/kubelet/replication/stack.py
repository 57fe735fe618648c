"""The block devices of one copy: loop devices on its files, the device mapper, DRBD, and the mount.

The device mapper only passes the data through. Its table can be replaced while the volume is in use, which is
how a snapshot of the block device is taken. Methods raise StepError and OSError, and may be repeated.
"""

from __future__ import annotations

import asyncio
import dataclasses
import json
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from h9s.files.durable import replace_file
from h9s.kubelet.replication import drbd, files
from h9s.kubelet.replication.drbd import StepError, run
from h9s.kubelet.replication.files import DATA, MIB, CopyFiles
from h9s.kubelet.replication.observed import STAND_ALONE, Attachment, Device
from h9s.kubelet.volumes import linux_mounts

#: Has a file for each attachment, named as DRBD names the device to its handlers. Each boot empties it.
RUN = Path("/run/h9s-replication")
_BLOCK = Path("/sys/block")
_SECTOR = 512
#: For what takes longer with a volume's size, or with what its pods have left to write.
_LONG_SECONDS = 3600.0


def attachments() -> list[Attachment]:
    """All of this boot. Fields of a later version are left out."""
    known = {each.name for each in dataclasses.fields(Attachment)}
    found = []
    for path in RUN.glob("minor-*"):
        values = {name: value for name, value in json.loads(path.read_bytes()).items() if name in known}
        values.update({name: tuple(value) for name, value in values.items() if isinstance(value, list)})
        found.append(Attachment(**values))
    return found


def save_attachment(attachment: Attachment) -> None:
    """It is written to memory, so this does not block."""
    RUN.mkdir(exist_ok=True, mode=0o700)
    content = json.dumps(dataclasses.asdict(attachment)).encode()
    replace_file(RUN / f"minor-{attachment.port}", content, sync="nothing")


def remove_attachment(attachment: Attachment) -> None:
    """It has ended."""
    (RUN / f"minor-{attachment.port}").unlink(missing_ok=True)


class DeviceStack:
    """Only `attach` and `remove_devices` may be called while the minor number is not ours."""

    def __init__(self, store: CopyFiles, volume: str, copy_id: str, minor: int) -> None:
        self.folder = store.folder(volume, copy_id)
        self.mount_point = store.mount_point(volume)
        self.resource = drbd.PREFIX + volume
        self.minor = minor
        self.device = f"/dev/drbd{minor}"

    async def attach(self, resync_rate: int) -> None:
        """Build all devices, in place of what an earlier attempt has left."""
        await self.remove_devices()
        if self.minor in drbd.minors():
            raise StepError(f"another program has the DRBD device {self.device}")
        # With sectors of 4 KiB, direct I/O works on every disk.
        setup = ("losetup", "--find", "--show", "--direct-io=on", "--sector-size=4096")
        data, meta = [(await run(*setup, self.folder / name)).strip() for name in (DATA, "meta")]
        await run(
            "dmsetup", "create", "--noudevsync", "--noudevrules", self.resource, "--table", _table(data)
        )
        mapped = self._mapped()
        # fstrim would punch holes into the preallocated file.
        (_BLOCK / mapped / "queue/discard_max_bytes").write_text("0")
        await run("drbdmeta", self.minor, "v08", meta, "flex-external", "apply-al")
        await run("drbdsetup", "new-resource", self.resource, *drbd.RESOURCE_OPTIONS)
        await run("drbdsetup", "new-minor", self.resource, self.minor, 0)
        options = (*drbd.DISK_OPTIONS, drbd.rate_option(resync_rate))
        await self.setup("attach", f"/dev/{mapped}", meta, "flexible", *options)

    def state(self) -> Device:
        """What DRBD says now."""
        return drbd.devices().get(self.minor, Device())

    async def setup(self, command: str, *arguments: object) -> None:
        """Run a command of drbdsetup for the device."""
        await run("drbdsetup", command, self.minor, *arguments)

    async def disconnect(self, addresses: Sequence[str]) -> None:
        """Drop the connection without a word to the peer."""
        if self.state().connection != STAND_ALONE:
            await run("drbdsetup", "disconnect", *addresses, "--force")

    async def format(self, skeleton: Path) -> None:
        """Make the file system, unless there is one."""
        if not (await asyncio.to_thread(files.superblock, self.folder)).size_bytes:
            # The file is all zeros. The type gives a small volume the layout that it needs when it has grown.
            lazy = "nodiscard,lazy_itable_init,lazy_journal_init"
            options = ("-T", "default", "-b", files.BLOCK_BYTES, "-m", 0, "-E", lazy)
            await run("mkfs.ext4", "-qF", *options, "-d", skeleton, self.device, seconds=_LONG_SECONDS)

    async def mount(self, options: Sequence[str]) -> None:
        """Mount the file system, unless it needs repair."""
        found = await asyncio.to_thread(files.superblock, self.folder)
        if found.has_errors or not found.size_bytes:
            raise StepError(f"its file system needs repair: run `e2fsck -f {self.device}` on that machine")
        await asyncio.to_thread(self.mount_point.mkdir, parents=True, exist_ok=True)
        wanted = ",".join(("errors=remount-ro", "noinit_itable", *options))
        await run("mount", "-t", "ext4", "-o", wanted, self.device, self.mount_point, seconds=_LONG_SECONDS)

    async def unmount(self) -> None:
        """Also where the subPaths of pods are."""
        for target in linux_mounts.mounts_of_device(drbd.MAJOR, self.minor):
            await run("umount", "--no-canonicalize", target, seconds=_LONG_SECONDS)
        # This also takes the mount from other namespaces that have inherited it.
        with suppress(FileNotFoundError):
            await asyncio.to_thread(self.mount_point.rmdir)

    def is_mounted(self) -> bool:
        """Whether it is at its mount point. The kernel answers from memory, even while it is frozen."""
        try:
            return self.mount_point.stat().st_dev == os.makedev(drbd.MAJOR, self.minor)
        except OSError:
            return self.mount_point in linux_mounts.mounts_of_device(drbd.MAJOR, self.minor)

    def has_errors(self) -> bool:
        """Whether the kernel has found errors in the mounted file system."""
        try:
            with open(f"/sys/fs/ext4/drbd{self.minor}/errors_count", "rb", buffering=0) as file:
                return int(file.read(32)) > 0
        except OSError:
            # It was just unmounted.
            return False

    async def follow_files(self) -> None:
        """Give the devices below DRBD the size that the files have now."""
        loops = self._loops()
        for device in loops:
            await run("losetup", "--set-capacity", device)
        for device in (each for each, name in loops.items() if name == DATA):
            await run("dmsetup", "reload", self.resource, "--table", _table(device))
            await run("dmsetup", "resume", "--noudevsync", "--noudevrules", "--nolockfs", self.resource)
            (_BLOCK / self._mapped() / "queue/discard_max_bytes").write_text("0")

    async def grow(self, size_bytes: int, *, is_alone: bool) -> None:
        """Enlarge DRBD's device and the mounted file system. The new part is all zeros on both copies."""
        # DRBD takes --assume-clean only while it is connected.
        await self.setup("resize", "--assume-peer-has-space" if is_alone else "--assume-clean")
        # The peer answers after drbdsetup has ended.
        for _ in range(100):
            if _size(self.device) >= size_bytes:
                await run("resize2fs", self.device, seconds=_LONG_SECONDS)
                return
            await asyncio.sleep(0.05)
        raise StepError("DRBD has not taken the new size: see the kernel's log")

    def copy_bytes(self) -> int:
        """The size that DRBD can use of the copy; 0 if its file is missing. Blocks."""
        try:
            return (
                _size(mapped)
                if (mapped := self._mapped())
                else (self.folder / DATA).stat().st_size // MIB * MIB
            )
        except OSError:
            return 0

    async def remove_devices(self) -> None:
        """Undo `attach`, or as much of it as was done."""
        if loops := self._loops():
            await run("drbdsetup", "down", self.resource)
            if self._mapped():
                await run("dmsetup", "remove", "--noudevsync", "--retry", self.resource)
            await run("losetup", "--detach", *loops)

    def _loops(self) -> dict[str, str]:
        """The names of the copy's files, even deleted ones, by their loop devices."""
        paths = {
            name: Path(text.removesuffix(" (deleted)")) for name, text in _read("loop", "loop/backing_file")
        }
        return {f"/dev/{name}": path.name for name, path in paths.items() if path.parent == self.folder}

    def _mapped(self) -> str:
        return next((name for name, text in _read("dm-", "dm/name") if text == self.resource), "")


def _read(prefix: str, attribute: str) -> list[tuple[str, str]]:
    """An attribute of all block devices of one sort that have it."""
    found = []
    for name in os.listdir(_BLOCK):
        if name.startswith(prefix):
            with suppress(OSError), open(f"{_BLOCK}/{name}/{attribute}", "rb", buffering=0) as file:
                found.append((name, os.fsdecode(file.read(4096)).rstrip("\n")))
    return found


def _size(device: str) -> int:
    return int((_BLOCK / Path(device).name / "size").read_bytes()) * _SECTOR


def _table(loop: str) -> str:
    return f"0 {_size(loop) // MIB * MIB // _SECTOR} linear {loop} 0"
