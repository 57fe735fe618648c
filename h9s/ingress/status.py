"""Writes the addresses at which Ingresses are reached into their status.

Several machines may serve the same Ingresses, and each writes its own addresses. Those of nodes that are not
ready, or whose HAProxy fails, are removed. All machines use the same rule and the same data; otherwise two of
them would overwrite each other for ever.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import NoReturn

from h9s._pb import core_pb2, networking_pb2
from h9s.api import conditions
from h9s.api.cluster.components import INGRESS_CONTROLLER_READY, READY
from h9s.api.ingress.ingress_ports import has_given_up_ports
from h9s.api.ingress.routing.rules import Key
from h9s.client import Client
from h9s.errors import ConflictError, H9sError, NotFoundError
from h9s.ingress.change_tracker import ChangeTracker
from h9s.ingress.controller import Controller

logger = logging.getLogger(__name__)

#: On Nodes: where the machine accepts requests, if not at the node's own addresses. Separated by commas.
ADDRESSES_ANNOTATION = "h9s.io/ingress-addresses"
_RETRY_SECONDS = 2.0


def addresses_of(node: core_pb2.Node) -> list[str]:
    """Return where a node's machine accepts requests: the addresses in its annotation, else its external
    addresses, else its internal ones."""
    if annotated := node.metadata.annotations.get(ADDRESSES_ANNOTATION):
        return annotated.split(",")
    for kind in ("ExternalIP", "InternalIP"):
        if found := [each.address for each in node.status.addresses if each.type == kind]:
            return found
    return []


def with_annotation(
    node: core_pb2.Node, addresses: Collection[str], others: Mapping[str, Collection[str]] | None = None
) -> core_pb2.Node | None:
    """Return the Node with these addresses in its annotation, or None if nothing changes.

    `others` has the values of further annotations, by name. An empty list removes its annotation.
    """
    updated = core_pb2.Node()
    updated.CopyFrom(node)
    for name, values in {ADDRESSES_ANNOTATION: addresses, **(others or {})}.items():
        updated.metadata.annotations.pop(name, None)
        if values:
            updated.metadata.annotations[name] = ",".join(values)
    return None if updated == node else updated


def allowed_addresses(nodes: Iterable[core_pb2.Node]) -> tuple[set[str], set[str]]:
    """Return the addresses of the ready nodes, and those of all nodes."""
    nodes = list(nodes)
    ready = {address for node in nodes if is_ready(node) for address in addresses_of(node)}
    return ready, {address for node in nodes for address in addresses_of(node)}


def with_addresses(
    ingress: networking_pb2.Ingress,
    own: Collection[str],
    *,
    allowed: tuple[Collection[str], Collection[str]],
    is_ours: bool,
) -> networking_pb2.Ingress | None:
    """Return the Ingress with the correct status; None if nothing changes. `own` are this machine's
    addresses. `allowed` is the result of `allowed_addresses`; without a ready node, those of all nodes are
    used. `is_ours` says whether this machine serves the Ingress; if not, its addresses are removed."""
    current = [each.ip for each in ingress.status.load_balancer.ingress if each.ip]
    if is_ours:
        known = {*current, *own}
        ready, all_nodes = allowed
        wanted = sorted(known.intersection(ready) or known.intersection(all_nodes))
    else:
        wanted = [address for address in current if address not in own]
    if wanted == current:
        return None
    updated = networking_pb2.Ingress()
    updated.CopyFrom(ingress)
    del updated.status.load_balancer.ingress[:]
    for address in wanted:
        updated.status.load_balancer.ingress.add(ip=address)
    return updated


def is_ready(node: core_pb2.Node) -> bool:
    """Return whether the node's condition Ready is true, and its howbe-ingress is on and reports no
    problem."""
    own = conditions.get(node.status.conditions, INGRESS_CONTROLLER_READY)
    # Without that condition, only an annotation can say that no howbe-ingress listens on the node.
    is_out_of_service = has_given_up_ports(node) if own is None else own.status == "False"
    return conditions.is_true(node.status.conditions, READY) and not is_out_of_service


class StatusSyncer:
    """Keeps the status of all Ingresses of this controller correct."""

    def __init__(
        self,
        client: Client,
        tracker: ChangeTracker,
        controller: Controller,
        *,
        node_name: str,
        addresses: Sequence[str],
        announced: Callable[[], Mapping[str, Collection[str]]] = dict,
    ) -> None:
        """Follow the nodes and the Ingresses. `addresses` are where this machine is reached; without any, it
        is reached at its node's addresses. `announced` returns the values of further annotations for the
        Node, by name, such as the ports at which this machine listens."""
        self._announced = announced
        self._client = client
        self._tracker = tracker
        self._controller = controller
        self._node_name = node_name
        self._addresses = addresses
        #: The uid of the Node whose annotation was checked, and what was announced then.
        self._annotated: tuple[str, Mapping[str, Collection[str]]] | None = None
        #: The Ingresses that this machine served at the last sync. One that it no longer serves loses this
        #: machine's addresses.
        self._published: set[Key] = set()
        self._changed = asyncio.Event()
        tracker.on_nodes_or_ingresses(self._changed.set)

    async def run(self) -> NoReturn:
        """Keep the statuses correct, until cancelled."""
        await self._tracker.wait_for_sync()
        while self._controller.rules is None:
            await self._controller.rules_changed.wait()
        while True:
            self._controller.rules_changed.clear()
            self._changed.clear()
            if not await self._sync():
                await asyncio.sleep(_RETRY_SECONDS)
                continue
            events = (self._changed, self._controller.rules_changed)
            waiting = [asyncio.create_task(event.wait()) for event in events]
            try:
                await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in waiting:
                    task.cancel()

    async def _sync(self) -> bool:
        """Write all changes. Return False if a retry is needed."""
        rules = self._controller.rules
        assert rules is not None
        node = self._tracker.nodes.get("", self._node_name)
        if node is not None and (node.metadata.uid, self._announced()) != self._annotated:
            return await self._annotate(node)
        ours = set(rules.ingresses)
        allowed = allowed_addresses(self._tracker.nodes.items())
        own = [] if node is None else addresses_of(node)
        for key in ours | self._published:
            ingress = self._tracker.ingresses.get(*key)
            if ingress is None:
                self._published.discard(key)
                continue
            updated = with_addresses(ingress, own, allowed=allowed, is_ours=key in ours)
            if updated is None:
                continue
            try:
                await self._client.update_status(updated)
            except (ConflictError, NotFoundError):
                # The Ingress has changed meanwhile: the informer will report that.
                continue
            except H9sError as error:
                logger.warning("cannot update the status of ingress %s/%s: %s", *key, error.message)
                return False
        self._published = ours
        return True

    async def _annotate(self, node: core_pb2.Node) -> bool:
        """Write this machine's addresses into the Node's annotation, for all howbe-ingresses. This is done
        again only for a new Node or when `announced` changes, because a newer process on this machine may
        have written other addresses. Return False if a retry is needed."""
        announced = self._announced()
        updated = with_annotation(node, self._addresses, announced)
        try:
            if updated is None:
                # The informer will have no change to report, so start the next sync from here.
                self._changed.set()
            else:
                await self._client.update(updated)
        except (ConflictError, NotFoundError):
            # The Node has changed meanwhile: the informer will report that.
            return True
        except H9sError as error:
            logger.warning("cannot annotate node %s: %s", self._node_name, error.message)
            return False
        # The informer will report the changed Node; then the status follows.
        self._annotated = node.metadata.uid, announced
        return True
