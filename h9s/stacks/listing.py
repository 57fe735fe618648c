"""Finds the stacks of a namespace, or of the whole cluster."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.rehearsals import is_rehearsal
from h9s.api.stacks.stack_history import HISTORY_LABEL
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import ForbiddenError
from h9s.stacks.members import WORKLOAD_KINDS, Stack, stack_of

if TYPE_CHECKING:
    from h9s.client.client import Client


async def list_stacks(client: Client, namespace: str, *, revision: int = 0) -> list[Stack]:
    """Return the stacks that the labels of workloads and claims name, ordered by namespace and name. An empty
    namespace means all, and the revision 0 means now."""
    listings = await gather_bounded(
        client.list(kind, namespace, label_selector=STACK_LABEL, revision=revision)
        for kind in (*WORKLOAD_KINDS, PersistentVolumeClaim)
    )
    places = {(each.metadata.namespace, stack_of(each)) for listing in listings for each in listing.items}
    return [Stack(name, space) for space, name in sorted(places) if name and not is_rehearsal(space)]


async def list_histories(
    client: Client, stacks: Sequence[Stack], *, revision: int = 0
) -> dict[tuple[str, str], ConfigMap] | None:
    """Return the ConfigMaps with the stacks' histories by namespace and name, or None if the user may not
    list them. The revision 0 means now."""
    if not stacks:
        return {}
    namespaces = {each.namespace for each in stacks}
    namespace = namespaces.pop() if len(namespaces) == 1 else ""
    selector = f"{HISTORY_LABEL}={stacks[0].name}" if len(stacks) == 1 else HISTORY_LABEL
    try:
        listing = await client.list(ConfigMap, namespace, label_selector=selector, revision=revision)
    except ForbiddenError:
        return None
    return {(each.metadata.namespace, each.metadata.name): each for each in listing.items}
