"""Reads and writes the objects in which the cluster keeps its settings, with the caller's rights.

A *group* is a set of related settings, and its name is called its *section*. Its *place* says in which
objects its values are stored.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from h9s._pb.api_pb2 import Operation
from h9s._pb.cluster_settings_pb2 import MachineReport
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.cluster.cluster_settings import read_cluster_settings, read_machine_reports
from h9s.client.objects.updates import read_merge_write
from h9s.errors import ForbiddenError, InvalidError
from h9s.settings import places
from h9s.settings.document import MACHINES, InForce
from h9s.settings.schema import Group, Place
from h9s.settings.table import GROUPS


async def read_settings(client: Client) -> InForce:
    """Read all settings. A section that the caller may not read, or whose object is wrong, gets a problem."""
    objects, values, problems = {}, {}, {}
    # Several groups may be stored in one object. They get the same copy of it, so that one commit can
    # change them all.
    known: dict[tuple[Any, ...], list[Any]] = {}
    for section, group in GROUPS.items():
        key = (group.place.kind, group.place.namespace, group.place.name)
        try:
            if key not in known:
                known[key] = await _objects_of(client, group)
            objects[group.place] = known[key]
            values[section] = places.read(group, known[key])
        except (ForbiddenError, InvalidError) as error:
            problems[section] = error.message
    machines: list[MachineReport] = []
    try:
        machines = await read_machine_reports(client, await read_cluster_settings(client))
    except ForbiddenError as error:
        problems[MACHINES] = error.message
    return InForce(objects, values, problems, machines)


async def _objects_of(client: Client, group: type[Group]) -> list[Any]:
    found: list[Any] = []
    for place in places.places_to_read(group):
        if not place.name:
            found += (await client.list(place.kind)).items
            continue
        stored, _ = await client.look_up(place.kind, place.name, place.namespace)
        if stored is not None:
            found.append(stored)
    return found


async def save_settings(client: Client, group: type[Group], values: Group | None) -> None:
    """Replace all values of a group whose place `is_optional`; None turns it off. Raises H9sError."""

    async def write(before: list[Any]) -> None:
        after = []
        if values is not None:
            after = copy.deepcopy(before)
            places.write(values, list(group.fields.values()), after)
        if writes := list(writes_between({group.place: before}, {group.place: after})):
            await client.commit(writes)

    await read_merge_write(client, partial(_objects_of, client, group), write)


def writes_between(
    before: Mapping[Place, Sequence[Any]], after: Mapping[Place, Sequence[Any]]
) -> Iterator[Operation]:
    """Yield the operations that store the changed objects. Each fails if its object has changed since."""
    # Several places may share one object, which must be written only once.
    written = []
    for place, objects in after.items():
        olds = {each.metadata.name: each for each in before[place]}
        for new in objects:
            old = olds.pop(new.metadata.name, None)
            if new == old or new in written:
                continue
            written.append(new)
            if old is None:
                yield operations.create(new)
            elif place.immutable:
                # An immutable object cannot be updated, so it is deleted and created again.
                fresh = copy.deepcopy(new)
                fresh.metadata.Clear()
                fresh.metadata.name, fresh.metadata.namespace = place.name, place.namespace
                yield operations.delete_unchanged(old)
                yield operations.create(fresh)
            else:
                yield operations.update(new)
        for old in olds.values():
            yield operations.delete_unchanged(old)
