"""Parses `--device NAME=PATH` and `--share-device NAME=PODS`. The functions are pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

from h9s.api.nodes import devices
from h9s.errors import UsageError
from h9s.syntax import names

#: A larger number of pods for one device is taken for a mistake.
_MOST_PODS = 1000


class DevicePattern(NamedTuple):
    """One `--device` option: each device file that matches `pattern` is one unit of `resource`."""

    resource: str
    pattern: str


def parse_devices(texts: Iterable[str]) -> tuple[DevicePattern, ...]:
    """Return the patterns of the `--device` options, each once. Raises UsageError."""
    return tuple(dict.fromkeys(map(_parse, texts)))


def parse_shares(texts: Iterable[str], patterns: Iterable[DevicePattern]) -> dict[str, int]:
    """Return how many pods may share each device of a resource, for the resources that the `--share-device`
    options name. `patterns` are the machine's devices. Raises UsageError."""
    offered = {each.resource for each in patterns}
    return dict(_parse_share(text, offered) for text in texts)


def _parse_share(text: str, offered: Collection[str]) -> tuple[str, int]:
    name, _, number = text.partition("=")
    resource = devices.resource_name(name)
    # "gpu" is short for NVIDIA's GPUs, unless the machine has a device of that name.
    if name == "gpu" and resource not in offered:
        resource = devices.GPU
    if not (number.isdecimal() and len(number) < 10 and 1 <= int(number) <= _MOST_PODS):
        problem = f"write NAME=PODS with 1 to {_MOST_PODS} pods, such as gpu=4"
    elif resource not in offered and resource != devices.GPU:
        known = sorted({"gpu", *(each.removeprefix(devices.PREFIX) for each in offered)})
        problem = f"this machine offers no device {name!r}; valid names are {', '.join(known)}"
    else:
        return resource, int(number)
    raise UsageError(f"shared device {text!r}: {problem}")


def _parse(text: str) -> DevicePattern:
    name, _, pattern = text.partition("=")
    resource = devices.resource_name(name)
    if not name or not pattern:
        problem = "write NAME=PATH, such as serial=/dev/ttyUSB*"
    elif message := names.label_key_problem(resource):
        problem = f"{name!r} is not a valid name: {message}"
    elif resource == devices.GPU:
        problem = "NVIDIA's GPUs are found without this option"
    elif not pattern.startswith("/"):
        problem = "the path must be absolute"
    elif "," in pattern or ":/" in pattern or "\0" in pattern:
        problem = "give one path, and repeat the option for more; a container sees a device at the same path"
    else:
        return DevicePattern(resource, pattern)
    raise UsageError(f"device {text!r}: {problem}")
