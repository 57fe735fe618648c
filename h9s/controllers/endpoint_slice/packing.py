"""Distributes endpoints over EndpointSlices, and writes as few slices as possible.

An endpoint stays in its slice. New endpoints go into slices that are written anyway, then into the fullest
slice that can take all remaining ones, then into new slices. Slices are never merged, so a change of one
endpoint changes one slice.
"""

from __future__ import annotations

import copy
import hashlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count

from h9s._pb import services_pb2
from h9s.api.kinds import ApiObject
from h9s.api.network.services import MANAGED_BY_LABEL, SERVICE_NAME_LABEL
from h9s.api.objects import is_controlled_by, new_controller_ref
from h9s.controllers.endpoint_slice.values import (
    EndpointId,
    EndpointValue,
    Group,
    Groups,
    group_of,
    read_endpoint,
    write_endpoint,
    write_ports,
)

#: The maximum number of endpoints in a slice.
MAX_ENDPOINTS = 100


@dataclass(frozen=True)
class SliceOwner:
    """The owner of slices: the Service or Endpoints object. `service` is the Service's name, `managed_by` is
    the value of the managed-by label, and `labels` are further labels of the slices."""

    obj: ApiObject
    service: str
    managed_by: str
    labels: Mapping[str, str]


@dataclass
class SliceWrite:
    """One slice to write: `before` is None for a new slice, `after` for one to delete. `newly_ready` are the
    endpoints that were not listed as ready before."""

    before: services_pb2.EndpointSlice | None
    after: services_pb2.EndpointSlice | None
    newly_ready: list[EndpointValue] = field(default_factory=list)


def writes(
    owner: SliceOwner,
    wanted: Groups,
    slices: Sequence[services_pb2.EndpointSlice],
    *,
    is_taken: Callable[[str], bool],
) -> Iterator[SliceWrite]:
    """Yield the writes that bring `slices`, the existing ones of this Service, to the wanted endpoints.
    Deletions come last. `is_taken` says whether any slice with a given name exists."""
    own = [each for each in slices if is_controlled_by(each, owner.obj)]
    # Slices that the owner does not control are deleted, and so are its own slices of a group that has no
    # endpoints any more.
    leftovers = [each for each in slices if not is_controlled_by(each, owner.obj)]
    by_group: dict[Group, list[services_pb2.EndpointSlice]] = {group: [] for group in wanted}
    for each in sorted(own, key=lambda each: each.metadata.name):
        group = group_of(each)
        if wanted.get(group):
            by_group[group].append(each)
        else:
            leftovers.append(each)
    labels = _labels(owner)
    emptied: list[SliceWrite] = []
    names = _names(owner, is_taken)
    for group, endpoints in wanted.items():
        for planned in _distribute(by_group[group], endpoints, labels):
            if not planned.endpoints:
                emptied.append(SliceWrite(planned.slice, None))
            elif planned.is_changed:
                name = next(names) if planned.slice is None else ""
                yield planned.write(owner, group, labels, name)
    yield from emptied
    yield from (SliceWrite(each, None) for each in leftovers)


@dataclass
class _Slice:
    """A slice whose content is being planned. `slice` is None for a new one. `stored` are the endpoints that
    it has now, and `endpoints` those that it will have."""

    slice: services_pb2.EndpointSlice | None
    stored: list[EndpointValue]
    endpoints: list[EndpointValue]
    is_changed: bool

    @property
    def free(self) -> int:
        return MAX_ENDPOINTS - len(self.endpoints)

    def take(self, new: list[EndpointValue]) -> None:
        """Move endpoints from the front of `new` into this slice until it is full."""
        taken = new[: max(0, self.free)]
        if taken:
            del new[: len(taken)]
            self.endpoints += taken
            self.is_changed = True

    def write(self, owner: SliceOwner, group: Group, labels: Mapping[str, str], name: str) -> SliceWrite:
        """Return the write that stores the planned endpoints. `name` is used only for a new slice."""
        if self.slice is None:
            after = services_pb2.EndpointSlice(address_type=group.address_type)
            after.metadata.namespace, after.metadata.name = owner.obj.metadata.namespace, name
            after.metadata.owner_references.append(new_controller_ref(owner.obj))
            write_ports(after, group.ports)
        else:
            after = copy.deepcopy(self.slice)
            del after.endpoints[:]
        after.metadata.labels.clear()
        after.metadata.labels.update(labels)
        for endpoint in self.endpoints:
            write_endpoint(after.endpoints.add(), endpoint)
        were_ready = {endpoint.id for endpoint in self.stored if endpoint.ready}
        newly_ready = [
            endpoint for endpoint in self.endpoints if endpoint.ready and endpoint.id not in were_ready
        ]
        return SliceWrite(self.slice, after, newly_ready)


def _distribute(
    slices: Sequence[services_pb2.EndpointSlice],
    wanted: Mapping[EndpointId, EndpointValue],
    labels: Mapping[str, str],
) -> list[_Slice]:
    """Distribute the endpoints of one group over slices."""
    unplaced = dict(wanted)
    planned = []
    for each in slices:
        stored = [read_endpoint(endpoint) for endpoint in each.endpoints]
        kept = [unplaced.pop(endpoint.id) for endpoint in stored if endpoint.id in unplaced]
        planned.append(_Slice(each, stored, kept, kept != stored or each.metadata.labels != labels))
    new = sorted(unplaced.values(), key=lambda endpoint: (endpoint.target.name, endpoint.id))
    for candidate in planned:
        if candidate.is_changed:
            candidate.take(new)
    while new:
        large_enough = [candidate for candidate in planned if candidate.free >= len(new)]
        if large_enough:
            candidate = min(large_enough, key=lambda candidate: candidate.free)
        else:
            candidate = _Slice(None, [], [], is_changed=True)
            planned.append(candidate)
        candidate.take(new)
    return planned


def _labels(owner: SliceOwner) -> dict[str, str]:
    return {**owner.labels, SERVICE_NAME_LABEL: owner.service, MANAGED_BY_LABEL: owner.managed_by}


def _names(owner: SliceOwner, is_taken: Callable[[str], bool]) -> Iterator[str]:
    """Yield names for new slices. They are derived from the owner: two controllers that decide on the same
    state choose the same name, so that one of the commits fails."""
    for number in count():
        digest = hashlib.sha256(f"{owner.managed_by}/{owner.obj.metadata.uid}/{number}".encode()).hexdigest()
        name = f"{owner.service}-{digest[:8]}"
        if not is_taken(name):
            yield name
