"""Moves files between this machine and a claim.

A transfer creates a helper pod that does nothing but mount the claim, streams a tar archive to or from it,
and deletes the pod. Using a pod has three benefits: the scheduler finds a node for a new claim, any kind of
volume works, and the user only needs the permission to run a pod with that claim.

A push reads its files only through `files.disk()`, so they may also be in a sync's checkout or in memory.

An archive is unpacked inside a container's root, or into a new directory: never among the machine's files.
"""

from __future__ import annotations

import asyncio
import os
import posixpath
import shlex
import stat
import sys
import tarfile
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Pod, PodSpec
from h9s._pb.meta_pb2 import Condition
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import conditions
from h9s.api.nodes.devices import GPU, SHARE_GPUS
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_volumes import ARCHIVE, PACK, REPLACE, UNPACK
from h9s.api.volumes import replication, storage
from h9s.api.workloads import pods
from h9s.client.objects.updates import read_merge_write
from h9s.client.reporter import Reporter
from h9s.compose import files
from h9s.concurrency.tasks import uninterrupted
from h9s.errors import CommandError, ForbiddenError, NotFoundError, RefusedError, UnavailableError
from h9s.syntax.control_characters import printable
from h9s.syntax.quantity import byte_count, format_bytes
from h9s.transfers.archives import NoProgramError, RemoteContainer, extract_member, packing
from h9s.transfers.leftovers import ClaimListing, not_written

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.transfers.archives import Call, Feed

#: The claim is mounted at a subfolder of this folder. So an archive has an entry for the claim's own folder,
#: with its owner and mode.
PARENT = "/volume"
#: The name of the claim's folder in `PARENT`, and of the helper's container.
_NAME = stack_volumes.TOP
#: The uid of the user `nobody`.
_NOBODY = 65534
_POLL_SECONDS = 0.1
#: When a helper pod ends by itself, in case its creator was killed and could not delete it.
_DEADLINE_SECONDS = 7 * 24 * 3600


@dataclass(frozen=True)
class Transfer:
    """The transfers of files to and from one claim. Its methods raise CommandError."""

    client: Client
    namespace: str
    claim: str
    #: For how long to wait for the pod; 0: no limit.
    timeout: float
    reporter: Reporter
    #: The helper pod's spec starts as a copy of this. A new claim gets its volume where that pod runs, so
    #: this has whatever else limits the choice of a node: further claims, an affinity, a container's needs.
    placement: PodSpec = field(default_factory=PodSpec)

    async def push(self, path: Path, holes: Collection[Path] = (), *, replace: bool = False) -> None:
        """Add a folder's content, or a single file, to the claim, and warn of old files that remain.

        `holes` are paths in the folder that are mounted from other claims. Each gets only an empty mount
        point. With `replace`, a successful push removes all old content, and a failed one keeps all of it.
        """
        listing = ClaimListing(path)
        shown = files.shown(path)
        cure = f"`howbectl volume push --replace -n {self.namespace} {self.claim} {shlex.quote(shown)}`"
        total, entries, fingerprint = await asyncio.to_thread(_survey, path, holes)
        async with self.pod() as remote:
            await self.make_room(total, entries)
            with self._progress(f"pushing {shown} to {self.claim}", total) as count:
                feed = packing(lambda archive: _add(archive, path, holes, self.reporter), count)
                if replace:
                    await self._replace(remote, feed)
                else:
                    # The mark stays if the push is interrupted, so that `howbectl why` can warn of it.
                    await self._record(stack_volumes.PARTIAL)
                    with _warn_if_incomplete(
                        f"claim {self.claim}", f"push again, or run {cure}", self.reporter
                    ):
                        await remote.send((ARCHIVE, UNPACK, PARENT), feed, listing.take)
        if not replace and await asyncio.to_thread(files.disk().is_folder, path):
            if stay := str(listing.leftovers):
                fact = f"claim {self.claim} still contains files that {shown} does not have: {stay}"
                self.reporter.warn(
                    printable(f"{fact}. Old files can corrupt a database; {cure} removes them")
                )
            elif not listing.is_complete:
                fact = f"claim {self.claim} may still contain files that {shown} does not have"
                self.reporter.warn(printable(f"{fact}: its node cannot list them"))
        await self._record(fingerprint)

    async def _replace(self, remote: RemoteContainer, feed: Feed) -> None:
        """Send the archive that replaces the claim's whole content."""
        has_answered = asyncio.Event()

        async def take(_: bytes) -> None:
            has_answered.set()

        async def feed_after_answer(call: Call) -> None:
            # Wait for the node's first output. If the node refuses the command, sending files would hide the
            # reason.
            await has_answered.wait()
            await feed(call)

        await remote.send((ARCHIVE, REPLACE), feed_after_answer, take)

    async def pull(self, path: Path, *, is_file: bool) -> None:
        """Write the claim's content into a folder, or its single file to `path`."""
        name = stack_volumes.FILE if is_file else _NAME
        source = posixpath.join(PARENT, _NAME, name) if is_file else posixpath.join(PARENT, name)

        shown = files.shown(path)
        was_empty = await asyncio.to_thread(files.is_empty, path)
        # The paths that this pull writes. They are noted only if the folder had files that may stay.
        pulled: set[Path] = set()

        def extract(archive: tarfile.TarFile, member: tarfile.TarInfo) -> None:
            if written := extract_member(archive, member, name, path, self.reporter):
                _restore_attributes(written, member)
                pulled.update(() if was_empty else [written])

        async with self.pod() as remote:
            with (
                _warn_if_incomplete(shown, "pull again, into an empty folder", self.reporter),
                self._progress(f"pulling {self.claim} to {shown}", 0) as count,
            ):
                await remote.receive((ARCHIVE, PACK, source), extract, count)
        if pulled and (stay := str(await asyncio.to_thread(not_written, path, pulled))):
            fact = f"{shown} still contains files that did not come from claim {self.claim}: {stay}"
            self.reporter.warn(
                printable(f"{fact}. Old files can corrupt a database: pull into an empty folder")
            )
        await self._record(await asyncio.to_thread(files.fingerprint, path), is_pulled=True)

    @asynccontextmanager
    async def pod(self, name: str = _NAME, sub_path: str = "") -> AsyncIterator[RemoteContainer]:
        """Yield a container that has the claim, or a folder of it, as `name` in `PARENT`. Its pod is deleted
        after the block."""
        for other in await helpers_of(self.client, self.namespace, [self.claim]):
            self.reporter.warn(f"an earlier transfer of {self.claim} is being stopped")
            await _delete(self.client, other)
        async with temporary_pod(self.client, self.manifest(name, sub_path)) as created:
            try:
                pod = await wait_for_pod(self.client, created, pods.is_ready, timeout=self.timeout)
                yield RemoteContainer(self.client, self.namespace, pod.metadata.name, _NAME)
            except NoProgramError as error:
                node = pod.spec.node_name
                raise CommandError(f"node {node} cannot transfer files yet: upgrade it") from error
            except UnavailableError as error:
                fact = f"the transfer of {self.claim} was interrupted"
                raise CommandError(f"{fact}: {error.message}") from error

    async def make_room(self, total: int, entries: int) -> None:
        """Grow a replicated volume ahead of a copy of this many bytes and files, which could fill it faster
        than it grows by itself. A pod must have the claim mounted."""
        claim = await self.client.get(PersistentVolumeClaim, self.claim, self.namespace)
        if conditions.get(claim.status.conditions, replication.CONDITION) is None:
            return
        size = _capacity(claim)
        # `obstacle` ends the error message in case the files do not fit.
        obstacle = "increase its request"
        # A volume that grows by itself is at most half full, so that much is assumed to be in use.
        needed = size // 2 + storage.room_for(total, entries)
        if replication.grows_by_itself(claim) and needed > size:
            await self._ask_for(needed)
            try:
                size, obstacle = await self._grown(needed)
            finally:
                await self._ask_for(0)
        if total > size:
            sizes = f"{format_bytes(size)}, and the files have {total / 2**20:.1f} MiB"
            raise CommandError(printable(f"claim {self.claim} holds {sizes}: {obstacle}"))

    async def _ask_for(self, needed: int) -> None:
        """Ask the cluster to grow the volume to `needed` bytes. 0 withdraws the request."""

        async def write(claim: PersistentVolumeClaim) -> None:
            claim.metadata.annotations[storage.NEEDED_BYTES] = str(needed)
            if not needed:
                del claim.metadata.annotations[storage.NEEDED_BYTES]
            await self.client.update(claim)

        read = partial(self.client.get, PersistentVolumeClaim, self.claim, self.namespace)
        await read_merge_write(self.client, read, write)

    async def _grown(self, needed: int) -> tuple[int, str]:
        """Wait until the volume is large enough or cannot become so. Return its size, and why it cannot
        grow."""
        began = self.client.clock.monotonic()
        while True:
            claim = await self.client.get(PersistentVolumeClaim, self.claim, self.namespace)
            size = _capacity(claim)
            limit = claim.spec.resources.limits.get("storage")
            if size >= needed or (limit and size >= byte_count(limit)):
                return size, "increase its limit"
            state = conditions.get(claim.status.conditions, replication.CONDITION) or Condition()
            is_late = self.timeout and self.client.clock.monotonic() - began >= self.timeout
            # A claim has no field for this, and the user may not be allowed to read the volume's record.
            if is_late or replication.CANNOT_GROW in state.message:
                return size, state.message or "it did not grow in time"
            await asyncio.sleep(_POLL_SECONDS)

    def manifest(self, name: str = _NAME, sub_path: str = "") -> Pod:
        """Return the helper pod that `pod` creates."""
        pod = Pod(spec=self.placement)
        pod.metadata.generate_name, pod.metadata.namespace = "transfer-", self.namespace
        pod.metadata.annotations[stack_volumes.TRANSFER] = stack_volumes.HELPER
        spec = pod.spec
        # The transferred claim is the first volume, where `helpers_of` looks for it. The others are not
        # mounted, and only affect the choice of the node.
        claims = dict.fromkeys([self.claim, *storage.claim_names(pod)])
        del spec.volumes[:]
        for index, claim in enumerate(claims):
            spec.volumes.add(name=f"volume-{index}").persistent_volume_claim.claim_name = claim
        spec.restart_policy, spec.active_deadline_seconds = "Never", _DEADLINE_SECONDS
        spec.automount_service_account_token = False
        spec.termination_grace_period_seconds = 0
        container = spec.containers[0] if spec.containers else spec.containers.add()
        # The helper asks for a GPU only to get to a machine that has one, so it must not wait for its own.
        if GPU in container.resources.limits:
            pod.metadata.annotations[SHARE_GPUS] = "true"
        container.name, container.image = _NAME, stack_volumes.HELPER_IMAGE
        container.image_pull_policy = "Never"
        container.volume_mounts.add(name="volume-0", mount_path=f"{PARENT}/{name}", sub_path=sub_path)
        # With these settings, the pod meets every level of Pod Security.
        security = container.security_context
        security.run_as_user, security.run_as_non_root = _NOBODY, True
        security.allow_privilege_escalation = False
        security.capabilities.drop.append("ALL")
        security.seccomp_profile.type = "RuntimeDefault"
        return pod

    async def _record(self, fingerprint: str, *, is_pulled: bool = False) -> None:
        """Note the fingerprint of the transferred files in an annotation of the claim.

        Its value is `PUSHED` or `PUSHED,PULLED`. A pull keeps the fingerprint of the last push, because it
        may have gone to another folder. In place of `PUSHED`, there is `PENDING` until the first push ends,
        and `PARTIAL` while a later push writes among the old files.
        """

        async def write(claim: PersistentVolumeClaim) -> None:
            annotations = claim.metadata.annotations
            pushed = annotations.get(stack_volumes.CONTENT, "").partition(",")[0]
            # A pull is noted only for a claim that stands for a folder of a project, after its first push.
            if is_pulled and (pushed == stack_volumes.PENDING or stack_volumes.FOLDER not in annotations):
                return
            if (pushed, fingerprint) == (stack_volumes.PENDING, stack_volumes.PARTIAL):
                # Stay pending, so that the next deploy repeats an interrupted first push.
                return
            annotations[stack_volumes.CONTENT] = f"{pushed},{fingerprint}" if is_pulled else fingerprint
            await self.client.update(claim)

        read = partial(self.client.get, PersistentVolumeClaim, self.claim, self.namespace)
        await read_merge_write(self.client, read, write)

    @contextmanager
    def _progress(self, words: str, total: int) -> Iterator[Callable[[int], None]]:
        """Yield a function that takes the size of each transferred piece, and shows the progress. `total` is
        in bytes, and 0 if it is unknown."""
        clock = self.client.clock
        done, shown_at = 0, clock.monotonic()

        def line() -> str:
            if total:
                return f"{words}: {min(done, total) / 2**20:.1f} of {total / 2**20:.1f} MiB"
            return f"{words}: {done / 2**20:.1f} MiB"

        def count(size: int) -> None:
            nonlocal done, shown_at
            done += size
            if clock.monotonic() - shown_at >= self.reporter.progress_seconds:
                shown_at = clock.monotonic()
                self.reporter.show_progress(line())

        yield count
        self.reporter.end_progress(f"{line()}, done")


@contextmanager
def _warn_if_incomplete(place: str, cure: str, reporter: Reporter) -> Iterator[None]:
    """Warn if the block, which writes files one by one, fails or is interrupted."""
    try:
        yield
    except (RefusedError, ForbiddenError, NoProgramError):
        # These errors occur before the first file is written, so nothing is incomplete.
        raise
    except BaseException:
        reporter.warn(printable(f"{place} may now have only a part of the new files: {cure}"))
        raise


@asynccontextmanager
async def temporary_pod(client: Client, manifest: Pod) -> AsyncIterator[Pod]:
    """Create a pod, and delete it after the block. This also holds if the caller is cancelled while the pod
    is being created or deleted."""
    created: list[Pod] = []

    async def create() -> None:
        created.append(await client.create(manifest))

    try:
        await uninterrupted(create())
        yield created[0]
    finally:
        if created:
            await uninterrupted(_delete(client, created[0]))


async def _delete(client: Client, pod: Pod) -> None:
    with suppress(NotFoundError):
        await client.delete(Pod, pod.metadata.name, pod.metadata.namespace, grace_period_seconds=0)


async def helpers_of(client: Client, namespace: str, claims: Collection[str]) -> list[Pod]:
    """Return the pods of transfers of these claims: running, or left by a process that was killed."""
    found = filter(stack_volumes.is_helper, (await client.list(Pod, namespace)).items)
    return [pod for pod in found if next(storage.claim_names(pod), "") in claims]


async def wait_for_pod(client: Client, pod: Pod, is_there: Callable[[Pod], bool], *, timeout: float) -> Pod:
    """Return the pod when `is_there`. Raises CommandError if it ends, or after `timeout` seconds (0: no
    limit)."""
    began = client.clock.monotonic()
    while not is_there(pod):
        if pods.is_terminal(pod) or (timeout and client.clock.monotonic() - began >= timeout):
            waiting = (each.state.waiting.message for each in pod.status.container_statuses)
            causes = (*waiting, pod.status.message, *(each.message for each in pod.status.conditions))
            cause = next(filter(None, causes), "its node is not reporting its status")
            raise CommandError(printable(f"pod {pod.metadata.name} is not ready to transfer files: {cause}"))
        await asyncio.sleep(_POLL_SECONDS)
        pod = await client.get(Pod, pod.metadata.name, pod.metadata.namespace)
    return pod


def _capacity(claim: PersistentVolumeClaim) -> int:
    return byte_count(claim.status.capacity.get("storage") or "0")


def _survey(root: Path, holes: Collection[Path]) -> tuple[int, int, str]:
    """Return the bytes, the number of entries and the fingerprint of a folder. Raises CommandError for a file
    that cannot be read, before anything is written."""
    total = entries = 0
    for _, path, status in files.walk(root, holes):
        entries += 1
        if stat.S_ISREG(status.st_mode):
            total += status.st_size
            try:
                files.disk().open(path).close()
            except PermissionError:
                raise CommandError(
                    f"cannot read {files.shown(path)}: run this as its owner, or as root"
                ) from None
            except OSError as error:
                raise CommandError(f"cannot read {files.shown(path)}: {error.strerror}") from error
    return total, entries, files.fingerprint(root, holes)


def _add(archive: tarfile.TarFile, root: Path, holes: Collection[Path], reporter: Reporter) -> None:
    """Add a folder or a single file to the archive, with an empty mount point for each of the `holes`."""
    top = posixpath.join(_NAME, stack_volumes.FILE) if files.disk().is_file(root) else _NAME
    # For each file with several hard links, by device and inode: the member that has its content.
    first_names: dict[tuple[int, int], str] = {}
    for name, path, status in files.walk(root, holes):
        if stat.S_IFMT(status.st_mode) not in (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK):
            reporter.warn(printable(f"{files.shown(path)} is skipped: it is a socket, a pipe or a device"))
            continue
        member = _member(posixpath.join(top, name).rstrip("/"), path, status)
        if member.isreg() and status.st_nlink > 1 and status.st_ino:
            first_name = first_names.setdefault((status.st_dev, status.st_ino), member.name)
            if first_name != member.name:
                member.type, member.linkname, member.size = tarfile.LNKTYPE, first_name, 0
        if member.isreg():
            with files.disk().open(path) as content:
                archive.addfile(member, content)
        else:
            archive.addfile(member)
        # tarfile keeps every member in memory, which is too much for a large folder.
        archive.members.clear()  # type: ignore[attr-defined]
    for hole in holes:
        point = tarfile.TarInfo(posixpath.join(top, hole.relative_to(root)))
        point.type = tarfile.REGTYPE if files.disk().is_file(hole) else tarfile.DIRTYPE
        point.mode = 0o755
        archive.addfile(point)


def _member(name: str, path: Path, status: os.stat_result) -> tarfile.TarInfo:
    """Return the archive's entry for a file, a folder or a symbolic link. Its owner has only numeric ids.
    That matches a bind mount, which does not map user names either."""
    member = tarfile.TarInfo(name)
    member.mode, member.mtime = stat.S_IMODE(status.st_mode), status.st_mtime
    member.uid, member.gid = files.SOURCE.get().owner or (status.st_uid, status.st_gid)
    if stat.S_ISDIR(status.st_mode):
        member.type = tarfile.DIRTYPE
    elif stat.S_ISLNK(status.st_mode):
        member.type, member.linkname = tarfile.SYMTYPE, files.disk().link_target(path)
    else:
        member.size = status.st_size
    return member


def _restore_attributes(path: Path, member: tarfile.TarInfo) -> None:
    """Give an extracted file its owner, mode and time, because a database starts only on files that have
    them. No file becomes setuid."""
    if sys.platform != "win32" and os.geteuid() == 0:
        os.chown(path, member.uid, member.gid, follow_symlinks=False)
    if member.isdir():
        # A folder keeps its setgid and sticky bits, and its owner always gets full access.
        path.chmod(member.mode & 0o3777 | 0o700)
    elif member.isreg():
        path.chmod(member.mode & 0o777)
        os.utime(path, (member.mtime, member.mtime))
