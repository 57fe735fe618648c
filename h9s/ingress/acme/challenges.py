"""Passes the pending HTTP-01 challenges to every howbe-ingress, and reports which machines answer them.

The howbe-ingress that orders a certificate publishes the challenges in a Lease. Each howbe-ingress, also
one without --acme-email, gives them to its HAProxy, and then writes the revision of that Lease into an
annotation of its Node.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NoReturn

from h9s._pb import coordination_pb2, core_pb2, meta_pb2
from h9s.api.ingress.acme import CHALLENGE_LEASE, NAMESPACE
from h9s.client import Client
from h9s.client.caches.object_watches import ObjectReader
from h9s.errors import ConflictError, H9sError

logger = logging.getLogger(__name__)

PATH = "/.well-known/acme-challenge/"
#: On the Lease h9s-acme: the key authorizations, separated by spaces.
CHALLENGES_ANNOTATION = "h9s.io/acme-challenges"
#: On Nodes: the revision of the Lease that the machine answers.
_ANSWERED_PREFIX = "h9s.io/acme-answered-"
#: A token and the thumbprint of the account's key. Nothing else may get into HAProxy's configuration.
KEY_AUTHORIZATION = re.compile(r"[A-Za-z0-9_-]{1,256}\.[A-Za-z0-9_-]{43}")
_RETRY_SECONDS = 2.0


def answers_in(lease: coordination_pb2.Lease) -> dict[str, str]:
    """Return the answers to the challenges in the Lease, by the path of their request."""
    words = lease.metadata.annotations.get(CHALLENGES_ANNOTATION, "").split()
    return {PATH + word.partition(".")[0]: word for word in words if KEY_AUTHORIZATION.fullmatch(word)}


def answered_annotation(class_names: Collection[str]) -> str:
    """Return the name of the Node's annotation for the howbe-ingress that serves these IngressClasses.

    A machine may have a howbe-ingress for each class, so the name has a hash of the alphabetically first one.
    """
    return _ANSWERED_PREFIX + hashlib.sha256(min(class_names).encode()).hexdigest()[:8]


def answered_revision(node: core_pb2.Node, annotation: str) -> int | None:
    """Return the revision of the challenges that a node's machine answers, or 0 if it answers none. Return
    None if it has never said."""
    text = node.metadata.annotations.get(annotation, "")
    return int(text) if re.fullmatch(r"[0-9]{1,19}", text) else None


def silent_addresses(
    addresses: Iterable[str], machines: Sequence[tuple[Collection[str], int | None]], revision: int
) -> list[str]:
    """Return those of the addresses that do not answer the challenges of this revision yet. `machines` has
    the addresses of each machine, and its `answered_revision`. Machines may share a virtual address."""

    def is_silent(address: str) -> bool:
        revisions = [answered for own, answered in machines if address in own and answered is not None]
        return min(revisions, default=0) < revision

    return sorted(filter(is_silent, set(addresses)))


async def publish(client: Client, key_authorizations: Collection[str]) -> int:
    """Make these the pending challenges, and return their revision. Raises H9sError."""
    stored, _ = await client.look_up(coordination_pb2.Lease, CHALLENGE_LEASE, NAMESPACE)
    lease = stored or coordination_pb2.Lease(
        metadata=meta_pb2.ObjectMeta(name=CHALLENGE_LEASE, namespace=NAMESPACE)
    )
    text = " ".join(sorted(key_authorizations))
    if lease.metadata.annotations.get(CHALLENGES_ANNOTATION, "") != text:
        lease.metadata.annotations[CHALLENGES_ANNOTATION] = text
        lease = await (client.create if stored is None else client.update)(lease)
    return int(lease.metadata.resource_version or 0)


class ChallengeResponder:
    """The challenges that this machine answers."""

    def __init__(
        self, client: Client, objects: ObjectReader, *, node_name: str, class_names: Collection[str]
    ) -> None:
        self._annotation = answered_annotation(class_names)
        self._client = client
        self._objects = objects
        self._node_name = node_name
        #: The revision of the Lease that `answers` come from, or 0 if there are no answers.
        self._revision = 0
        #: The revision of the answers that HAProxy has, or None before its first configuration.
        self._applied: int | None = None
        self._changed = asyncio.Event()
        #: The answers to the pending challenges, by the path of the request.
        self.answers: Mapping[str, str] = {}

    async def read(self) -> None:
        """Update `answers`. They stay as they are while the apiservers are unavailable."""
        try:
            # `user` is only the name under which the reader reports later changes of the Lease.
            lease = await self._objects.get(
                coordination_pb2.Lease, NAMESPACE, CHALLENGE_LEASE, user=CHALLENGE_LEASE
            )
        except H9sError as error:
            # The watch reports when it can be read again.
            logger.warning("cannot read the pending challenges: %s", error.message)
            return
        self.answers = {} if lease is None else answers_in(lease)
        self._revision = int(lease.metadata.resource_version) if lease is not None and self.answers else 0

    def mark_applied(self) -> None:
        """Record that HAProxy has `answers` now."""
        if self._applied != self._revision:
            self._applied = self._revision
            self._changed.set()

    async def run(self) -> NoReturn:
        """Keep the Node's annotation current, until cancelled."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            try:
                await self._annotate(self._applied or 0)
            except ConflictError:
                self._changed.set()
            except H9sError as error:
                logger.warning("cannot annotate node %s: %s", self._node_name, error.message)
                await asyncio.sleep(_RETRY_SECONDS)
                self._changed.set()

    async def _annotate(self, revision: int) -> None:
        node, _ = await self._client.look_up(core_pb2.Node, self._node_name)
        if node is None or answered_revision(node, self._annotation) == revision:
            return
        node.metadata.annotations[self._annotation] = str(revision)
        await self._client.update(node)
