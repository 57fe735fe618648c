"""Warns when a stack joins the private network of another stack.

In Docker, any stack can join the network `backend` of the stack `shop` by the name `shop_backend`. Here, that
network stays private until its owner is deployed with `--share-networks backend`. So a deploy warns if all
of this holds:

1. One stack, the *owner*, has a network of its own.
2. Another stack, the *guest*, joins a shared network that has Docker's name for that one.
3. The owner is not on that shared network.

The stack that is being deployed may be the owner or the guest.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_names import OWN_NETWORK, SHARED_NETWORK, object_name
from h9s.compose.conversion.notes import LOST
from h9s.errors import ForbiddenError
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, list_labelled, stack_of

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class _Membership:
    """The fact that a stack has pods on a network."""

    stack: Stack
    network: str


async def unshared_networks(client: Client, stack: Stack, objects: Sequence[ApiObject]) -> list[str]:
    """Return a warning for each such network that the stack with these objects owns or joins.

    A user who cannot list all namespaces learns only of the stacks in this one.
    """
    other_stacks = f"{STACK_LABEL},{STACK_LABEL}!={stack.name}"
    try:
        others = await list_labelled(client, WORKLOAD_KINDS, "", other_stacks)
    except ForbiddenError:
        others = await list_labelled(client, WORKLOAD_KINDS, stack.namespace, other_stacks)
    as_owner = _warnings(owners=objects, guests=others)
    as_guest = _warnings(owners=others, guests=objects)
    return sorted(as_owner | as_guest)


def _warnings(*, owners: Sequence[ApiObject], guests: Sequence[ApiObject]) -> set[str]:
    guests_on = _stacks_by_shared_network(guests)
    owners_on = _stacks_by_shared_network(owners)
    warnings = set()
    for private in _memberships(owners, OWN_NETWORK):
        owner, network = private.stack, private.network
        docker_name = object_name(f"{owner.name}_{network}")
        if docker_name not in guests_on:
            continue
        # Stacks are compared by name alone. If one of this name shares the network, a second one in another
        # namespace, such as a restored copy, is not the one that the guests mean.
        if owner.name in owners_on.get(docker_name, ()):
            continue
        warnings.add(
            f"{LOST}: the network {network} of stack {owner.name} is private, so connections from and to"
            f" {', '.join(sorted(guests_on[docker_name]))} can be dropped: deploy {owner.arguments} with"
            f" --share-networks {network}, and name the networks that it shares already too"
        )
    return warnings


def _stacks_by_shared_network(objects: Iterable[ApiObject]) -> dict[str, set[str]]:
    """Return the names of the stacks that these objects put on each shared network."""
    stacks: dict[str, set[str]] = {}
    for membership in _memberships(objects, SHARED_NETWORK):
        stacks.setdefault(membership.network, set()).add(membership.stack.name)
    return stacks


def _memberships(objects: Iterable[ApiObject], label_prefix: str) -> set[_Membership]:
    """Return the networks that the pods of these workloads name in labels with this prefix."""
    memberships = set()
    for each in objects:
        if not isinstance(each, Workload) or not stack_of(each):
            continue
        for label in each.spec.template.metadata.labels:
            if label.startswith(label_prefix):
                stack = Stack(stack_of(each), each.metadata.namespace)
                memberships.add(_Membership(stack, network=label.removeprefix(label_prefix)))
    return memberships
