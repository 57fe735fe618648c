"""The names of the resources under which nodes offer their devices."""

from __future__ import annotations

GPU = "nvidia.com/gpu"
#: The prefix for the name of a device that has no domain of its own.
PREFIX = "h9s.io/"


def resource_name(device: str) -> str:
    """Return what pods ask for to get a device of `howbelet --device NAME=PATH`."""
    return device if "/" in device else PREFIX + device
