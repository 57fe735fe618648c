"""Tells an apiserver whether paths of this machine have files, and what its Docker has of a project. It
changes nothing."""

from __future__ import annotations

import asyncio
import hashlib
import os
import socket
import stat
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TypeVar

from h9s._pb import host_folders_pb2_grpc
from h9s._pb.host_folders_pb2 import (
    FindInDockerRequest,
    HostFolder,
    LookAtFoldersRequest,
    NodeDocker,
    NodeFolders,
)
from h9s._pb.meta_pb2 import ForeignContainer
from h9s.api.stacks import foreign_containers
from h9s.api.volumes import host_folders
from h9s.errors import H9sError
from h9s.files.mount_table import file_system_types, is_on_network
from h9s.kubelet.kernel.real_paths import real_paths
from h9s.kubelet.nodes.foreign_watch import with_real_sources
from h9s.kubelet.rpc.calls import Context, abort, require_apiserver
from h9s.kubelet.runtime.foreign import ForeignObjects

T = TypeVar("T")

#: Docker creates missing mount points, so a few empty folders are no content. A tree with more entries than
#: this counts as content.
_MOST_EMPTY_FOLDERS = 200


class FoldersServer(host_folders_pb2_grpc.LocalFoldersServicer):
    """The LocalFolders service of one node."""

    def __init__(self, *, is_secure: bool, foreign: ForeignObjects | None = None) -> None:
        self._foreign = foreign
        self._is_secure = is_secure
        #: One request is served at a time, so that a disk that hangs blocks one thread, and not one for each
        #: deploy.
        self._lock = asyncio.Lock()

    async def LookAtFolders(self, request: LookAtFoldersRequest, context: Context) -> NodeFolders:
        """Return the state of each path."""
        try:
            if self._is_secure:
                require_apiserver(context, "look at folders")
        except H9sError as error:
            await abort(context, error)
        return await self._on_disk(partial(_look_at_all, list(request.paths)))

    async def LookInDocker(self, request: FindInDockerRequest, context: Context) -> NodeDocker:
        """Return the project's volumes that may have data, and the foreign containers on its folders."""
        try:
            if self._is_secure:
                require_apiserver(context, "look at Docker's volumes")
            if self._foreign is None:
                return NodeDocker()
            project = await self._foreign.find_project(request)
            containers = await self._foreign.containers() if request.paths else []
        except H9sError as error:
            await abort(context, error)
        return await self._on_disk(partial(_complete, request, project, containers))

    async def _on_disk(self, look: Callable[[], T]) -> T:
        await self._lock.acquire()
        looking = asyncio.ensure_future(asyncio.to_thread(look))
        # The lock is released when the thread ends, even if the caller has given up before.
        looking.add_done_callback(lambda _: self._lock.release())
        return await asyncio.shield(looking)


def _look_at_all(paths: list[str]) -> NodeFolders:
    types = file_system_types()
    return NodeFolders(folders={path: look_at(path, types) for path in paths})


def _complete(
    request: FindInDockerRequest, project: NodeDocker, containers: Sequence[ForeignContainer]
) -> NodeDocker:
    """Return the answer, from what the engine has said and what the disk shows."""
    types = file_system_types()
    replacements = {each.key: each.replaced_by for each in request.volumes if each.replaced_by}
    copied = {key for key, path in replacements.items() if look_at(path, types).state == host_folders.FILLED}
    answer = NodeDocker(projects=project.projects)
    for volume in project.volumes:
        # A volume that this process cannot see may well have data, as in Docker Desktop's virtual machine.
        if volume.key not in copied and look_at(volume.path, types).state != host_folders.EMPTY:
            answer.volumes.append(volume)
    if containers:
        folders = real_paths(request.paths)
        answer.containers.extend(foreign_containers.on_folders(with_real_sources(containers), folders))
    return answer


def look_at(path: str, types: Mapping[str, str]) -> HostFolder:
    """Return the state of a path. `types` has the types of the file systems, by their mount points. Empty
    folders in a folder do not count as content."""
    try:
        # The path is first tested as written, because `realpath` would hang if a file server is down.
        if is_on_network(path, types) or is_on_network(os.path.realpath(path), types):
            return HostFolder(state=host_folders.ON_NETWORK)
        status = os.stat(path)
        is_filled = not stat.S_ISDIR(status.st_mode) or _has_files(path)
    except (FileNotFoundError, NotADirectoryError):
        return HostFolder(state=host_folders.MISSING)
    except (OSError, ValueError) as error:
        cause = error.strerror if isinstance(error, OSError) else error
        return HostFolder(state=host_folders.UNKNOWN, problem=f"cannot read it ({cause})")
    # The identity is the same for all paths and nodes that see the same folder of one machine.
    identity = hashlib.sha256(f"{_kernel()} {status.st_dev} {status.st_ino}".encode()).hexdigest()[:16]
    return HostFolder(state=host_folders.FILLED if is_filled else host_folders.EMPTY, identity=identity)


def _has_files(folder: str) -> bool:
    waiting, seen = [folder], 0
    while waiting:
        inner = waiting.pop()
        try:
            with os.scandir(inner) as entries:
                for entry in (each for each in entries if each.name != "lost+found"):
                    seen += 1
                    if seen > _MOST_EMPTY_FOLDERS or not entry.is_dir(follow_symlinks=False):
                        return True
                    waiting.append(entry.path)
        except PermissionError:
            # A howbelet without root cannot read a folder whose permissions a container has changed, as
            # databases do. So such a folder counts as filled.
            return True
        except FileNotFoundError:
            continue
    return False


def _kernel() -> str:
    """Return an id of the running kernel. Numbers of devices and inodes can be compared only on one
    kernel."""
    with suppress(OSError):
        return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii")
    return socket.gethostname()
