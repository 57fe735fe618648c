"""Finds the rules of a user among the stored roles and bindings.

The index follows the store when it is asked, one namespace at a time, and decodes only what has changed. So
it is never behind this replica, and costs nothing in a cluster without users.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterator, Mapping
from typing import TypeAlias

from h9s._pb import rbac_pb2
from h9s.api.kinds import RBAC_GROUP, Kind, kind_of
from h9s.api.objects import parse_key
from h9s.api.stacks.rehearsals import original_of
from h9s.apiserver.applied_state import AppliedState
from h9s.apiserver.auth.attributes import OWN_GROUP, quoted
from h9s.apiserver.auth.rules import Grants, Rule
from h9s.apiserver.auth.user_info import with_implied_groups
from h9s.errors import UnavailableError
from h9s.pki import Identity
from h9s.store.model import Change, KeyValue
from h9s.store.protocol import View

ROLE = kind_of(rbac_pb2.Role)
CLUSTER_ROLE = kind_of(rbac_pb2.ClusterRole)
ROLE_BINDING = kind_of(rbac_pb2.RoleBinding)
CLUSTER_ROLE_BINDING = kind_of(rbac_pb2.ClusterRoleBinding)

#: How many bytes are decoded in one turn of the event loop. That takes a few milliseconds.
_SLICE_BYTES = 50_000
#: A smaller object counts as this many bytes.
_OBJECT_BYTES = 200
_MAX_CACHED = 4096

#: "User" or "Group", and the name.
_Subject: TypeAlias = tuple[str, str]
#: "Role" or "ClusterRole", and the name.
_RoleRef: TypeAlias = tuple[str, str]

_versions = itertools.count()

#: Whoever may create Deployments gets this rule too. So a role that can deploy a stack can also take the
#: steps of its update, even if it was written before these kinds existed.
_FOR_UPDATES = Rule.of(
    rbac_pb2.PolicyRule(
        verbs=("get", "list", "watch", "create", "update", "patch", "delete"),
        api_groups=(OWN_GROUP,),
        resources=("imagepulls", "snapshotgroups", "stackupdates"),
    )
)


class _Collection:
    """Follows the objects of one kind in one namespace."""

    def __init__(self, kind: Kind, namespace: str) -> None:
        self.namespace = namespace
        #: Changes whenever the objects do.
        self.version = next(_versions)
        self._prefix = f"{kind.key_prefix}{namespace}/"
        #: The stored objects at the last `follow`. The view returns the same mapping until one changes.
        self._stored: Mapping[str, KeyValue] | None = None
        #: The mod_revision of each object that is in the index, by key.
        self._revisions: dict[str, int] = {}
        #: The new and changed objects that are not decoded yet.
        self._changed: list[KeyValue] = []
        #: Whether `_continue` is scheduled on the event loop.
        self._is_continued = False

    def follow(self, view: View, in_turns: bool) -> None:
        """Catch up with the view. With `in_turns`, if that is too much for one turn of the event loop, raise
        UnavailableError and go on in the next turns."""
        stored = view.group(self._prefix)
        if stored is not self._stored:
            self._find_changes(stored)
        while self._changed:
            self._decode_slice()
            if self._changed and in_turns:
                self._continue_soon()
                raise UnavailableError("this replica is still reading roles and bindings", retry_after=0.05)

    def _find_changes(self, stored: Mapping[str, KeyValue]) -> None:
        """Note which objects have to be decoded, and remove the deleted ones from the index."""
        self._stored, self.version = stored, next(_versions)
        known = self._revisions
        self._changed = [found for found in stored.values() if known.get(found.key) != found.mod_revision]
        added = sum(found.key not in known for found in self._changed)
        # Without deletions, the known keys and the added ones would be exactly the stored keys.
        has_deletions = len(known) + added > len(stored)
        if has_deletions:
            for key in [key for key in known if key not in stored]:
                del known[key]
                self._remove(key[len(self._prefix) :])

    def _decode_slice(self) -> None:
        remaining = _SLICE_BYTES
        while self._changed and remaining > 0:
            found = self._changed.pop()
            name = found.key[len(self._prefix) :]
            if found.key in self._revisions:
                self._remove(name)
            self._revisions[found.key] = found.mod_revision
            self._add(name, found.value)
            remaining -= max(len(found.value), _OBJECT_BYTES)

    def _continue_soon(self) -> None:
        if self._changed and not self._is_continued:
            self._is_continued = True
            asyncio.get_running_loop().call_soon(self._continue)

    def _continue(self) -> None:
        self._is_continued = False
        self._decode_slice()
        self._continue_soon()

    def _add(self, name: str, value: bytes) -> None:
        raise NotImplementedError

    def _remove(self, name: str) -> None:
        raise NotImplementedError


class _Roles(_Collection):
    """The rules of the Roles of one namespace, or of the ClusterRoles."""

    def __init__(self, namespace: str) -> None:
        super().__init__(ROLE if namespace else CLUSTER_ROLE, namespace)
        self.rules: dict[str, tuple[Rule, ...]] = {}

    def _add(self, name: str, value: bytes) -> None:
        role = (rbac_pb2.Role if self.namespace else rbac_pb2.ClusterRole).FromString(value)
        self.rules[name] = tuple(map(Rule.of, role.rules))

    def _remove(self, name: str) -> None:
        del self.rules[name]


class _Bindings(_Collection):
    """The RoleBindings of one namespace, or the ClusterRoleBindings, indexed by subject."""

    def __init__(self, namespace: str) -> None:
        super().__init__(ROLE_BINDING if namespace else CLUSTER_ROLE_BINDING, namespace)
        #: The roles of each subject, by the name of the binding.
        self._roles: dict[_Subject, dict[str, _RoleRef]] = {}
        #: The subjects of each binding, by its name.
        self._subjects: dict[str, set[_Subject]] = {}

    def roles_of(self, user: Identity) -> Iterator[_RoleRef]:
        """Return the roles that are bound to the user or its groups, each once."""
        subjects = _subjects_for(user)
        roles = itertools.chain.from_iterable(self._roles.get(each, {}).values() for each in subjects)
        return iter(dict.fromkeys(roles))

    def _add(self, name: str, value: bytes) -> None:
        binding = _binding(value, self.namespace)
        role = (binding.role_ref.kind, binding.role_ref.name)
        subjects = self._subjects[name] = {_subject(each, self.namespace) for each in binding.subjects}
        for subject in subjects:
            self._roles.setdefault(subject, {})[name] = role

    def _remove(self, name: str) -> None:
        for subject in self._subjects.pop(name):
            roles = self._roles[subject]
            del roles[name]
            if not roles:
                del self._roles[subject]


class RoleIndex:
    """The roles and bindings that this replica has applied."""

    def __init__(self, store: AppliedState, *, in_turns: bool = True) -> None:
        """Begin with an empty index. `in_turns` is False for a thread without an event loop, which decodes
        all that is new at once."""
        self._store = store
        self._in_turns = in_turns
        #: The ClusterRoles and ClusterRoleBindings.
        self._cluster = (_Roles(""), _Bindings(""))
        #: The Roles and RoleBindings of the namespaces that were asked about.
        self._namespaces: dict[str, tuple[_Roles, _Bindings]] = {}
        #: A cache by user name, groups and namespace. Each entry has the versions of the collections that it
        #: was made from.
        self._grants: dict[tuple[str, tuple[str, ...], str], tuple[list[int], Grants]] = {}

    def grants(self, user: Identity, namespace: str) -> Grants:
        """Return what the user may do in the namespace, or in the whole cluster if `namespace` is "".

        Raises UnavailableError for a moment when thousands of roles or bindings are new to this replica.
        """
        view = self._store.view()
        # A rehearsal has no roles of its own.
        namespace = original_of(namespace)
        if namespace and not view.group(f"{ROLE_BINDING.key_prefix}{namespace}/"):
            # Without RoleBindings, the user has the same rights here as in the whole cluster. Nothing is
            # cached for such a namespace, because callers can name any number of them, of any length.
            self._namespaces.pop(namespace, None)
            namespace = ""
        local = self._of_namespace(namespace) if namespace else None
        versions = []
        collections = self._cluster + local if local else self._cluster
        for collection in collections:
            collection.follow(view, self._in_turns)
            versions.append(collection.version)
        key = (user.name, user.groups, namespace)
        cached = self._grants.get(key)
        if cached is None or cached[0] != versions:
            if cached is None and len(self._grants) >= _MAX_CACHED:
                del self._grants[next(iter(self._grants))]
            cached = self._grants[key] = (versions, self._collect(user, local))
        return cached[1]

    def _of_namespace(self, namespace: str) -> tuple[_Roles, _Bindings]:
        found = self._namespaces.get(namespace)
        if found is None:
            if len(self._namespaces) >= _MAX_CACHED:
                del self._namespaces[next(iter(self._namespaces))]
            found = self._namespaces[namespace] = (_Roles(namespace), _Bindings(namespace))
        return found

    def _collect(self, user: Identity, local: tuple[_Roles, _Bindings] | None) -> Grants:
        """Return the rules of all roles that are bound to the user. `local` has the roles and bindings of the
        namespace, or is None if only those of the cluster count."""
        cluster_roles = self._cluster[0]
        rules: list[Rule] = []
        missing: list[str] = []
        scopes = (self._cluster, local) if local else (self._cluster,)
        for roles, bindings in scopes:
            for kind, name in bindings.roles_of(user):
                found = (roles if kind == "Role" else cluster_roles).rules.get(name)
                if found is None:
                    missing.append(missing_role(kind, name))
                else:
                    rules += found
        deploys = any(rule.matches("create", "apps", "deployments", "") and not rule.names for rule in rules)
        if deploys and not any(rule.includes(_FOR_UPDATES) for rule in rules):
            rules.append(_FOR_UPDATES)
        return Grants(rules, missing)


def missing_role(kind: str, name: str) -> str:
    """Return what a refusal says of a role that does not exist."""
    return f"{kind.lower()}.{RBAC_GROUP} {quoted(name)} not found"


def may_concern(user: Identity, change: Change) -> bool:
    """Return whether the change of a role or a binding can change what the user may do."""
    kind, namespace, _ = parse_key(change.key)
    if kind in (ROLE, CLUSTER_ROLE):
        return True
    bindings = (_binding(each.value, namespace) for each in (change.previous, change.current) if each)
    bound = {_subject(subject, namespace) for binding in bindings for subject in binding.subjects}
    return not bound.isdisjoint(_subjects_for(user))


def _binding(value: bytes, namespace: str) -> rbac_pb2.RoleBinding | rbac_pb2.ClusterRoleBinding:
    return (rbac_pb2.RoleBinding if namespace else rbac_pb2.ClusterRoleBinding).FromString(value)


def _subject(subject: rbac_pb2.Subject, namespace: str) -> _Subject:
    if subject.kind == "ServiceAccount":
        return "User", f"system:serviceaccount:{subject.namespace or namespace}:{subject.name}"
    return subject.kind, subject.name


def _subjects_for(user: Identity) -> list[_Subject]:
    return [("User", user.name), *(("Group", each) for each in with_implied_groups(user.name, user.groups))]
