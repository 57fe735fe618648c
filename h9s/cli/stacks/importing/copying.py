"""Copies a project's data into its claims, in passes.

A helper pod keeps the claims mounted on this machine, and the files go straight into their folders. The first
passes run beside the old containers. The last one runs after they have stopped, and writes only the pieces of
files that have changed (`files/staging.py`). A push through the API could not do that, and would send a
database's largest file again while the database is down.

A claim has the annotation `IMPORTING` until its copy is complete, so that no deploy starts on half of it.
"""

from __future__ import annotations

import copy
import json
import os
import shutil
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from subprocess import PIPE
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Pod, PodSpec
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api import conditions
from h9s.api.stacks.stack_volumes import CONTENT, GIVEN_BACK, IMPORTING
from h9s.api.volumes import host_folders, replication, storage
from h9s.api.workloads import pods
from h9s.cli.cluster_status import format_size
from h9s.cli.resources.delete import wait_until_deleted
from h9s.cli.stacks.importing.containers import Container
from h9s.cli.stacks.importing.engine import Engine
from h9s.cli.stacks.importing.volumes import Copy, DataPlan
from h9s.client.objects.updates import read_merge_write
from h9s.client.reporter import Reporter
from h9s.compose import Conversion, files
from h9s.concurrency.bounded import gather_bounded
from h9s.concurrency.threads import in_thread
from h9s.errors import AlreadyExistsError, CommandError, H9sError, NotFoundError
from h9s.files import disk_space
from h9s.programs.runner import run_program, running
from h9s.stacks.deploying.existing import read_claims
from h9s.stacks.deploying.volumes import StackVolumes, as_applied, on_node
from h9s.stacks.members import Stack, namespace_of
from h9s.transfers.transfer import PARENT, Transfer, helpers_of, wait_for_pod

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How many folders are copied at the same time.
_AT_ONCE = 4
_SYNC_SECONDS = 3600.0


@dataclass(frozen=True)
class Claims:
    """The claims that get a project's data."""

    client: Client
    stack: Stack
    data: DataPlan
    conversion: Conversion
    #: The node that this machine is.
    node: str
    #: How long a pod or a volume may take, in seconds. 0 means no limit.
    timeout: float
    reporter: Reporter

    async def create(self) -> None:
        """Create the namespace and the claims, and mark the claims as incomplete, also those that exist."""
        now = self.client.clock.wall()
        with suppress(AlreadyExistsError):
            await self.client.create(as_applied(namespace_of(self.stack), now))
        await _delete_helpers(self.client, self.stack, list(self.data.claims))
        existing = await read_claims(self.client, self.stack)
        for name, manifest in self.data.claims.items():
            source = next(str(each.source) for each in self.data.copies if each.claim == name)
            if name in existing and host_folders.is_tie(existing[name]):
                # A tie only names a folder, and holds no data.
                await _delete_claim(self.client, existing.pop(name), self.timeout)
            if name in existing:
                await self._annotate(name, {IMPORTING: source})
                continue
            claim = (
                as_applied(manifest, now) if manifest in self.conversion.objects else copy.deepcopy(manifest)
            )
            claim.metadata.annotations[IMPORTING] = source
            await self.client.create(claim)

    async def adopt_host_folders(self) -> None:
        """Let the claims stand for their host folders. They must have their volumes by now, because the
        cluster would otherwise bind them to the folders themselves."""
        for each in self.data.copies:
            if each.is_host_folder:
                claim = await self.client.get(PersistentVolumeClaim, each.claim, self.stack.namespace)
                read = partial(self.client.get, PersistentVolume, claim.spec.volume_name)
                marks = {host_folders.ADOPTED_FOLDER: str(each.source)}
                await read_merge_write(self.client, read, partial(self._write_annotations, marks))
                await self._annotate(each.claim, {host_folders.FOLDER: str(each.source)})

    async def push_read_only_folders(self) -> None:
        """Do now what the deploy would otherwise do during the pause."""
        folders = [each for each in self.conversion.folders if each.is_copy]
        existing = await read_claims(self.client, self.stack)
        volumes = StackVolumes(self.client, self.stack, existing, (), self.timeout, self.reporter)
        nodes = {each.claim: self.node for each in folders}
        await volumes.push(replace(self.conversion, folders=folders), nodes)

    async def mark_complete(self) -> None:
        """Let the stack use the claims."""
        await gather_bounded(
            self._annotate(name, {IMPORTING: "", GIVEN_BACK: "", CONTENT: ""}) for name in self.data.claims
        )

    async def note_fingerprints(self) -> None:
        """Record what the project's folders contain, so that a later deploy notices a change to them."""
        for folder in self.conversion.folders:
            if folder.claim in self.data.claims:
                await self._annotate(folder.claim, {CONTENT: await in_thread(files.fingerprint, folder.path)})

    async def _annotate(self, name: str, annotations: dict[str, str]) -> None:
        read = partial(self.client.get, PersistentVolumeClaim, name, self.stack.namespace)
        await read_merge_write(self.client, read, partial(self._write_annotations, annotations))

    async def _write_annotations(
        self, annotations: dict[str, str], target: PersistentVolume | PersistentVolumeClaim
    ) -> None:
        """Write the annotations. An empty value removes one."""
        for key, value in annotations.items():
            if value:
                target.metadata.annotations[key] = value
            else:
                target.metadata.annotations.pop(key, "")
        await self.client.update(target)


async def discard_unused_claims(client: Client, stack: Stack, timeout: float) -> list[str]:
    """Delete the claims that an interrupted import has created for host folders, and has not written to yet.
    They have the names that the folders' ties need in a dry run. Return a sentence for each."""
    claims, said = await read_claims(client, stack), []
    for name, claim in claims.items():
        source = claim.metadata.annotations.get(IMPORTING)
        if source and host_folders.claim_name(source) == name and not host_folders.folder_of(claim):
            await _delete_helpers(client, stack, list(claims))
            await _delete_claim(client, claim, timeout)
            said.append(f"the empty claim {name} of an interrupted import was deleted")
    return said


async def _delete_claim(client: Client, claim: PersistentVolumeClaim, timeout: float) -> None:
    await client.delete(PersistentVolumeClaim, claim.metadata.name, claim.metadata.namespace)
    await wait_until_deleted(client, [claim], timeout=timeout)


async def _delete_helpers(client: Client, stack: Stack, claims: Sequence[str]) -> None:
    for pod in await helpers_of(client, stack.namespace, claims):
        with suppress(NotFoundError):
            await client.delete(Pod, pod.metadata.name, stack.namespace, grace_period_seconds=0)


class Copier:
    """Copies into claims that a helper pod has mounted. Use `mounted` to make one. Raises H9sError."""

    def __init__(self, claims: Claims, engine: Engine, helper: Container, work_folder: Path) -> None:
        self._claims, self._engine, self._helper, self._work_folder = claims, engine, helper, work_folder
        #: Where each claim is on this machine.
        self._folders = {os.path.basename(each.target): Path(each.source) for each in helper.mounts}
        #: How many bytes stay free on the file system of each claim.
        self._reserves: dict[str, int] = {}

    async def first_pass(self) -> None:
        """Make room, and copy everything while the old containers run."""
        claims = self._claims
        for name in claims.data.claims:
            copies = [each for each in claims.data.copies if each.claim == name]
            await self._make_room(name, copies)
            for each in copies:
                size = format_size(claims.data.sizes[each].size_bytes)
                claims.reporter.tell(f"{claims.stack.name}: copying {each.title} ({size})")
                await self._copy(each, is_last=False)
            await self._flush(name)

    async def further_pass(self, *, is_last: bool) -> None:
        """Copy what has changed. After the last pass, everything is on the disks of the claims."""
        data = self._claims.data
        await gather_bounded((self._copy(each, is_last=is_last) for each in data.copies), limit=_AT_ONCE)
        await gather_bounded(map(self._flush, data.claims), limit=_AT_ONCE)
        await self._require_mounted()

    async def _make_room(self, name: str, copies: Sequence[Copy]) -> None:
        claims, folder = self._claims, self._folders[name]
        size_bytes = sum(claims.data.sizes[each].size_bytes for each in copies)
        count = sum(claims.data.sizes[each].files for each in copies)
        claim = await claims.client.get(PersistentVolumeClaim, name, claims.stack.namespace)
        if conditions.get(claim.status.conditions, replication.CONDITION) is not None:
            # A replicated volume has a file system of its own, which may be filled.
            self._reserves[name] = 0
            await _transfer(claims, name).make_room(size_bytes, count)
            return
        with _explaining(f"measure the volume {name}"):
            usage = shutil.disk_usage(folder)
            copied_bytes, _ = await in_thread(disk_space.measure, folder)
        self._reserves[name] = disk_space.reserve(usage.total)
        if size_bytes - copied_bytes > usage.free - self._reserves[name]:
            raise CommandError(
                f"the disk of {folder} has no room for {copies[0].title} ({format_size(size_bytes)}): free"
                " some space"
            )

    async def _copy(self, each: Copy, *, is_last: bool) -> None:
        await self._require_mounted()
        target = self._folders[each.claim] / each.inside
        with _explaining(f"copy {each.title}"):
            if each.is_file:
                # One file cannot be compared in passes, so only the last one copies it.
                if is_last:
                    await in_thread(_copy_file, each.source, target)
                return
            home = self._work_folder / str(self._claims.data.copies.index(each))
            for folder in (home, target):
                folder.mkdir(parents=True, exist_ok=True)
            await _run_pass(each.source, home, self._reserves[each.claim], target, is_last=is_last)

    async def _flush(self, name: str) -> None:
        command = ["sync", "--file-system", str(self._folders[name])]
        done = await run_program(command, seconds=_SYNC_SECONDS, error=CommandError)
        done.check(CommandError, f"the volume {name} could not be written to its disk")

    async def _require_mounted(self) -> None:
        """Without the helper, a claim's folder may be an empty mount point, and files in it would be lost."""
        now = await self._engine.container(self._helper.id)
        if now is None or not now.is_running or now.started_at != self._helper.started_at:
            raise CommandError(
                f"the pod that holds the volumes of stack {self._claims.stack.name} has ended during the copy"
            )


@asynccontextmanager
async def mounted(claims: Claims, engine: Engine, work_folder: Path) -> AsyncIterator[Copier]:
    """Mount all the claims on this machine for the time of the block. `work_folder` gets the indexes of the
    passes."""
    client, names = claims.client, list(claims.data.claims)
    placement = on_node(claims.node)
    for name in names:
        placement.volumes.add().persistent_volume_claim.claim_name = name
    manifest = _transfer(claims, names[0], placement).manifest(names[0])
    for volume, name in list(zip(manifest.spec.volumes, storage.claim_names(manifest), strict=True))[1:]:
        manifest.spec.containers[0].volume_mounts.add(name=volume.name, mount_path=f"{PARENT}/{name}")
    try:
        pod = await wait_for_pod(client, await client.create(manifest), pods.is_ready, timeout=claims.timeout)
        helper = await engine.container(pod.status.container_statuses[0].container_id.rpartition("/")[2])
        if helper is None:
            raise CommandError(f"node {claims.node} does not run its pods on this machine's Docker")
        yield Copier(claims, engine, helper, work_folder)
    finally:
        try:
            await _delete_helpers(client, claims.stack, names)
        except H9sError as error:
            claims.reporter.warn(f"a helper pod stays in namespace {claims.stack.namespace}: {error.message}")


def _transfer(claims: Claims, name: str, placement: PodSpec | None = None) -> Transfer:
    namespace = claims.stack.namespace
    return Transfer(claims.client, namespace, name, claims.timeout, claims.reporter, placement or PodSpec())


async def _run_pass(source: Path, home: Path, reserve_bytes: int, target: Path, *, is_last: bool) -> None:
    """Bring `target` up to date with the program in `files/staging.py`. Raises OSError."""
    # That program needs Linux, and howbectl must load on other systems too.
    from h9s.files import staging

    # The two zeros are the inodes that stay free, and the archives that are made of the copy.
    arguments = map(str, (source, home, reserve_bytes, 0, 0, target))
    async with running(
        sys.executable, "-P", "-m", staging.__name__, *arguments, stdin=PIPE, stdout=PIPE
    ) as it:
        assert it.stdin is not None
        assert it.stdout is not None
        it.stdin.write((staging.FROZEN if is_last else staging.RUNNING).encode())
        line = await it.stdout.readline()
        if not line:
            raise OSError(f"the copying process exited with code {await it.wait()}")
    number, cause = json.loads(line)
    if number:
        raise OSError(number, cause)


def _copy_file(source: Path, target: Path) -> None:
    # A pod of an earlier import may have put a link there.
    target.unlink(missing_ok=True)
    shutil.copyfile(source, target)
    status = source.stat()
    os.chown(target, status.st_uid, status.st_gid)
    shutil.copystat(source, target)


@contextmanager
def _explaining(task: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise CommandError(f"cannot {task}: {error.strerror or error}") from error
