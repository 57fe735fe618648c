"""Container mounts for the process driver, whose containers see the machine's own files. The functions are
pure.

As root, each container with volumes gets its own mount namespace (see `mount_namespace`). Without root,
volumes are refused, because a program that writes to the mount path would write to the machine's own files.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from h9s.kubelet.containers import etc_files
from h9s.kubelet.process import images, mount_namespace
from h9s.kubelet.runtime.configs import ContainerConfig, Mount
from h9s.kubelet.runtime.interface import CreateContainerError


def wanted_mounts(config: ContainerConfig, *, may_mount: bool) -> list[Mount]:
    """Return the container's mounts, the outer ones first. Raises CreateContainerError if they are not
    possible."""
    if may_mount:
        return sorted(config.mounts, key=lambda mount: mount.container_path.count("/"))
    if any(mount.container_path not in etc_files.PATHS for mount in config.mounts):
        raise CreateContainerError(
            f"container {config.name} mounts volumes: the process runtime supports them only as root"
        )
    return []


def unsupported(config: ContainerConfig, *, may_mount: bool) -> list[str]:
    """Return the unsupported settings of the mounts."""
    found = []
    if not may_mount and any(mount.container_path in etc_files.PATHS for mount in config.mounts):
        found.append("the pod uses the machine's /etc/hosts and /etc/resolv.conf: mounting others needs root")
    if any(mount.propagation != "private" for mount in config.mounts):
        found.append("the process runtime does not support mount propagation")
    return found


def record(mounts: Sequence[Mount]) -> list[dict[str, Any]]:
    """Return the mounts in the format that a shim reads."""
    return [
        {"host_path": one.host_path, "container_path": one.container_path, "read_only": one.read_only}
        for one in mounts
    ]


def working_directory(work: Path, working_dir: str, mounts: Sequence[Mount]) -> Path:
    """Return a container's working directory: `working_dir` itself if it is in a mount, or else that path
    below `work`, the pod's own directory."""
    for mount in mounts:
        if working_dir and Path(working_dir).is_relative_to(mount.container_path):
            return Path(working_dir)
    return work / working_dir.lstrip("/")


def command_inside(config: dict[str, Any], pid: int, command: Sequence[str]) -> tuple[str, ...]:
    """Return the command line that runs a command in the mount namespace of the container's process `pid`.
    The command starts in the container's working directory, `config["cwd"]`."""
    return (*images.PYTHON, str(mount_namespace.__file__), str(pid), config["cwd"], *command)
