"""Measures what containers have on disk: their writable layers, logs and anonymous volumes."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.kernel import directories
from h9s.kubelet.kernel.directories import DiskUse
from h9s.kubelet.runtime.interface import GoneError
from h9s.kubelet.runtime.observed import ObservedPod

#: Finds the mount at `/` in a process's mountinfo. Its overlayfs option `upperdir` is the writable layer.
_UPPER_DIRECTORY = re.compile(r"^\S+ \S+ \S+ / / .*[ ,]upperdir=([^,\n]+)", re.MULTILINE)


async def disk_use(engine: DockerClient, pod: ObservedPod) -> dict[str, DiskUse]:
    """Return the disk use of the pod's containers, by id. Raises RuntimeFailureError.

    The directories are read directly where that is allowed, because the engine counts no inodes, and counts a
    sparse file at its full size.
    """
    found = {}
    for container in pod.containers:
        path = f"/containers/{container.id}/json"
        with suppress(GoneError):
            inspected = await engine.call("inspect", "GET", path)
            use, has_layer = await asyncio.to_thread(_measure, inspected)
            if not has_layer:
                layer = (await engine.call("size", "GET", path, query={"size": 1})).get("SizeRw") or 0
                use = DiskUse(use.bytes + layer, use.inodes)
            found[container.id] = use
    return found


def _measure(inspected: Mapping[str, Any]) -> tuple[DiskUse, bool]:
    """Return the disk use that can be read from here, and whether the writable layer is part of it."""
    # The howbelet uses only bind mounts. So each mount of the type "volume" is an anonymous volume that the
    # image declares, and counts towards the container.
    folders = [mount["Source"] for mount in inspected.get("Mounts") or () if mount["Type"] == "volume"]
    if log := inspected.get("LogPath"):
        folders.append(os.path.dirname(log))
    layer = _layer(inspected)
    has_layer = os.access(layer, os.R_OK)
    return directories.disk_use([*folders, layer] if has_layer else folders), has_layer


def _layer(inspected: Mapping[str, Any]) -> str:
    """Return the directory of the writable layer, or "" if it is not known. With containerd's image store,
    only the mounts of a running container show it."""
    if layer := ((inspected.get("GraphDriver") or {}).get("Data") or {}).get("UpperDir"):
        return str(layer)
    process = Path("/proc", str(inspected["State"].get("Pid", 0)))
    try:
        # The process is the container's only if its cgroup has the container's id.
        if inspected["Id"] not in (process / "cgroup").read_text(encoding="ascii"):
            return ""
        match = _UPPER_DIRECTORY.search((process / "mountinfo").read_text(encoding="utf-8", errors="replace"))
    except OSError:
        return ""
    return match[1] if match else ""
