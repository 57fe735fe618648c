"""Decides which devices a pod holds, and which of them each of its containers gets. The functions are pure.

A pod holds as many devices as the scheduler has counted for it, from the start of its first container until
it has ended. Each container has fixed positions among them. Containers that run at the same time never share
a position; an init container uses those of the containers that start after it. The devices of one pod all
differ, also if it shares them with other pods.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from h9s._pb import core_pb2
from h9s.api.nodes import devices
from h9s.syntax import quantity


class Device(NamedTuple):
    """One device of the machine.

    `name` is the path that matched, or a GPU's UUID. `identity` is the same with links resolved. `group` is
    the group whose members may use the device, or 0 if there is none.
    """

    name: str
    identity: str
    group: int = 0


class Hold(NamedTuple):
    """A pod's use of a device. `limit` is how many pods may use the device while this one does."""

    identity: str
    limit: float


def busy_devices(holds: Sequence[Hold], limit: float) -> set[str]:
    """Return the identities of the devices that have no place for one more pod, which has this `limit`."""
    users = Counter(each.identity for each in holds)
    return {each.identity for each in holds if users[each.identity] >= min(limit, each.limit)}


def least_used_first(present: Iterable[Device], holds: Iterable[Hold]) -> list[Device]:
    """Return the devices in the order in which they are given out, which spreads the pods over them."""
    users = Counter(each.identity for each in holds)
    return sorted(present, key=lambda device: users[device.identity])


def device_count(pod: core_pb2.Pod, resource: str) -> int:
    """Return how many devices of the resource the pod holds."""
    return max((each.stop for each in positions(pod, resource).values()), default=0)


def positions(pod: core_pb2.Pod, resource: str) -> dict[str, range]:
    """Return the positions of each container's devices among those of the pod, by the container's name."""
    by_container, taken = {}, 0
    for container in pod.spec.init_containers:
        by_container[container.name] = range(taken, taken + _count(container, resource))
        # A sidecar keeps running, so it keeps its positions.
        if container.restart_policy == "Always":
            taken = by_container[container.name].stop
    for container in pod.spec.containers:
        by_container[container.name] = range(taken, taken + _count(container, resource))
        taken = by_container[container.name].stop
    return by_container


def assign(
    held: Sequence[Device], *, count: int, needed: range, present: Sequence[Device], busy: Collection[str]
) -> list[Device] | None:
    """Return the pod's `count` devices, of which those at the `needed` positions are present, or None if
    there are too few.

    `needed` are the positions of the container that is about to start. `present` are the machine's devices,
    `held` those that the pod has so far, and `busy` the identities of those of other pods. A device keeps its
    position while its name exists, so a container that restarts gets the same one.
    """
    if count > len(held) + len(present):
        return None
    # Positions that this container does not need keep their devices, even unplugged ones. Each needed
    # position keeps its device if that is present. Free devices then fill the empty positions.
    kept = {position: device for position, device in enumerate(held) if position not in needed}
    taken = {*busy, *(device.identity for device in kept.values())}
    names = {device.name for device in kept.values()}
    free_by_name = {one.name: one for one in present if one.identity not in taken and one.name not in names}
    for position, device in enumerate(held):
        if position in needed and device.name in free_by_name:
            kept[position] = free_by_name.pop(device.name)
    empty = [position for position in range(count) if position not in kept]
    if len(empty) > len(free_by_name):
        return None
    kept.update(zip(empty, free_by_name.values(), strict=False))
    return [kept[position] for position in range(count)]


def variable_name(resource: str) -> str:
    """Return the environment variable that tells a container its devices, such as `H9S_DEVICE_SERIAL`."""
    return "H9S_DEVICE_" + re.sub(r"\W", "_", resource.removeprefix(devices.PREFIX)).upper()


def extended_capacity(
    stored: Mapping[str, str],
    present: Mapping[str, Sequence[Device]],
    retired: Collection[str],
    shares: Mapping[str, int],
) -> dict[str, str]:
    """Return the node's extended resources: its devices, and what others have put into its `stored` capacity.
    `retired` are the resources that the howbelet no longer offers, and `shares` says how many pods may
    share a device."""
    # Only extended resources have a "/" in their names, unlike `cpu` or `memory`.
    others = {name: amount for name, amount in stored.items() if "/" in name and name not in retired}
    return others | {name: str(len(found) * shares.get(name, 1)) for name, found in present.items()}


def _count(container: core_pb2.Container, resource: str) -> int:
    return quantity.byte_count(container.resources.limits.get(resource) or "0")
