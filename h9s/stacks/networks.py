"""Finds stacks that join the private network of another one, by Docker's name for it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_names import OWN_NETWORK, SHARED_NETWORK, object_name
from h9s.compose.conversion.notes import LOST
from h9s.errors import ForbiddenError
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, list_labelled, stack_of

if TYPE_CHECKING:
    from h9s.client.client import Client


async def unshared_networks(client: Client, stack: Stack, objects: Sequence[ApiObject]) -> list[str]:
    """Return a warning for each such network that the stack owns or joins. A user who cannot list all
    namespaces learns only of the stacks in this one."""
    selector = f"{STACK_LABEL},{STACK_LABEL}!={stack.name}"
    try:
        others = await list_labelled(client, WORKLOAD_KINDS, "", selector)
    except ForbiddenError:
        others = await list_labelled(client, WORKLOAD_KINDS, stack.namespace, selector)
    return sorted({*_warnings(objects, others), *_warnings(others, objects)})


def _warnings(owners: Sequence[ApiObject], guests: Sequence[ApiObject]) -> Iterator[str]:
    joined: dict[str, set[str]] = {}
    for stack, network in _networks(guests, SHARED_NETWORK):
        joined.setdefault(network, set()).add(stack.name)
    # A stack of the same name in another namespace, such as a restored copy, is not the one that is meant.
    shared = {(stack.name, network) for stack, network in _networks(owners, SHARED_NETWORK)}
    for owner, network in _networks(owners, OWN_NETWORK):
        name = object_name(f"{owner.name}_{network}")
        if name in joined and (owner.name, name) not in shared:
            yield (
                f"{LOST}: the network {network} of stack {owner.name} is private, so connections from and to"
                f" {', '.join(sorted(joined[name]))} can be dropped: deploy {owner.arguments} with"
                f" --share-networks {network}, and name the networks that it shares already too"
            )


def _networks(objects: Iterable[ApiObject], prefix: str) -> set[tuple[Stack, str]]:
    return {
        (Stack(stack_of(each), each.metadata.namespace), label.removeprefix(prefix))
        for each in objects
        if isinstance(each, Workload) and stack_of(each)
        for label in each.spec.template.metadata.labels
        if label.startswith(prefix)
    }
