"""The Lease that stands for a sign-in link, and then for its session. Pure.

Nothing in it lets a reader sign in: it has only hashes of secrets. Nor can a writer make a session, because
the CA's key has signed whose link it is, and only apiservers create it. Deleting it ends the link or the
session.
"""

from __future__ import annotations

import hashlib
import re

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.coordination_pb2 import Lease
from h9s.api.kinds import Kind, kind_of
from h9s.api.objects import collection_prefix, decode, object_key
from h9s.apiserver import stored_objects
from h9s.client.election import NAMESPACE
from h9s.store.model import KeyValue
from h9s.store.protocol import View

#: Its value is `link` or `session`.
LABEL = "h9s.io/sign-in"
#: See `Tokens.sign_link`.
SIGNED_LINK = "h9s.io/signed-link"
_ATTEMPT = "h9s.io/attempt-sha256"
_PREFIX = "session-"
_NAME = re.compile(rf"{_PREFIX}[0-9a-f]{{32}}")
_KIND = kind_of(Lease)


def name_for(code: str) -> str:
    """Return the name of the Lease of a link."""
    return _PREFIX + _digest(code.encode())


def is_reserved(kind: Kind, namespace: str, name: str) -> bool:
    """Return whether only apiservers may create the object: a copy of a deleted Lease would be an unused
    link."""
    return kind is _KIND and namespace == NAMESPACE and _NAME.fullmatch(name) is not None


def find(view: View, name: str) -> Lease | None:
    """Return the Lease of this name."""
    return stored_objects.find(view, Lease, NAMESPACE, name)


def all_in(view: View) -> list[Lease]:
    """Return the Leases of all links and sessions."""
    leases = map(_decode, view.scan(collection_prefix(_KIND, NAMESPACE) + _PREFIX))
    return [lease for lease in leases if LABEL in lease.metadata.labels]


def for_link(name: str, *, holder: str, signed_link: str, now: int, expires_at: int) -> Lease:
    """Return the Lease of a new link."""
    lease = Lease()
    lease.metadata.namespace, lease.metadata.name = NAMESPACE, name
    lease.metadata.labels[LABEL] = "link"
    lease.metadata.annotations[SIGNED_LINK] = signed_link
    lease.spec.holder_identity = holder
    lease.spec.acquire_time.seconds = now
    _renew(lease, now, expires_at)
    return lease


def redeemed(link: Lease, attempt: bytes, *, now: int, expires_at: int) -> Lease:
    """Return the Lease of the session that a link becomes. As an update, it fails if the link has changed."""
    lease = Lease()
    lease.CopyFrom(link)
    lease.metadata.labels[LABEL] = "session"
    lease.metadata.annotations[_ATTEMPT] = _digest(attempt)
    _renew(lease, now, expires_at)
    return lease


def is_unused(view: View, lease: Lease) -> bool:
    """Return whether the Lease was never changed. Restoring its first content therefore does not make a link
    new again."""
    found = view.get(object_key(_KIND, NAMESPACE, lease.metadata.name))
    return found is not None and found.mod_revision == found.create_revision


def is_redeemed_by(lease: Lease, attempt: bytes) -> bool:
    """Return whether this attempt has used the link."""
    return lease.metadata.annotations.get(_ATTEMPT) == _digest(attempt)


def end_of(lease: Lease) -> int:
    """Return when the link or the session expires, in seconds since 1970."""
    return lease.spec.renew_time.seconds + lease.spec.lease_duration_seconds


def _renew(lease: Lease, now: int, expires_at: int) -> None:
    lease.spec.renew_time.CopyFrom(Timestamp(seconds=now))
    lease.spec.lease_duration_seconds = max(expires_at - now, 1)


def _decode(found: KeyValue) -> Lease:
    lease = decode(_KIND, found.value, found.mod_revision)
    assert isinstance(lease, Lease)
    return lease


def _digest(secret: bytes) -> str:
    return hashlib.sha256(secret).hexdigest()[:32]
