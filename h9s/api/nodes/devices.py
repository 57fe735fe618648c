"""The names of the resources under which nodes offer their devices, and the rules for sharing them.

A device is for one pod at a time, with two exceptions:

- A machine can say how many pods may share each device of a resource. Its node then offers every device that
  many times, to all pods alike.
- Where a machine says no number for its GPUs, pods with `SHARE_GPUS` share them with each other, without a
  limit.
"""

from __future__ import annotations

from collections.abc import Mapping

GPU = "nvidia.com/gpu"
#: The prefix for the name of a device that has no domain of its own.
PREFIX = "h9s.io/"
#: On a pod: "true" if it shares its GPUs with other such pods, as the services of stacks do.
SHARE_GPUS = "h9s.io/share-gpus"
#: On a Node: "true" if any number of the pods that share GPUs may use the same one.
UNLIMITED_GPU_SHARING = "h9s.io/unlimited-gpu-sharing"


def resource_name(device: str) -> str:
    """Return what pods ask for to get a device of `howbelet --device NAME=PATH`."""
    return device if "/" in device else PREFIX + device


def shares_gpus(annotations: Mapping[str, str]) -> bool:
    """Return whether a pod with these annotations shares its GPUs."""
    return SHARE_GPUS in annotations and annotations[SHARE_GPUS] == "true"
