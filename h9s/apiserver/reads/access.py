"""What every read passes first: finding its kind, and the caller's permission for it and its past.

A user's call is *direct* unless a gateway makes it for a REST request, which `caller.request` then describes.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from h9s._pb import api_pb2, config_pb2
from h9s.api.fields import FieldSelector
from h9s.api.kinds import KINDS, Kind, is_custom_group, kind_by, kind_of
from h9s.apiserver.audit.log import AuditLog
from h9s.apiserver.auth import authorization
from h9s.apiserver.auth.attributes import ANY, OWN_GROUP, Attributes
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.errors import CompactedError, InvalidError
from h9s.pki import ROLE_USER, Identity
from h9s.store.protocol import Store

_SECRET = kind_of(config_pb2.Secret)
#: The limit for a user's key and selectors together. The event loop matches them with every object.
_MAX_QUERY_BYTES = 32 * 1024


@dataclass(slots=True)
class Read:
    """A read that is allowed."""

    caller: Identity
    #: `get`, `list` or `watch`.
    verb: str
    key: api_pb2.ObjectKey
    #: None: all kinds.
    kind: Kind | None
    #: The name that a field selector `metadata.name=...` asks for, or "". Rules with resourceNames match it.
    selected: str
    #: Whether the caller asks explicitly for the history. A list or watch at a given revision does not count,
    #: because clients need that to page and to resume; `require_visible` limits how far back it may go.
    is_history: bool

    @property
    def attributes(self) -> Attributes:
        """The read in Kubernetes' terms."""
        if self.kind is None:
            return Attributes(self.verb, ANY, ANY)
        return Attributes.of_kind(self.verb, self.kind, self.key.namespace, self.key.name or self.selected)


class ReadAccess:
    """Authorizes and audits the reads of one replica."""

    def __init__(self, store: Store, *, authorizer: Authorizer, audit: AuditLog) -> None:
        self._store = store
        self._authorizer = authorizer
        self._audit = audit

    async def begin(
        self,
        caller: Identity,
        verb: str,
        key: api_pb2.ObjectKey,
        *,
        labels: str = "",
        fields: str = "",
        is_history: bool = False,
        timeout: float,
    ) -> Read:
        """Authorize a read, and return it. Raises ForbiddenError, and InvalidError for an unknown kind or a
        bad field selector."""
        if caller.role == ROLE_USER and key.ByteSize() + len(labels) + len(fields) > _MAX_QUERY_BYTES:
            raise InvalidError(f"names and selectors have more than {_MAX_QUERY_BYTES} bytes together")
        is_custom = is_custom_group(key.group)
        kind = kind_by(key.group, key.kind) if (key.kind or verb == "get") and not is_custom else None
        read = Read(caller, verb, key, kind, _selected_name(fields), is_history)

        # `confirmed` may call this a second time, after the replica has caught up.
        def decide() -> None:
            if is_custom:
                read.kind = self._authorizer.definitions.kind(key.group, key.kind)
            self.authorize(read)

        await self._authorizer.confirmed(caller, decide, timeout=timeout)
        return read

    async def begin_history(self, caller: Identity, namespace: str, *, timeout: float) -> list[Read]:
        """Return the reads of the history of each kind that the caller may list in the namespace ("":
        everywhere). If it may list all kinds, return one read without a kind. Raises ForbiddenError if it may
        not read the history there."""
        # Only the direct call of a user is narrowed to some kinds. All others must be allowed to list all.
        if caller.role != ROLE_USER or caller.request is not None:
            return [await self.begin(caller, "list", api_pb2.ObjectKey(), is_history=True, timeout=timeout)]
        authorizer = self._authorizer
        needed = Attributes("get", OWN_GROUP, "history", namespace=namespace)
        await authorizer.confirmed(caller, lambda: authorizer.authorize(caller, needed), timeout=timeout)
        everything = Read(caller, "list", api_pb2.ObjectKey(), None, "", True)
        if authorizer.allows(caller, everything.attributes) and authorizer.allows(
            caller, _history_of(everything)
        ):
            return [everything]
        key = api_pb2.ObjectKey(namespace=namespace)
        kinds = (*KINDS, *authorizer.definitions.custom_kinds())
        reads = (
            replace(everything, key=key, kind=kind) for kind in kinds if kind.namespaced or not namespace
        )
        return [read for read in reads if authorizer.allows(caller, read.attributes)]

    def authorize(self, read: Read) -> None:
        """Raise ForbiddenError unless the caller has the permission, or still has it."""
        caller = read.caller
        self._authorizer.authorize_read(caller, read.verb, read.kind, read.key, selected=read.selected)
        if caller.role != ROLE_USER:
            authorization.authorize_history(caller, read.kind, asked=read.is_history)
        # A direct call needs the permission for the history in addition. Behind a gateway, `oldest_revision`
        # limits a user who lacks it.
        elif read.is_history and caller.request is None:
            self._authorizer.authorize(caller, _history_of(read))

    def oldest_revision(self, read: Read) -> int:
        """Return the oldest revision that the caller may see, or 0 for no limit.

        A user without the permission for the history sees the recent revisions, as in Kubernetes. One whose
        permission is for a namespace does not see an earlier namespace of that name.
        """
        caller = read.caller
        if caller.role != ROLE_USER:
            return 0
        oldest = self._authorizer.oldest_revision(caller, read.attributes)
        if not self._authorizer.allows(caller, _history_of(read)):
            oldest = max(oldest, self._store.oldest_recent_revision)
        return oldest

    def may_look_back(self, read: Read, revision: int) -> bool:
        """Return whether the revision is a recent one, or the caller has the permission for the history."""
        is_recent = revision >= self._store.oldest_recent_revision
        return is_recent or self._authorizer.allows(read.caller, _history_of(read))

    def require_visible(self, read: Read, revision: int) -> None:
        """Raise CompactedError if the revision is older than those that the caller may see."""
        if revision < (oldest := self.oldest_revision(read)):
            raise CompactedError(
                f"revision {revision} is too old: user {read.caller.name!r} may read from {oldest} on"
            )

    def hides_past_secrets(self, caller: Identity, namespace: str) -> bool:
        """Return whether the caller is a user who may not read past values of Secrets there ("":
        everywhere)."""
        return caller.role == ROLE_USER and not self._authorizer.allows(caller, secret_history(namespace))

    def authorize_past_secrets(self, caller: Identity, namespace: str) -> None:
        """Raise ForbiddenError if `hides_past_secrets`."""
        if caller.role == ROLE_USER:
            self._authorizer.authorize(caller, secret_history(namespace))

    def record(self, read: Read, *, metadata_only: bool = False) -> None:
        """Write the read to the audit log if it can show Secrets."""
        if read.kind is _SECRET or (
            read.kind is None and _SECRET not in authorization.hidden_kinds(read.caller)
        ):
            self._audit.record(
                read.caller, read.attributes, history=read.is_history, metadataOnly=metadata_only
            )


def secret_history(namespace: str) -> Attributes:
    """Return the permission for past values of Secrets."""
    return Attributes("get", OWN_GROUP, "secrethistory", namespace=namespace)


def _history_of(read: Read) -> Attributes:
    """Return the permission for the history in the read's namespace."""
    return Attributes("get", OWN_GROUP, "history", namespace=read.attributes.namespace)


def _selected_name(fields: str) -> str:
    if "metadata.name" not in fields:
        return ""
    requirements = FieldSelector.parse(fields).requirements
    return next((each.value for each in requirements if each.equal and each.path == "metadata.name"), "")
