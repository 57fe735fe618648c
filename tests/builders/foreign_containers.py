"""Builds the containers that a node's Docker has outside of h9s."""

from __future__ import annotations

from typing import Any

from h9s._pb.meta_pb2 import ForeignContainer


def foreign_container(name: str, *mounts: str, **fields: Any) -> ForeignContainer:
    """Return a container that runs, unless it has a `restart_policy`. A mount is `PATH` or `PATH:ro`."""
    made = ForeignContainer(id=f"id-{name}", name=name, runs="restart_policy" not in fields, **fields)
    for mount in mounts:
        made.mounts.add(source=mount.removesuffix(":ro"), writes=not mount.endswith(":ro"))
    return made
