"""Gives an empty volume the files, owner and mode that the image has at its mount path, as Docker does.

The engine does this itself when it creates a container with one of its own volumes. So a temporary container
is created with an engine volume that is bound to the empty directory, and is removed without having run.
"""

from __future__ import annotations

import asyncio
import os
from typing import Any
from weakref import WeakValueDictionary

from h9s.kubelet.docker import labels
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.sandboxes import force_remove
from h9s.kubelet.runtime.configs import ContainerConfig, Mount
from h9s.kubelet.runtime.interface import RuntimeFailureError
from h9s.programs.runner import run_program

#: How long a file server may take to say whether a volume is empty.
_SERVER_SECONDS = 5.0


class VolumeFiller:
    """Fills empty volumes from the images of their containers, one container at a time for each volume."""

    def __init__(self, engine: DockerClient) -> None:
        self._engine = engine
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def fill(self, config: ContainerConfig) -> None:
        """Fill the container's mounts that ask for it and are empty. Raises the engine's errors."""
        for mount in config.mounts:
            if mount.fill_from_image:
                # Another pod with this volume must not start on half of the files.
                async with self._locks.setdefault(mount.host_path, asyncio.Lock()):
                    if await _holds_nothing(mount):
                        await self._fill(config, mount)

    async def _fill(self, config: ContainerConfig, mount: Mount) -> None:
        name = labels.container_name(config.pod, f"{config.name}.fill", 0)
        # A howbelet that was killed here may have left a container of this name.
        await force_remove(self._engine, name)
        try:
            body = _body(config.fill_image_id or config.image_id or config.image, mount)
            await self._engine.call(
                "fill_volume", "POST", "/containers/create", query={"name": name}, body=body
            )
        finally:
            await force_remove(self._engine, name)


async def _holds_nothing(mount: Mount) -> bool:
    # `is_directory` is set only for a volume on a file server.
    if mount.is_directory is None:
        return await asyncio.to_thread(_is_empty, mount.host_path)
    # The volume is on a file server. If that hangs, a thread would block forever, so a separate program with
    # a timeout looks at the volume.
    command = ["find", mount.host_path, "-maxdepth", "0", "-type", "d", "-empty"]
    try:
        return bool((await run_program(command, seconds=_SERVER_SECONDS)).output)
    except OSError as error:
        cause = "its server is not responding" if isinstance(error, TimeoutError) else str(error)
        raise RuntimeFailureError(f"cannot read the volume at {mount.container_path}: {cause}") from error


def _is_empty(path: str) -> bool:
    try:
        with os.scandir(path) as entries:
            return next(entries, None) is None
    except (NotADirectoryError, PermissionError):
        # The path is a file, or a directory whose permissions a container has changed.
        return False


def _body(image: str, mount: Mount) -> dict[str, Any]:
    driver = {"Name": "local", "Options": {"type": "none", "o": "bind", "device": mount.host_path}}
    volume = {"Type": "volume", "Target": mount.container_path, "VolumeOptions": {"DriverConfig": driver}}
    return {
        "Image": image,
        "Entrypoint": ["/never-run"],
        "NetworkDisabled": True,
        "HostConfig": {"Mounts": [volume]},
    }
