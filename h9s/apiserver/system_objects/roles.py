"""The leader creates the default roles, and keeps the rules of aggregated ClusterRoles.

The apiservers do this and no controller, because whoever writes roles can give itself any permission.
"""

from __future__ import annotations

import asyncio
import copy
import logging
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from typing import cast

from h9s._pb import api_pb2
from h9s._pb.rbac_pb2 import ClusterRole, ClusterRoleBinding, PolicyRule
from h9s.api.labels import Selector
from h9s.api.objects import decode
from h9s.apiserver.auth.role_index import CLUSTER_ROLE
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.stored_objects import find
from h9s.apiserver.system_objects.default_roles import (
    AUTOUPDATE_ANNOTATION,
    BOOTSTRAP_LABEL,
    DefaultObject,
    default_objects,
)
from h9s.client import operations
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import ConflictError, H9sError, TooLargeError
from h9s.store.model import KeyValue
from h9s.store.protocol import Store, View

logger = logging.getLogger(__name__)

_LOOK_SECONDS = 0.5
#: After this many roles, a loop lets other tasks run.
_SLICE = 200


class SystemRoles:
    """Keeps the default roles and the aggregated ClusterRoles. It does nothing on a follower."""

    def __init__(self, store: Store, committer: Committer) -> None:
        self._store = store
        self._committer = committer
        #: The term in which the default objects were last restored.
        self._restored_term: int | None = None
        #: The stored ClusterRoles at the last check that left nothing to do.
        self._aggregated: Mapping[str, KeyValue] | None = None
        self._last_warning = ""

    async def run(self) -> None:
        """Check periodically, until cancelled."""
        while True:
            await sleep_until_next(_LOOK_SECONDS)
            await self.check()

    async def check(self) -> None:
        """Restore the default objects if this replica has just become the leader, and aggregate."""
        leadership = self._store.leadership()
        if not leadership.ready:
            return
        if leadership.term != self._restored_term and await self._commit(
            list(_restorations(self._store.view()))
        ):
            self._restored_term = leadership.term
        stored = self._store.view().group(f"{CLUSTER_ROLE.key_prefix}/")
        # The store returns the same object for as long as no ClusterRole changes.
        if stored is not self._aggregated:
            # One commit for each, so that a role that grows too large holds up no other.
            done = [await self._commit([operations.update(role)]) async for role in _outdated(stored)]
            self._aggregated = stored if all(done) else None

    async def _commit(self, due: Sequence[api_pb2.Operation]) -> bool:
        """Commit the operations. Return whether that is done, or can never be done."""
        try:
            if due:
                await self._committer.commit_own(*due)
        except ConflictError:
            return False
        except H9sError as error:
            if error.message != self._last_warning:
                self._last_warning = error.message
                logger.warning("cannot write the default or aggregated roles: %s", error.message)
            return isinstance(error, TooLargeError)
        return True


def _restorations(view: View) -> Iterator[api_pb2.Operation]:
    """Yield the operations that create the missing default objects, and give the others the rules and
    subjects that they lack. An object of the same name that somebody else has created stays as it is."""
    for wanted in default_objects():
        found = find(view, type(wanted), wanted.metadata.namespace, wanted.metadata.name)
        current = cast("DefaultObject | None", found)
        if current is None:
            yield operations.create(wanted)
            continue
        own = current.metadata
        if BOOTSTRAP_LABEL in own.labels and own.annotations.get(AUTOUPDATE_ANNOTATION) != "false":
            completed = _completed(current, wanted)
            if completed != current:
                yield operations.update(completed)


def _completed(current: DefaultObject, wanted: DefaultObject) -> DefaultObject:
    completed = copy.deepcopy(current)
    completed.metadata.labels.update(wanted.metadata.labels)
    field = "subjects" if isinstance(wanted, ClusterRoleBinding) else "rules"
    # A binding that somebody has pointed at another role must not get the default subjects.
    if getattr(current, "role_ref", None) == getattr(wanted, "role_ref", None):
        items = getattr(completed, field)
        items.extend([each for each in getattr(wanted, field) if each not in items])
    return completed


async def _outdated(stored: Mapping[str, KeyValue]) -> AsyncIterator[ClusterRole]:
    """Yield a corrected copy of each aggregated role whose rules differ from those of the roles that it
    selects."""
    roles: dict[str, ClusterRole] = {}
    for count, (_, found) in enumerate(sorted(stored.items()), 1):
        role = cast("ClusterRole", decode(CLUSTER_ROLE, found.value, found.mod_revision))
        roles[role.metadata.name] = role
        if not count % _SLICE:
            await asyncio.sleep(0)
    selected = {
        name: await _selected_by(role, roles)
        for name, role in roles.items()
        if role.HasField("aggregation_rule")
    }
    for name in selected:
        rules = await _rules_of(_parts_of(name, selected), roles)
        if rules != list(roles[name].rules):
            role = roles[name]
            del role.rules[:]
            role.rules.extend(rules)
            yield role


async def _selected_by(role: ClusterRole, roles: Mapping[str, ClusterRole]) -> set[str]:
    selected = set()
    for selector in map(Selector.from_label_selector, role.aggregation_rule.cluster_role_selectors):
        for count, (name, each) in enumerate(roles.items()):
            if not count % _SLICE:
                await asyncio.sleep(0)
            if selector.matches(each.metadata.labels):
                selected.add(name)
    return selected


def _parts_of(name: str, selected: Mapping[str, set[str]]) -> list[str]:
    """Return the names of the roles whose rules an aggregated role gets: those that it selects, directly or
    through other aggregated roles. `selected` has the roles that each aggregated role selects.

    The stored rules of aggregated roles do not count. Otherwise two roles that select each other would keep a
    removed rule for ever.
    """
    reached = {name}
    pending = [name]
    while pending:
        new = selected.get(pending.pop(), set()) - reached
        reached |= new
        pending += new
    return sorted(reached - selected.keys())


async def _rules_of(names: Sequence[str], roles: Mapping[str, ClusterRole]) -> list[PolicyRule]:
    rules: dict[bytes, PolicyRule] = {}
    for count, name in enumerate(names):
        if not count % _SLICE:
            await asyncio.sleep(0)
        for rule in roles[name].rules:
            rules.setdefault(rule.SerializeToString(deterministic=True), rule)
    return list(rules.values())
