"""Parses `--device NAME=PATH`. The functions are pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from h9s.api.nodes import devices
from h9s.errors import UsageError
from h9s.syntax import names


class DevicePattern(NamedTuple):
    """One `--device` option: each device file that matches `pattern` is one unit of `resource`."""

    resource: str
    pattern: str


def parse_devices(texts: Iterable[str]) -> tuple[DevicePattern, ...]:
    """Return the patterns of the `--device` options, each once. Raises UsageError."""
    return tuple(dict.fromkeys(map(_parse, texts)))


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
