"""The block devices of one copy: loop devices on its files, the device mapper, DRBD, and the mount.

The device mapper only passes the data through. Its table can be replaced while the volume is in use, which is
how a snapshot of the block device is taken.

Each write to a copy is made durable before it completes (write-through), and ext4 is told to send no flushes.
This avoids two problems that DRBD 8.4 has with a flush request that carries no data. First, if the disk
answers such a request while the device is frozen, the request hangs until a reboot, because it is not in the
list of requests that a thaw completes. Second, DRBD completes it without waiting for the peer's flush.
`initialization` removes most of the cost of write-through.

Methods raise StepError and OSError, and may be repeated.
"""

from __future__ import annotations

import asyncio
import dataclasses
import json
import logging
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from h9s.concurrency.threads import in_thread
from h9s.files.durable import replace_file
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.replication import drbd, files, initialization
from h9s.kubelet.replication.drbd import StepError, run
from h9s.kubelet.replication.files import DATA, MIB, SNAPSHOT, CopyFiles
from h9s.kubelet.replication.observed import STAND_ALONE, Attachment, Device

logger = logging.getLogger(__name__)

#: This folder has a file for each attachment, named as DRBD names the device to its handlers. It is empty
#: after a reboot.
RUN = Path("/run/h9s-replication")
#: This folder has a file for each copy that `initialization` may work on.
LOOPS = RUN / "loops"
_BLOCK = Path("/sys/block")
_SECTOR = 512
#: So many parts at the end of a copy's folder are named by h9s: `h9s-NODE/replicated/copies/VOLUME.ID`.
_OWN_PARTS = 4
#: The time limit for what takes longer with a volume's size, or with what its pods have left to write.
_LONG_SECONDS = 3600.0
#: With sectors of 4 KiB, direct I/O works on every disk.
_NEW_LOOP = ("losetup", "--find", "--show", "--sector-size=4096")
_DIRECT = "--direct-io=on"
#: A new copy is all zeros, so mkfs need not discard or clear anything. `-T default` gives even a small volume
#: the layout that it needs when it has grown.
MKFS = (
    *("mkfs.ext4", "-qF", "-T", "default", "-b", str(files.BLOCK_BYTES), "-m", "0"),
    *("-E", "nodiscard,lazy_itable_init,lazy_journal_init"),
)
MOUNT_OPTIONS = ("errors=remount-ro", "noinit_itable")
_NO_UDEV = ("--noudevsync", "--noudevrules")
#: A snapshot copies pieces of 64 KiB, and lists them only in memory: nobody needs it after a reboot.
_SNAPSHOT_OPTIONS = "N 128"


def attachments() -> list[Attachment]:
    """Return all attachments of this boot. Fields of a later version are left out."""
    known = {each.name for each in dataclasses.fields(Attachment)}
    found = []
    for path in RUN.glob("minor-*"):
        values = {name: value for name, value in json.loads(path.read_bytes()).items() if name in known}
        values.update({name: tuple(value) for name, value in values.items() if isinstance(value, list)})
        found.append(Attachment(**values))
    return found


def save_attachment(attachment: Attachment) -> None:
    """Store an attachment. The file is in memory, so this does not block. It is named after the volume's
    port, which is also the minor number of its DRBD device."""
    RUN.mkdir(exist_ok=True, mode=0o700)
    content = json.dumps(dataclasses.asdict(attachment)).encode()
    replace_file(RUN / f"minor-{attachment.port}", content, sync="nothing")


def remove_attachment(attachment: Attachment) -> None:
    """Remove the file of an attachment that has ended."""
    (RUN / f"minor-{attachment.port}").unlink(missing_ok=True)


class DeviceStack:
    """The block devices of one copy. Until `attach` has succeeded, another program may own the DRBD device
    with this minor number, so only `attach` and `remove_devices` may be called."""

    def __init__(self, store: CopyFiles, volume: str, copy_id: str, minor: int) -> None:
        self.folder = store.folder(volume, copy_id)
        self.mount_point = store.mount_point(volume)
        self.resource = drbd.PREFIX + volume
        self.minor = minor
        self.device = f"/dev/drbd{minor}"
        self.snapshot_point = store.home / "snapshots" / volume
        #: Held while a table changes. The caller holds it to add, start, mount or check a snapshot.
        self.changing = asyncio.Lock()
        #: Why the last snapshot was removed. It is "" from `add_snapshot` until the next removal.
        self.why_no_snapshot = ""
        self._store = store
        #: The name of the latest snapshot's device in the device mapper.
        self._snapshot = ""
        #: Whether a snapshot has started, which makes the copy's mapped device its origin.
        self._is_origin = False

    async def attach(self, resync_rate: int) -> None:
        """Build all devices, in place of what an earlier attempt has left."""
        await self.remove_devices()
        if self.minor in drbd.minors():
            raise StepError(f"another program has the DRBD device {self.device}")
        data = await self.attach_data()
        meta = (await run(*_NEW_LOOP, _DIRECT, self.folder / "meta")).strip()
        table = _table(_size(data), f"linear {data} 0")
        await run("dmsetup", "create", *_NO_UDEV, self.resource, "--table", table)
        mapped = self._mapped()
        # fstrim would punch holes into the preallocated file.
        (_BLOCK / mapped / "queue/discard_max_bytes").write_text("0")
        await run("drbdmeta", self.minor, "v08", meta, "flex-external", "apply-al")
        await run("drbdsetup", "new-resource", self.resource, *drbd.RESOURCE_OPTIONS)
        await run("drbdsetup", "new-minor", self.resource, self.minor, 0)
        options = (*drbd.DISK_OPTIONS, drbd.rate_option(resync_rate))
        await self.setup("attach", f"/dev/{mapped}", meta, "flexible", *options)

    async def attach_data(self, entries: Path = LOOPS) -> str:
        """Attach the data file to a loop device, and return that device. This is the first step of `attach`.
        `entries` is the folder that lists the copies for `initialization`."""
        # Only a copy with write-through gets an entry, which lets `initialization` work on it.
        entry = entries / self.folder.name if await self._write_through() else None
        loop = (await run(*_NEW_LOOP, self.folder / DATA)).strip()
        await in_thread(initialization.enroll, entry, loop)
        return loop

    async def _write_through(self) -> bool:
        """Turn write-through on for the copy's file. Return whether that has worked, and warn if not."""
        try:
            why = await asyncio.to_thread(files.write_through, self.folder, kernel=os.uname().release)
        except OSError as error:
            # A full disk must not keep volumes from starting.
            why = str(error)
        if why:
            logger.warning("%s can hang if it loses its peer during a sync: %s", self.resource, why)
        return not why

    def state(self) -> Device:
        """Return the device's state as DRBD reports it now."""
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
            await run(*MKFS, "-d", skeleton, self.device, seconds=_LONG_SECONDS)

    async def mount(self, options: Sequence[str]) -> None:
        """Mount the file system, unless it needs repair."""
        superblock = await asyncio.to_thread(files.superblock, self.folder)
        if superblock.has_errors or not superblock.size_bytes:
            raise StepError(f"its file system needs repair: run `e2fsck -f {self.device}` on that machine")
        await asyncio.to_thread(self.mount_point.mkdir, parents=True, exist_ok=True)
        flushes = "nobarrier" if await self._write_through() else "barrier"
        wanted = ",".join((*MOUNT_OPTIONS, flushes, *options))
        await run("mount", "-t", "ext4", "-o", wanted, self.device, self.mount_point, seconds=_LONG_SECONDS)

    async def unmount(self) -> None:
        """Unmount the file system everywhere, also where the subPaths of pods are."""
        for target in linux_mounts.mounts_of_device(drbd.MAJOR, self.minor):
            await run("umount", "--no-canonicalize", target, seconds=_LONG_SECONDS)
        # This also takes the mount from other namespaces that have inherited it.
        with suppress(FileNotFoundError):
            await asyncio.to_thread(self.mount_point.rmdir)

    def is_mounted(self) -> bool:
        """Return whether the file system is at its mount point. The kernel answers from memory, even while it
        is frozen."""
        try:
            return self.mount_point.stat().st_dev == os.makedev(drbd.MAJOR, self.minor)
        except OSError:
            return self.mount_point in linux_mounts.mounts_of_device(drbd.MAJOR, self.minor)

    def has_errors(self) -> bool:
        """Return whether the kernel has found errors in the mounted file system."""
        try:
            with open(f"/sys/fs/ext4/drbd{self.minor}/errors_count", "rb", buffering=0) as file:
                return int(file.read(32)) > 0
        except OSError:
            # It was just unmounted.
            return False

    async def follow_files(self) -> None:
        """Give the devices below DRBD the size that the files have now."""
        async with self.changing:
            for device in loops_in(self.folder):
                await run("losetup", "--set-capacity", device)
            if data := self._loop(DATA):
                await self._remap(_size(data))

    async def _remap(self, size_bytes: int) -> None:
        data = self._loop(DATA)
        target = f"snapshot-origin {data}" if self._is_origin else f"linear {data} 0"
        await _replace_table(self.resource, _table(size_bytes, target))
        if not self._is_origin:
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
        raise StepError("DRBD has not accepted the new size: see the kernel's log")

    def copy_bytes(self) -> int:
        """Return the size that DRBD can use of the copy; 0 if its file is missing. The call blocks."""
        try:
            mapped = self._mapped()
            if mapped:
                return _size(mapped)
            return (self.folder / DATA).stat().st_size // MIB * MIB
        except OSError:
            return 0

    async def remove_devices(self) -> None:
        """Undo `attach`, or as much of it as was done."""
        try:
            await self.remove_snapshot("the volume's copy on this node was detached")
        except OSError as error:
            # The snapshot's devices are removed before its files. If the files cannot be deleted because the
            # disk has failed, the copy's own devices still have to be removed.
            logger.warning("the files of a snapshot of %s stay for now: %s", self.resource, error)
        entry = LOOPS / self.folder.name
        if entry.exists():
            await asyncio.to_thread(initialization.withdraw, entry)
        if loops := loops_in(self.folder):
            await run("drbdsetup", "down", self.resource)
            if self._mapped():
                await run("dmsetup", "remove", "--noudevsync", "--retry", self.resource)
            await run("losetup", "--detach", *loops)

    # -- the snapshot

    async def flush(self) -> None:
        """Write all that the file system has only in memory."""
        await run("sync", "--file-system", self.mount_point, seconds=_LONG_SECONDS)

    async def add_snapshot(self, unique: str) -> int:
        """Build the devices of a snapshot, without starting it. Return the size of its store, the file that
        gets the old content of changed blocks. `unique` is a word that no earlier snapshot had in its
        name."""
        path = self.folder / f"{SNAPSHOT}{unique}"
        size_bytes = _size(self._mapped())
        self._snapshot, self.why_no_snapshot = drbd.PREFIX + path.name, ""
        store_bytes = await in_thread(self._store.allocate_snapshot, path, size_bytes)
        await run(*_NEW_LOOP, _DIRECT, path)
        await run("dmsetup", "create", *_NO_UDEV, self._snapshot, "--table", self._snapshot_table())
        return store_bytes

    def _snapshot_table(self) -> str:
        store = self._loop(self._snapshot.removeprefix(drbd.PREFIX))
        return _table(_size(self._mapped()), f"snapshot {self._loop(DATA)} {store} {_SNAPSHOT_OPTIONS}")

    async def start_snapshot(self) -> None:
        """Start the snapshot: from now on, each block goes to the store before it first changes."""
        size_bytes = _size(self._mapped())
        if _size(self._mapped(self._snapshot)) != size_bytes:
            # The volume has grown, so the snapshot needs a larger table. The kernel hands a store from one
            # snapshot table to the next only while the device is suspended. A table without a store in
            # between avoids that handover.
            await _replace_table(self._snapshot, _table(size_bytes, "error"))
            await _replace_table(self._snapshot, self._snapshot_table())
        self._is_origin = True
        await self._remap(size_bytes)

    async def mount_snapshot(self) -> None:
        """Mount the snapshot read-only. This replays the journal, into the store."""
        await asyncio.to_thread(self.snapshot_point.mkdir, parents=True, exist_ok=True)
        device, options = f"/dev/{self._mapped(self._snapshot)}", "ro,nodev,nosuid,noexec,errors=continue"
        await run("mount", "-t", "ext4", "-o", options, device, self.snapshot_point)

    def is_snapshot_mounted(self) -> bool:
        """Return whether the snapshot is mounted, even if it cannot be read any more."""
        return self.snapshot_point in linux_mounts.mounts_below(self.snapshot_point.parent)

    async def is_snapshot_valid(self) -> bool:
        """Return whether the snapshot is still whole. When its store cannot take another block, the kernel
        marks the snapshot as invalid, and the write to the volume succeeds all the same."""
        return re.search(r" snapshot \d+/", await run("dmsetup", "status", self._snapshot)) is not None

    async def remove_snapshot(self, why: str = "it has ended") -> None:
        """Remove all that there is of a snapshot, also of one from an earlier howbelet. This waits for no
        reader: readers get errors, and keep only an empty device, which goes with the last of them."""
        self.why_no_snapshot = why
        async with self.changing:
            for loop, name in loops_in(self.folder).items():
                if name.startswith(SNAPSHOT):
                    await self._remove_snapshot_device(drbd.PREFIX + name)
                    await run("losetup", "--detach", loop)
            # This also takes the mount from other namespaces that have inherited it.
            if await asyncio.to_thread(os.path.exists, self.snapshot_point):
                await asyncio.to_thread(self.snapshot_point.rmdir)
            await asyncio.to_thread(self._store.remove_snapshot, self.folder)

    async def _remove_snapshot_device(self, name: str) -> None:
        # The snapshot fails all reads first, or a reader would take the volume's newer blocks for the
        # snapshot's.
        if mapped := self._mapped(name):
            await _replace_table(name, _table(max(_size(mapped), MIB), "error"))
        # A device that never got a table is not in /sys.
        if mapped or name in (await run("dmsetup", "ls")).split():
            await run("dmsetup", "remove", "--noudevsync", "--deferred", name)
        self._is_origin = False
        if self._mapped():
            await self._remap(_size(self._mapped()))
        if self.is_snapshot_mounted():
            await run("umount", "--lazy", "--no-canonicalize", self.snapshot_point)

    def _loop(self, file: str) -> str:
        """Return the loop device of this file of the copy, or "" if it has none."""
        return next((device for device, name in loops_in(self.folder).items() if name == file), "")

    def _mapped(self, name: str = "") -> str:
        """Return the kernel's name, such as "dm-3", of the mapped device `name`, or "" if there is none. The
        default is the copy's own device."""
        return next((each for each, text in _read("dm-", "dm/name") if text == (name or self.resource)), "")


def loops_in(folder: Path) -> dict[str, str]:
    """Return the names of the folder's files, even deleted ones, by their loop devices."""
    paths = {name: Path(text.removesuffix(" (deleted)")) for name, text in _read("loop", "loop/backing_file")}
    # Only the ends of the paths are compared: once a disk is unmounted lazily, the kernel leaves out where it
    # was mounted.
    end = folder.parts[-_OWN_PARTS:]
    return {f"/dev/{name}": it.name for name, it in paths.items() if it.parent.parts[-_OWN_PARTS:] == end}


def _read(prefix: str, attribute: str) -> list[tuple[str, str]]:
    """Return an attribute of all block devices of one sort that have it."""
    found = []
    for name in os.listdir(_BLOCK):
        if name.startswith(prefix):
            with suppress(OSError), open(f"{_BLOCK}/{name}/{attribute}", "rb", buffering=0) as file:
                found.append((name, os.fsdecode(file.read(4096)).rstrip("\n")))
    return found


def _size(device: str) -> int:
    return int((_BLOCK / Path(device).name / "size").read_bytes()) * _SECTOR


def _table(size_bytes: int, target: str) -> str:
    return f"0 {size_bytes // MIB * MIB // _SECTOR} {target}"


async def _replace_table(name: str, table: str) -> None:
    """Replace the table of a mapped device. The device is suspended only within one call to the kernel."""
    await run("dmsetup", "reload", name, "--table", table)
    await run("dmsetup", "resume", *_NO_UDEV, "--nolockfs", name)
