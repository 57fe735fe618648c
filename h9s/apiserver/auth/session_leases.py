"""The Lease that stands for a sign-in link of the web page, and then for its session. Pure.

1. A sign-in link contains a random secret, the code. An apiserver stores a Lease that is named after a hash
   of the code (`for_link`).
2. A browser opens the link. Its gateway sends the code to the leader, together with a random attempt id that
   stays the same when the gateway retries the call.
3. The leader updates the Lease with a hash of the attempt id (`redeemed`), and returns the token of the
   session. From then on, the code works only for retries with that attempt id.
4. Deleting the Lease ends the link or the session.

Users may have permissions for Leases, but must not get a session by them. Reading the Lease does not help,
because it has only hashes of the code and the attempt id. Writing it does not help either: the link's owner
is signed with the CA's key, and only apiservers may create such a Lease.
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

#: Marks the Leases of sign-in links and their sessions. Its value is `link` or `session`.
LABEL = "h9s.io/sign-in"
#: The annotation with the link's owner and expiry, signed with the CA's key. It proves that an apiserver has
#: made the link.
SIGNED_LINK = "h9s.io/signed-link"
#: The annotation with a hash of the attempt id of the sign-in that has used the link.
_ATTEMPT = "h9s.io/attempt-sha256"
_PREFIX = "session-"
_NAME = re.compile(rf"{_PREFIX}[0-9a-f]{{32}}")
_KIND = kind_of(Lease)


def name_for(code: str) -> str:
    """Return the name of the Lease of the link with this code."""
    return _PREFIX + _digest(code.encode())


def is_reserved(kind: Kind, namespace: str, name: str) -> bool:
    """Return whether only apiservers may create the object. Otherwise somebody could create the Lease of a
    used link again from a copy, and the link would work a second time."""
    return kind is _KIND and namespace == NAMESPACE and _NAME.fullmatch(name) is not None


def find(view: View, name: str) -> Lease | None:
    """Return the Lease of this name."""
    return stored_objects.find(view, Lease, NAMESPACE, name)


def all_in(view: View) -> list[Lease]:
    """Return the Leases of all links and sessions."""
    leases = map(_decode, view.scan(collection_prefix(_KIND, NAMESPACE) + _PREFIX))
    return [lease for lease in leases if LABEL in lease.metadata.labels]


def for_link(name: str, *, holder: str, signed_link: str, now: int, expires_at: int) -> Lease:
    """Return the Lease of a new link. `signed_link` comes from `tokens.Tokens.sign_link`. Times are in
    seconds since 1970."""
    lease = Lease()
    lease.metadata.namespace, lease.metadata.name = NAMESPACE, name
    lease.metadata.labels[LABEL] = "link"
    lease.metadata.annotations[SIGNED_LINK] = signed_link
    lease.spec.holder_identity = holder
    lease.spec.acquire_time.seconds = now
    _renew(lease, now, expires_at)
    return lease


def redeemed(link: Lease, attempt_id: bytes, *, now: int, expires_at: int) -> Lease:
    """Return the Lease of the session that a link becomes when the sign-in with this attempt id uses it.

    The result keeps the link's resourceVersion, so storing it fails if another sign-in has used the link
    meanwhile.
    """
    lease = Lease()
    lease.CopyFrom(link)
    lease.metadata.labels[LABEL] = "session"
    lease.metadata.annotations[_ATTEMPT] = _digest(attempt_id)
    _renew(lease, now, expires_at)
    return lease


def is_unused(view: View, lease: Lease) -> bool:
    """Return whether nobody has used the link, which is so if its Lease has not been changed since its
    creation.

    This goes by the revisions and not by the content, because a writer could put the first content back.
    """
    found = view.get(object_key(_KIND, NAMESPACE, lease.metadata.name))
    return found is not None and found.mod_revision == found.create_revision


def is_redeemed_by(lease: Lease, attempt_id: bytes) -> bool:
    """Return whether the sign-in with this attempt id has used the link."""
    return lease.metadata.annotations.get(_ATTEMPT) == _digest(attempt_id)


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
