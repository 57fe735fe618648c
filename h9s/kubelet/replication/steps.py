"""Carries out the steps for one volume, and keeps what is known about its copy.

The *note* is what a copy keeps on disk beside its data, including the volume's record. While a *leave file*
exists, DRBD may go on without the peer and need not ask the fence handler.
"""

from __future__ import annotations

import asyncio
import random
import socket
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace
from pathlib import Path
from typing import Any

from h9s._pb.replication_pb2 import CopyNote, ReplicatedVolume
from h9s.api.volumes.replication import CURRENT, copy_on, peer_of
from h9s.kubelet.kernel.pool_disks import NO_POOLS, PoolDisks
from h9s.kubelet.replication import decide, drbd, fencing, files, metadata, upkeep
from h9s.kubelet.replication.block_devices import DeviceStack, remove_attachment, save_attachment
from h9s.kubelet.replication.drbd import StepError, run
from h9s.kubelet.replication.files import CopyFiles
from h9s.kubelet.replication.observed import Attachment, Files, Observed, Step, endpoints_of

#: The prefix of a volume's users that are jobs of the howbelet. All other users are the uids of pods.
JOB = "job-"
#: These steps would take files that are out of reach for deleted ones.
_NEED_DISK = (Step.CREATE, Step.SAVE_NOTE, Step.GROW_FILE, Step.REMOVE, Step.ATTACH)
#: The steps that are one command of drbdsetup.
_COMMANDS = {
    Step.PAUSE_RESYNC: ("pause-sync",),
    Step.RESUME_RESYNC: ("resume-sync",),
    Step.PROMOTE: ("primary",),
    Step.FORCE_PROMOTE: ("primary", "--force"),
    Step.DEMOTE: ("secondary",),
    Step.THAW: ("resume-io",),
}


class LocalCopy:
    """A volume's place on this node. It may have no copy yet, or none any more."""

    def __init__(
        self,
        volume: str,
        store: CopyFiles,
        *,
        rng: random.Random,
        kill: Callable[[Collection[str]], Awaitable[None]],
        disks: PoolDisks = NO_POOLS,
    ) -> None:
        """`store` is that of the volume's pool. `kill` kills the pods with the given uids, as
        `VolumeUsers.kill` does."""
        self._disks = disks
        self.pool = store.pool
        #: See `Observed.lacks_disk`.
        self.lacks_disk = bool(store.pool)
        self._volume, self._store, self._rng, self._kill = volume, store, rng, kill
        self._note = CopyNote()
        self._write_error = ""
        #: This is a placeholder until `take_up` knows the copy's id and port.
        self.stack = DeviceStack(store, volume, "", 0)
        self.files: Files | None = None
        self.attachment: Attachment | None = None
        self.damage = ""
        self.is_mounted = self.needs_repair = False
        #: The result of the last FORMAT or GROW_VOLUME.
        self.file_system_bytes = 0

    @property
    def users(self) -> tuple[str, ...]:
        """The pods and jobs that were given the mount of the present attachment."""
        return self.attachment.users if self.attachment is not None else ()

    def take_up(self, note: CopyNote | None, attachment: Attachment | None = None) -> None:
        """Set this object's state from the note and the attachment of an existing copy. The call blocks."""
        if attachment is not None:
            self.stack = DeviceStack(self._store, self._volume, attachment.copy_id, attachment.port)
            self.attachment, self.is_mounted = attachment, self.stack.is_mounted()
            # The last howbelet may have ended during a promotion.
            fencing.leave_file(self.stack.resource).unlink(missing_ok=True)
        if note is not None and (attachment is None or attachment.copy_id == note.copy_id):
            self.stack = DeviceStack(self._store, self._volume, note.copy_id, note.record.spec.port)
            self._note, self._write_error, self.damage = note, "", files.damage(self.stack.folder)
            self.files = Files(note.copy_id, files.public_key(note), note.record, self.stack.copy_bytes())
            self.lacks_disk = False

    def _require_disk(self) -> None:
        """Raise StepError unless the disk of the copy's pool is there. The call blocks."""
        if why := self._disks.problem(self.pool):
            self.lacks_disk = True
            raise StepError(why)

    def _find_disk(self) -> None:
        """Take up the copy that the pool has, if any. This is `Step.FIND_DISK`, and blocks."""
        self._require_disk()
        notes = [it for it in self._store.notes().values() if it and it.record.metadata.name == self._volume]
        self.files, self.damage = None, ""
        self.take_up(max(notes, key=lambda each: each.record.status.epoch, default=None), self.attachment)
        self.lacks_disk = False

    def examine(self) -> tuple[str, bool]:
        """Return what `damage` and `needs_repair` should be. The call blocks."""
        if self.pool in self._disks.hanging:
            # The disk may only stall, which must not cost its copies a full resync.
            return self.damage, self.needs_repair
        damage = ""
        if why := self._disks.problem(self.pool):
            # For a copy in use, this is like any other failure of its disk.
            self.lacks_disk = True
            damage = why if self.attachment is not None else ""
        elif self.files is not None:
            damage = files.damage(self.stack.folder) or self._write_error
        return damage, self.is_mounted and self.stack.has_errors()

    def update(self, **changes: Any) -> None:
        """Change fields of the attachment. Raises OSError."""
        assert self.attachment is not None
        if (changed := replace(self.attachment, **changes)) != self.attachment:
            save_attachment(changed)
            self.attachment = changed

    async def carry_out(self, step: Step, seen: Observed) -> None:
        """Carry out one step on the copy. Raises H9sError and OSError."""
        record = seen.record or ReplicatedVolume()
        stack = self.stack
        if self.pool and step in _NEED_DISK:
            await asyncio.to_thread(self._require_disk)
        match step:
            case Step.FIND_DISK:
                await asyncio.to_thread(self._find_disk)
            case Step.CREATE:
                try:
                    await self._create(record, seen.node)
                except (StepError, OSError):
                    await asyncio.to_thread(self._store.free_scratch, self._volume)
                    raise
            case Step.SAVE_NOTE:
                await self._save_note(record)
            case Step.GROW_FILE:
                await asyncio.to_thread(self._store.allocate, stack.folder, record.spec.size_bytes)
                await stack.follow_files()
                await self._measure()
            case Step.REMOVE:
                await stack.remove_devices()
                if (kept := decide.worth_setting_aside(seen, record)) is not None:
                    await asyncio.to_thread(self._store.set_aside, stack.folder, is_outlived=kept.outlived)
                else:
                    await asyncio.to_thread(self._store.remove, stack.folder)
                self.files, self.damage = None, ""
            case Step.ATTACH:
                await self._attach(seen.copy_id, record.spec.resync_bytes_per_second)
            case Step.DETACH:
                await self.detach()
            case Step.CONNECT:
                await self._connect(record, seen.node)
            case Step.DISCONNECT:
                await stack.disconnect(self._attached.addresses)
            case Step.PROMOTE | Step.FORCE_PROMOTE if decide.is_alone(seen, record):
                leave = fencing.leave_file(stack.resource)
                leave.touch()
                try:
                    await stack.setup(*_COMMANDS[step])
                finally:
                    leave.unlink()
            case Step.DEPOSE:
                await self.depose()
            case Step.LIMIT_RATE:
                rate = upkeep.resync_rate(seen, record)
                await stack.setup(
                    "disk-options", drbd.rate_option(rate or record.spec.resync_bytes_per_second)
                )
                self.update(resync_rate=rate)
            case Step.COMPARE:
                await stack.setup("verify", "--start=0")
                self.update(compared=(record.status.epoch, record.status.comparison.time.seconds))
            case Step.STOP_COMPARISON:
                # The comparison is forgotten first, or its end would pass for a result.
                self.update(compared=())
                await stack.setup("verify", "--stop=8")
            case Step.FORMAT:
                await stack.format(await asyncio.to_thread(self._store.skeleton))
                self.file_system_bytes = (await asyncio.to_thread(files.superblock, stack.folder)).size_bytes
            case Step.MOUNT | Step.UNMOUNT:
                try:
                    if step is Step.MOUNT:
                        await stack.mount(record.spec.mount_options)
                    else:
                        await stack.unmount()
                finally:
                    self.is_mounted, self.needs_repair = stack.is_mounted(), False
            case Step.GROW_VOLUME:
                await stack.grow(record.spec.size_bytes, is_alone=not seen.device.is_connected)
                self.file_system_bytes = record.spec.size_bytes
            case _:
                await stack.setup(*_COMMANDS[step])

    async def depose(self) -> None:
        """Kill the copy's pods, and make all of its I/O fail. This is `Step.DEPOSE`."""
        self.update(is_deposed=True)
        await self._kill([each for each in self.users if not each.startswith(JOB)])
        await self.stack.disconnect(self._attached.addresses)
        await self.stack.setup("detach", "--force")
        await self.stack.setup("resume-io")

    async def detach(self) -> None:
        """Unmount, disconnect and detach the copy. This is `Step.DETACH`, and fails while anything uses the
        volume."""
        await self.stack.unmount()
        self.is_mounted = self.needs_repair = False
        if self.stack.state().is_primary:
            await self.stack.setup("secondary")
        await self.stack.disconnect(self._attached.addresses)
        # The attachment goes first, or a crash would leave what looks like a failed disk.
        remove_attachment(self._attached)
        self.attachment = None
        await self.stack.remove_devices()

    @property
    def _attached(self) -> Attachment:
        assert self.attachment is not None
        return self.attachment

    async def _create(self, record: ReplicatedVolume, node: str) -> None:
        own = copy_on(record, node)
        assert own is not None
        scratch, note = await asyncio.to_thread(self._store.begin, record, own.id)
        await asyncio.to_thread(self._write_metadata, scratch / "meta", record, node)
        await asyncio.to_thread(self._store.finish, scratch, self._store.folder(self._volume, own.id))
        await asyncio.to_thread(self.take_up, note)

    def _write_metadata(self, path: Path, record: ReplicatedVolume, node: str) -> None:
        meta_bytes = path.stat().st_size
        start = metadata.plain(meta_bytes)
        if decide.begins_from_zeros(record, node):
            start = metadata.from_zeros(
                meta_bytes,
                size_bytes=record.spec.size_bytes,
                generation=self._rng.getrandbits(60),
                is_first=node == record.status.primary,
            )
        with path.open("r+b") as file:
            file.write(start)

    async def _save_note(self, record: ReplicatedVolume) -> None:
        assert self.files is not None
        try:
            await asyncio.to_thread(files.write_note, self.stack.folder, self._note, record)
            self._write_error = ""
        except FileNotFoundError:
            # Going on without the note is safe: its file is gone, so no later howbelet can act on an older
            # one. It also lets a volume's last copy still be resynced to a peer.
            self.damage = await asyncio.to_thread(files.damage, self.stack.folder)
        except OSError as error:
            self.damage = self._write_error = f"its note cannot be written: {error.strerror}"
            raise
        self.files = self.files._replace(note=record)

    async def _measure(self) -> None:
        assert self.files is not None
        self.files = self.files._replace(size_bytes=await asyncio.to_thread(self.stack.copy_bytes))

    async def _attach(self, copy_id: str, rate: int) -> None:
        await self.stack.attach(rate)
        await self._measure()
        name = f"{self._rng.getrandbits(64):016x}"
        attachment = Attachment(name, self._volume, copy_id, self.stack.minor, pool=self.pool)
        save_attachment(attachment)
        self.attachment = attachment

    async def _connect(self, record: ReplicatedVolume, node: str) -> None:
        own = copy_on(record, node)
        peer = peer_of(record, node)
        port = record.spec.port
        assert own is not None
        assert peer is not None
        try:
            secret = files.shared_secret(self._note, peer.public_key)
            # Try the address here, because DRBD would report a failure only in the kernel's log.
            with socket.socket() as trial:
                trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                trial.bind((own.address, port))
        except ValueError:
            raise StepError("its key is damaged") from None
        except OSError as error:
            raise StepError(f"{own.address}:{port}: {error.strerror}") from None
        addresses = tuple(f"ipv4:{each.address}:{port}" for each in (own, peer))
        self.update(endpoints=endpoints_of(record), addresses=addresses)
        # A leave file, whoever has left it, must not be there once the peer can become current.
        fencing.leave_file(self.stack.resource).unlink(missing_ok=True)
        options = list(drbd.NET_OPTIONS)
        if own.state != CURRENT:
            options.append("--discard-my-data")
        await run(
            "drbdsetup", "connect", self.stack.resource, *addresses, *options, f"--shared-secret={secret}"
        )
