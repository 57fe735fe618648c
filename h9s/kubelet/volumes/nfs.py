"""Mounts the NFS and SMB volumes of this node's pods.

  <folder>/<pod uid>/<volume>          the export
  <folder>/<pod uid>/<container>.<n>   the bind mount of a subPath

Whatever touches these paths may wait for a server forever. So the howbelet never does: it reads the table of
mounts, and leaves the rest to child processes, for which a pod's worker waits only briefly. Nothing here is
removed recursively.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import os
import re
import shutil
import sys
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import NamedTuple

from h9s.concurrency.tasks import abandon
from h9s.kubelet.containers.run_options import VolumeError
from h9s.kubelet.kernel import linux_mounts
from h9s.programs.runner import run_program

logger = logging.getLogger(__name__)

_HELPER = (sys.executable, "-P", "-m", "h9s.kubelet.volumes.nfs_helper")
#: What mount.nfs and mount say if the kernel does not know the file system.
_NO_FILE_SYSTEM = re.compile(r"No such device|unknown filesystem type")
#: How long the result of a slow attempt is kept for its container. After that, the server is checked again.
_FRESH_SECONDS = 10.0


@dataclass(frozen=True)
class Export:
    """An NFS export or SMB share to mount. `source` is `server:/path` for NFS, and `//server/share` for
    SMB."""

    source: str
    read_only: bool = False
    options: tuple[str, ...] = ()
    #: Only for SMB: the mount options with the user and the password.
    smb_login: bytes = field(default=b"", repr=False)


class Use(NamedTuple):
    """One of a container's volume mounts; `number` is its position among them."""

    number: int
    volume: str
    sub_path: str


class Source(NamedTuple):
    """What the runtime mounts for a `Use`."""

    path: Path
    is_directory: bool


def mount_command(export: Export, target: Path) -> list[str]:
    """Return the command line that mounts an export."""
    given = [option.strip() for text in export.options for option in text.split(",")]
    # With bg, mount reports success without having mounted anything.
    options = [option for option in given if option not in ("", "bg")]
    if not any(option.startswith("retry=") for option in options):
        # The howbelet retries itself. mount.nfs would keep the cause to itself for two minutes.
        options.append("retry=0")
    if export.read_only:
        options.append("ro")
    return ["mount", "-t", "nfs", "-o", ",".join(options), export.source, str(target)]


def explain(errors: str, *, has_program: bool) -> str:
    """Return why `mount` has failed, from its messages. `has_program` says whether mount.nfs is installed."""
    said = " ".join(errors.split())
    causes = []
    if _NO_FILE_SYSTEM.search(said):
        causes.append("the kernel of this node has no NFS client (module nfs)")
    if not has_program:
        causes.append("mount.nfs is missing on this node: install nfs-common or nfs-utils")
    return f"{', and '.join(causes)} ({said})" if causes else said


def _protocols(exports: Iterable[Export]) -> str:
    return " or ".join(sorted({"SMB" if export.smb_login else "NFS" for export in exports}))


class NfsMounts:
    """The NFS and SMB mounts of all pods of one node."""

    def __init__(
        self,
        folder: Path,
        *,
        on_change: Callable[[str], None] = lambda uid: None,
        timeout_seconds: float = 2.0,
        limit_seconds: float = 60.0,
    ) -> None:
        """`prepare` and `remove` wait for at most `timeout_seconds`, and the work then goes on in the
        background. If a pod's mounts take that long, `on_change` is called with its uid when the attempt
        ends. A child process is killed after `limit_seconds`."""
        self._folder = folder.resolve()
        self._on_change = on_change
        self._timeout = timeout_seconds
        self._limit = limit_seconds
        #: The attempts, by uid, container and what it uses. Each is kept until the container has got its
        #: result.
        self._attempts: dict[tuple[str, str, tuple[Use, ...]], asyncio.Task[dict[int, Source]]] = {}
        self._removals: dict[str, asyncio.Task[None]] = {}
        #: The containers of a pod share its mounts.
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        #: Pods whose folder could not be removed so far.
        self._stuck: set[str] = set()
        #: The names that `borrowed` uses in place of a pod's uid, once for each block that is open.
        self._borrowed: list[str] = []

    def path(self, uid: str, volume: str) -> Path:
        """Return where a volume is mounted. The caller must not touch it."""
        return self._folder / uid / volume

    def uids(self) -> set[str]:
        """Return the pods that have something here."""
        return set(os.listdir(self._folder)) - {*self._borrowed} if self._folder.exists() else set()

    @asynccontextmanager
    async def borrowed(self, export: Export) -> AsyncIterator[Path]:
        """Mount an export without a pod, always at the same path. Raises VolumeError.

        The end of the block does not unmount it. Instead, `uids` then lists its folder like that of a pod
        that is gone, so that it is cleaned up in the same way.
        """
        name = f"borrowed-{hashlib.sha256(repr(export).encode()).hexdigest()[:16]}"
        self._borrowed.append(name)
        try:
            if name in self._removals:
                await asyncio.wait([self._removals[name]])
            # The export is treated as the only volume of a pod, used whole by a container without a name.
            await self._prepare(name, "", {"content": export}, (Use(0, "content", ""),))
            yield self.path(name, "content")
        finally:
            self._borrowed.remove(name)

    async def prepare(
        self, uid: str, container: str, exports: Mapping[str, Export], uses: tuple[Use, ...]
    ) -> dict[int, Source]:
        """Mount the pod's `exports`, by volume, and check that the servers of this container answer, because
        the runtime would hang on one that does not. Return the source of each use, by its number. Raises
        VolumeError, also if the work still goes on."""
        key = uid, container, uses
        attempt = self._attempts.get(key)
        if attempt is None:
            attempt = asyncio.create_task(self._prepare(uid, container, exports, uses), name=f"NFS of {uid}")
            self._attempts[key] = attempt
            # It is possible that nobody fetches the result. `abandon` keeps an error of the attempt from
            # ending the howbelet, and lets the attempt run on.
            abandon(attempt)
            await asyncio.wait([attempt], timeout=self._timeout)
            if not attempt.done():
                attempt.add_done_callback(partial(self._announce, key))
        if not attempt.done():
            named = ", ".join(f"{name!r} ({export.source})" for name, export in exports.items())
            raise VolumeError(f"waiting for the {_protocols(exports.values())} server of volume {named}")
        self._attempts.pop(key, None)
        return attempt.result()

    async def remove(self, uid: str) -> bool:
        """Unmount the pod's volumes. Return whether that is done; if not, `uids` still lists the pod."""
        attempts = [self._attempts.pop(key) for key in list(self._attempts) if key[0] == uid]
        if not attempts and not (self._folder / uid).exists():
            return True
        for attempt in attempts:
            attempt.cancel()
        if uid not in self._removals:
            removal = self._removals[uid] = asyncio.create_task(self._remove(uid), name=f"NFS of {uid}")
            await asyncio.wait([removal], timeout=self._timeout)
        return not (self._folder / uid).exists()

    async def close(self) -> None:
        """Kill all child processes. What is mounted stays."""
        tasks = [*self._attempts.values(), *self._removals.values()]
        self._attempts.clear()
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)

    def _announce(
        self, key: tuple[str, str, tuple[Use, ...]], attempt: asyncio.Task[dict[int, Source]]
    ) -> None:
        """Wake the pod whose slow attempt has ended, and drop the result if it is not fetched soon."""

        def expire() -> None:
            if self._attempts.get(key) is attempt:
                del self._attempts[key]

        if not attempt.cancelled():
            asyncio.get_running_loop().call_later(_FRESH_SECONDS, expire)
            self._on_change(key[0])

    async def _prepare(
        self, uid: str, container: str, exports: Mapping[str, Export], uses: tuple[Use, ...]
    ) -> dict[int, Source]:
        async with self._locks[uid]:
            for volume, export in exports.items():
                try:
                    await self._mount(export, self.path(uid, volume))
                except (OSError, ValueError, VolumeError) as error:
                    cause = self._cause(error, export)
                    raise VolumeError(f"volume {volume!r}: cannot mount {export.source}: {cause}") from error
        try:
            return await self._check(uid, container, uses) if uses else {}
        except (OSError, ValueError, VolumeError) as error:
            named = ", ".join(sorted({f"{use.volume!r} ({exports[use.volume].source})" for use in uses}))
            cause = self._cause(error, *(exports[use.volume] for use in uses))
            raise VolumeError(f"volume {named}: {cause}") from error

    async def _mount(self, export: Export, target: Path) -> None:
        if target in linux_mounts.mounts_below(target.parent):
            return
        target.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        # The parent is listed because mkdir(exist_ok=True) would stat the target. That could hang if a mount
        # of an earlier howbelet has just succeeded.
        if target.name not in os.listdir(target.parent):
            os.mkdir(target)
        if export.smb_login:
            options = list(export.options)
            if export.read_only:
                options.append("ro")
            await self._run_helper("smb", export.source, str(target), *options, data=export.smb_login)
        else:
            await self._mount_nfs(export, target)
        if target not in linux_mounts.mounts_below(target.parent):
            # Without the mount, the pod would write to this node's disk.
            raise VolumeError("mount reported success, but nothing is mounted")

    async def _mount_nfs(self, export: Export, target: Path) -> None:
        try:
            ended = await run_program(mount_command(export, target), seconds=self._limit)
        except FileNotFoundError as error:
            raise VolumeError("the program mount is not in the howbelet's PATH") from error
        if ended.code:
            program = shutil.which("mount.nfs") or shutil.which("mount.nfs", path="/sbin:/usr/sbin")
            said = ended.errors or ended.output or f"mount exited with code {ended.code}"
            raise VolumeError(explain(said, has_program=program is not None))

    async def _check(self, uid: str, container: str, uses: tuple[Use, ...]) -> dict[int, Source]:
        """Have the helper check each use's server and bind-mount its subPath. Return the sources."""
        # The helper takes three words for each use: the volume's path, the subPath, and the source's path.
        words: list[str] = []
        paths = []
        for use in uses:
            paths.append(self.path(uid, f"{container}.{use.number}" if use.sub_path else use.volume))
            words += [str(self.path(uid, use.volume)), use.sub_path, str(paths[-1])]
        kinds = (await self._run_helper("check", *words)).split()
        return {
            use.number: Source(path, kind == "directory")
            for use, path, kind in zip(uses, paths, kinds, strict=True)
        }

    async def _remove(self, uid: str) -> None:
        try:
            # A cancelled attempt releases this lock only after its mount process has been killed.
            async with self._locks[uid]:
                if (self._folder / uid).exists():
                    await self._run_helper("remove", str(self._folder / uid))
            self._stuck.discard(uid)
        except (OSError, VolumeError) as error:
            if uid not in self._stuck:
                self._stuck.add(uid)
                logger.warning("the shares of pod %s cannot be unmounted yet: %s", uid, self._cause(error))
        finally:
            del self._removals[uid]
            self._locks.pop(uid, None)

    async def _run_helper(self, *words: str, data: bytes = b"") -> str:
        ended = await run_program([*_HELPER, *words], seconds=self._limit, data=data)
        if ended.code:
            raise VolumeError(ended.errors.strip() or f"the helper exited with code {ended.code}")
        return ended.output

    def _cause(self, error: Exception, *exports: Export) -> str:
        if isinstance(error, TimeoutError):
            return f"the {_protocols(exports) or 'file'} server did not respond within {self._limit:g} s"
        return str(error)
