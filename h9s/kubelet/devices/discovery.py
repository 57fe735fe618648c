"""Finds the devices that are plugged in now."""

from __future__ import annotations

import glob
import os
import re
import shutil
import stat
from collections.abc import Sequence

from h9s.kubelet.devices.assignment import Device
from h9s.kubelet.settings.devices import DevicePattern
from h9s.programs.runner import run_program

_NVIDIA_SMI = "nvidia-smi"
_NVIDIA_SMI_SECONDS = 30.0
#: A line of `nvidia-smi -L`: "GPU 0: Tesla T4 (UUID: GPU-5f0c…)".
_GPU = re.compile(r"\(UUID: (GPU-[\w-]+)\)")


def find_device_files(patterns: Sequence[DevicePattern]) -> tuple[dict[str, list[Device]], set[str]]:
    """Return the devices by resource, and the matching paths that are no devices. A device that several paths
    lead to belongs to the first. The call blocks."""
    found: dict[str, list[Device]] = {resource: [] for resource, _ in patterns}
    seen: set[str] = set()
    not_devices: set[str] = set()
    for resource, pattern in patterns:
        for path in sorted(glob.glob(pattern)):
            real = os.path.realpath(path)
            try:
                status = os.stat(real)
            except OSError:
                # This is a link whose device is unplugged.
                continue
            if not (stat.S_ISCHR(status.st_mode) or stat.S_ISBLK(status.st_mode)):
                not_devices.add(path)
            elif real not in seen:
                seen.add(real)
                has_access = status.st_mode & (stat.S_IRGRP | stat.S_IWGRP)
                found[resource].append(Device(path, real, status.st_gid if has_access else 0))
    return found, not_devices


def has_nvidia_driver() -> bool:
    """Return whether this machine may have GPUs."""
    return shutil.which(_NVIDIA_SMI) is not None


async def find_gpus() -> tuple[list[Device], str]:
    """Return the GPUs that work, and what the driver complains about, if anything. Raises OSError."""
    try:
        ended = await run_program([_NVIDIA_SMI, "-L"], seconds=_NVIDIA_SMI_SECONDS)
    except TimeoutError as error:
        raise TimeoutError(f"no answer within {_NVIDIA_SMI_SECONDS:g} s") from error
    # If one GPU has failed, the program exits with an error, but still lists the working GPUs.
    complaints = [line for line in f"{ended.output}\n{ended.errors}".splitlines() if "UUID: " not in line]
    problem = " ".join(" ".join(complaints).split()) if ended.code else ""
    return [Device(uuid, uuid) for uuid in _GPU.findall(ended.output)], problem
