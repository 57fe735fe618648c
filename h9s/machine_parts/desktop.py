"""Recognizes Docker Desktop, which also answers on Linux and in WSL."""

from __future__ import annotations

from collections.abc import Mapping

PROBLEM = "Docker Desktop keeps containers in a virtual machine, where probes and Services cannot reach them"
REMEDY = (
    "quit it, or turn its WSL integration off, and install the Docker Engine (apt install docker.io); or"
    " choose plain processes without images and isolation: --runtime process"
)


def is_desktop(info: Mapping[str, object]) -> bool:
    """Return whether the engine that has answered GET /info with `info` is Docker Desktop."""
    return str(info.get("OperatingSystem")).startswith("Docker Desktop")
