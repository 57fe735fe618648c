"""Pools: folders on further disks in which a machine keeps volumes. Pure.

A machine names its pools in its own settings, and its Node lists them. A claim or its class chooses one by
its name. From then on, the PersistentVolume says in which pool it is.

The howbelet's data directory is the *default pool*, which every node has. People call it `default`. In stored
objects and in the arguments of these functions it is "".
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import NamedTuple, TypeAlias

from h9s._pb.core_pb2 import Node
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, StorageClass

DEFAULT = "default"
#: On a claim: the pool for its new volume, in place of its class's. On a volume: the pool that it is in.
POOL = "h9s.io/pool"
#: The parameter of a StorageClass that names the pool for its new volumes.
PARAMETER = "pool"
#: On a Node: its pools.
NODE_POOLS = "h9s.io/pools"
#: A node with pools declares this feature. `NODE_POOLS` counts only then, because a howbelet of an earlier
#: release leaves the annotation in place, but replaces the features.
NODE_FEATURE = "StoragePools"
#: The condition of a node with a pool that cannot be used, or is full.
CONDITION = "StoragePoolProblem"
#: The controllers of servers below this feature level would put every volume into the default pool.
LEVEL = 16
#: The folder for local volumes, in a pool's directory.
LOCAL_FOLDER = "local-path"


class Pool(NamedTuple):
    """What a node says about one of its pools."""

    #: The folder of h9s in the pool.
    directory: str
    #: Why nothing can be read or written there, as the end of a sentence about the pool; "" if all is well.
    problem: str = ""
    #: How much volumes may still take.
    free_bytes: int = 0
    size_bytes: int = 0


#: The pools of one node by their names, without the default pool.
Pools: TypeAlias = Mapping[str, Pool]


def annotation(own: Pools) -> str:
    """Return the value of `NODE_POOLS`."""
    return json.dumps({name: pool._asdict() for name, pool in sorted(own.items())})


def of_node(node: Node) -> Pools:
    """Return the node's pools. It has none if their annotation is damaged."""
    if NODE_FEATURE not in node.status.declared_features:
        return {}
    try:
        return {
            name: Pool(str(it["directory"]), str(it["problem"]), int(it["free_bytes"]), int(it["size_bytes"]))
            for name, it in json.loads(node.metadata.annotations.get(NODE_POOLS, "{}")).items()
        }
    except (ValueError, TypeError, KeyError, AttributeError, OverflowError):
        return {}


def stored_name(name: str) -> str:
    """Return the name that a person has given as it is stored."""
    return "" if name == DEFAULT else name


def of_volume(volume: PersistentVolume) -> str:
    """Return the pool that the volume is in."""
    return volume.metadata.annotations.get(POOL, "")


def of_class(storage_class: StorageClass) -> str:
    """Return the pool that a class of a built-in provisioner names."""
    return stored_name(storage_class.parameters.get(PARAMETER, ""))


def for_claim(claim: PersistentVolumeClaim, storage_class: StorageClass) -> str:
    """Return the pool for the first volume of a claim."""
    return stored_name(claim.metadata.annotations.get(POOL) or of_class(storage_class))


def is_chosen(claim: PersistentVolumeClaim, storage_class: StorageClass) -> bool:
    """Return whether the claim or its class names a pool, which may be the default one."""
    return bool(claim.metadata.annotations.get(POOL) or storage_class.parameters.get(PARAMETER))


def after_change_of_class(pool: str, old: StorageClass, new: StorageClass) -> str:
    """Return the pool for a volume that is in `pool` and gets another class.

    That is the pool that the new class names. If it names none, the volume stays where it is, unless it was
    there because of its old class.
    """
    if old.metadata.name == new.metadata.name:
        return pool
    if PARAMETER in new.parameters or pool == of_class(old):
        return of_class(new)
    return pool


def problem(own: Pools, name: str) -> str:
    """Return why a node with these pools cannot use the volumes of this pool; "" if it can."""
    if not name:
        return ""
    if name not in own:
        return f"it has no pool {name}" + (f", only {', '.join(sorted(own))}" if own else "")
    return f"its pool {name} {own[name].problem}" if own[name].problem else ""


def is_blamed(text: str, name: str) -> bool:
    """Return whether the text quotes what `problem` says about a pool that the node has."""
    return bool(name) and f"its pool {name} " in text


def obstacle(own: Pools, name: str) -> str:
    """Return why a node with these pools cannot take a new volume in this pool; "" if it can."""
    if why := problem(own, name):
        return why
    return f"its pool {name} is full" if name and not own[name].free_bytes else ""


def unknown(nodes: Iterable[Node], name: str) -> str:
    """Return a sentence that says that none of the nodes has the pool, or "" if one has it."""
    if not name:
        return ""
    names = {each for node in nodes for each in of_node(node)}
    if name in names:
        return ""
    if names:
        return f"no node has a pool named {name}: the pools are {', '.join(sorted({*names, DEFAULT}))}"
    return f"no node has a pool named {name}: name it under `pools` in /etc/h9s/config.yaml of a machine"
