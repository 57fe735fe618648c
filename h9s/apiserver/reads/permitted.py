"""Lists and watches that leave out what their caller may not read, instead of refusing it.

A kind is permitted where the caller may both list and watch it: in the whole cluster, or else in some
namespaces.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

from h9s._pb import access_pb2, api_pb2, core_pb2
from h9s.api.kinds import KINDS, RBAC_GROUP, Kind, kind_by, kind_of
from h9s.api.objects import collection_prefix, object_key
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.authorization import forbidden
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.role_index import may_concern
from h9s.apiserver.auth.user_info import USER_ROLES
from h9s.apiserver.reads.access import Read, ReadAccess
from h9s.apiserver.reads.selection import Selection, key_prefixes
from h9s.errors import CompactedError, ForbiddenError, InvalidError, UnavailableError
from h9s.pki import ROLE_USER, Identity
from h9s.store.model import Change
from h9s.store.protocol import Store

_VERBS = ("list", "watch")
_NAMESPACES = f"{kind_of(core_pb2.Namespace).key_prefix}/"
_USER = kind_of(access_pb2.User)
_RBAC_PREFIX = f"/{RBAC_GROUP}/"


class PermittedReads:
    """What one caller may list and watch of some built-in kinds. It is decided when the object is made."""

    def __init__(
        self,
        caller: Identity,
        verb: str,
        keys: Sequence[api_pb2.ObjectKey],
        *,
        store: Store,
        authorizer: Authorizer,
        access: ReadAccess,
    ) -> None:
        """Decide what the caller may read of the kinds that `keys` name. Raises InvalidError, and
        ForbiddenError for nodes and components."""
        if caller.role not in USER_ROLES:
            raise forbidden(caller, "ask for only what it may read")
        if len(keys) > len(KINDS) or any(key.namespace or key.name for key in keys):
            raise InvalidError("name each kind once, without a namespace or a name")
        self._caller, self._verb = caller, verb
        self._store, self._authorizer, self._access = store, authorizer, access
        self._kinds = [kind_by(key.group, key.kind) for key in keys]
        #: `_reads` was computed at the revision `_decided_at`, and last compared with the caller's
        #: permissions at the revision `_rechecked_at`.
        self._decided_at = self._rechecked_at = store.revision
        #: One read for each kind that is permitted everywhere, or for each namespace in which it is.
        self._reads = self._permitted()

    def for_list(self, revision: int) -> Selection | None:
        """Return the selection for a list of the one kind at `revision` (0: now). This writes the audit log.

        Return None if the caller may not list the kind anywhere, or lacks the permission for a revision that
        old. The client is then told that the kind is forbidden, which an empty selection does not say.
        """
        access = self._access
        reads = [read for read in self._reads if not revision or access.may_look_back(read, revision)]
        if not reads:
            return None
        self._record()
        # A namespace that was created after the revision is not forbidden, but only empty: the objects of an
        # earlier namespace of that name are left out.
        visible = [read for read in reads if not revision or revision >= access.oldest_revision(read)]
        return _Collections(self._kinds[0].key_prefix, visible)

    def for_watch(self, after_revision: int) -> Selection:
        """Return the selection for a watch of all the kinds. This writes the audit log. Raises
        CompactedError, UnavailableError."""
        if after_revision > self._decided_at:
            # The watch would skip the changes of permissions in between.
            raise UnavailableError(f"this replica has not applied revision {after_revision} yet")
        for read in self._reads:
            self._access.require_visible(read, after_revision)
        self._record()
        return _Collections("/", self._reads)

    def require_unchanged(self, change: Change) -> None:
        """Raise CompactedError if the caller has to list again, because the change may have given it more or
        less to see. Call this for each change that a watch passes."""
        caller = self._caller
        # The only other role that gets here is that of administrators, whose rights no stored object changes.
        if caller.role != ROLE_USER:
            return
        # A user's permissions depend on roles and bindings, and on the groups in its own User.
        if change.key.startswith(_RBAC_PREFIX):
            if not may_concern(caller, change):
                return
        elif change.key != object_key(_USER, "", caller.name):
            return
        # If the change is from before the watch began, it is not known what the caller could see until then.
        # So it counts as a change of the permissions.
        if change.revision <= self._decided_at or not self._recheck_permissions(change.revision):
            raise CompactedError(f"the permissions of {caller.name!r} have changed")

    def _recheck_permissions(self, revision: int) -> bool:
        """Return whether the caller may still read the same after the change at `revision`.

        This compares with the present state and notes its revision, so that one comparison serves for all
        changes up to there. The watch must end if the result is False.
        """
        if revision <= self._rechecked_at:
            return True
        self._rechecked_at = self._store.revision
        return self._permitted() == self._reads

    def _permitted(self) -> list[Read]:
        """Return the reads that the caller's permissions allow now."""
        found = {
            kind: [self._read(kind)] if self._is_permitted_everywhere(kind) else [] for kind in self._kinds
        }
        if others := [kind for kind, reads in found.items() if kind.namespaced and not reads]:
            for kind, namespace in self._permitted_in_namespaces(others):
                found[kind].append(self._read(kind, namespace))
        return [read for reads in found.values() for read in reads]

    def _is_permitted_everywhere(self, kind: Kind) -> bool:
        with suppress(ForbiddenError):
            for verb in _VERBS:
                self._authorizer.authorize_read(self._caller, verb, kind, api_pb2.ObjectKey())
            return True
        return False

    def _permitted_in_namespaces(self, kinds: Sequence[Kind]) -> Iterator[tuple[Kind, str]]:
        everywhere = self._authorizer.grants(self._caller, "").rules
        for key in sorted(self._store.view().group(_NAMESPACES)):
            namespace = key.removeprefix(_NAMESPACES)
            grants = self._authorizer.grants(self._caller, namespace)
            if grants.rules == everywhere:
                # The bindings of this namespace give the caller nothing more.
                continue
            for kind in kinds:
                if all(grants.allows(Attributes.of_kind(verb, kind, namespace)) for verb in _VERBS):
                    yield kind, namespace

    def _read(self, kind: Kind, namespace: str = "") -> Read:
        key = api_pb2.ObjectKey(group=kind.group, kind=kind.kind, namespace=namespace)
        return Read(self._caller, self._verb, key, kind, selected="", is_history=False)

    def _record(self) -> None:
        """Write one line to the audit log for each kind, however many namespaces it is read in."""
        by_kind: dict[Kind | None, Read] = {}
        for read in self._reads:
            assert read.kind is not None
            # A kind that is read in one namespace is logged with that namespace. A kind that is read in
            # several is logged without any, like a read in the whole cluster.
            by_kind[read.kind] = self._read(read.kind) if read.kind in by_kind else read
        for read in by_kind.values():
            self._access.record(read)


class _Collections(Selection):
    """The selection of the objects that any of several reads covers."""

    __slots__ = ("_prefixes",)

    def __init__(self, prefix: str, reads: Sequence[Read]) -> None:
        super().__init__(prefix)
        self._prefixes = frozenset(
            collection_prefix(read.kind, read.key.namespace) for read in reads if read.kind
        )

    def covers(self, key: str) -> bool:
        return not self._prefixes.isdisjoint(key_prefixes(key))
