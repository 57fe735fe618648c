"""Lists and removes the images of a Docker Engine, and measures their disk."""

from __future__ import annotations

import asyncio
import logging
import os
import tomllib
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from h9s.kubelet.docker import pause_image
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.images import Images
from h9s.kubelet.images.garbage_policy import DiskUsage, StoredImage, usual_name
from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError

logger = logging.getLogger(__name__)

#: An engine with containerd's image store has this entry in its `DriverStatus`.
_CONTAINERD_STORE = ["driver-type", "io.containerd.snapshotter.v1"]
#: The engine does not tell where containerd keeps the images. That is `root` in this file, or else a default.
_CONTAINERD_CONFIG = Path("/etc/containerd/config.toml")
_CONTAINERD_ROOT = "/var/lib/containerd"


class DockerImageStore:
    """The `ImageStore` of the Docker driver."""

    def __init__(self, engine: DockerClient, images: Images) -> None:
        self._engine = engine
        self.puller = images
        self._folder = ""

    def follow_use(self, on_use: Callable[[str, str, str | None], None]) -> None:
        self.puller.on_use = on_use

    async def disk_usage(self) -> DiskUsage:
        if "unix://" not in self._engine.address:
            raise OSError(f"the disk of the engine at {self._engine.address} cannot be measured from here")
        if not self._folder:
            self._folder = image_folder(await self._engine.call("info", "GET", "/info"))
        disk = await asyncio.to_thread(os.statvfs, self._folder)
        return DiskUsage((disk.f_blocks - disk.f_bfree) * disk.f_frsize, disk.f_bavail * disk.f_frsize)

    async def images(self) -> list[StoredImage]:
        listed = await self._engine.call("list_images", "GET", "/images/json", query={"all": 1})
        containers = await self._engine.call("list", "GET", "/containers/json", query={"all": 1})
        # An image is needed by the containers that use it, and by the images that are built on it.
        needed = {each["ImageID"] for each in containers} | {each.get("ParentId") for each in listed}
        found = []
        for each in listed:
            tags = _names(each.get("RepoTags"))
            is_needed = each["Id"] in needed or pause_image.IMAGE in tags
            digests = _names(each.get("RepoDigests"))
            found.append(StoredImage(each["Id"], tags, digests, each["Size"], each["Created"], is_needed))
        return found

    async def remove(self, image: StoredImage) -> None:
        """Remove an image, its names first. By its id alone, the engine removes an image with several names
        only by force, and then even if a stopped container uses it."""
        with suppress(GoneError):
            # Ask for the names that the image has now, since a tag may have moved to a newer image.
            inspected = await self._engine.call("inspect_image", "GET", f"/images/{image.id}/json")
            for name in (*(inspected.get("RepoTags") or ()), *(inspected.get("RepoDigests") or ())):
                await self._remove_name(name)
            await self._engine.call("remove_image", "DELETE", f"/images/{image.id}")

    async def _remove_name(self, name: str) -> None:
        try:
            with suppress(GoneError):
                await self._engine.call("remove_image", "DELETE", f"/images/{name}")
        except RuntimeFailureError as error:
            # On a full disk, the engine drops the name, fails to save that, and keeps the image. The error is
            # ignored, because an image without names can still be removed by its id, which writes nothing.
            if "no space left on device" not in error.message:
                raise


def _names(listed: list[str] | None) -> tuple[str, ...]:
    return tuple(usual_name(name) for name in listed or () if not name.startswith("<none>"))


def image_folder(info: Mapping[str, Any], containerd_config: Path = _CONTAINERD_CONFIG) -> str:
    """Return where the engine with this information keeps images and the layers of containers."""
    root = str(info["DockerRootDir"])
    uses_containerd_store = _CONTAINERD_STORE in (info.get("DriverStatus") or ())
    # A containerd that the engine has started itself keeps its data in the engine's directory.
    if not uses_containerd_store or os.path.isdir(f"{root}/containerd/daemon"):
        return root
    containerd_root = _containerd_root(containerd_config)
    return containerd_root if os.path.isdir(containerd_root) else root


def _containerd_root(config: Path) -> str:
    """Return the folder in which containerd keeps its data with this configuration file."""
    try:
        settings = tomllib.loads(config.read_text(encoding="utf-8"))
    except FileNotFoundError:
        return _CONTAINERD_ROOT
    except (OSError, ValueError) as error:
        logger.warning("cannot read %s, so images are taken to be in %s: %s", config, _CONTAINERD_ROOT, error)
        return _CONTAINERD_ROOT
    return str(settings.get("root") or _CONTAINERD_ROOT)
