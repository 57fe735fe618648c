"""Reads the lists that the rules ask for, with the user's own permissions.

A *rule* is a function, such as `diagnose`, that answers a question from a `Snapshot` of the cluster's
objects. A *list* holds the objects of one `Query`. A rule raises UnreadError if it needs an unread list.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Node, Pod
from h9s.api.kinds import ApiObject, is_too_new, kind_of
from h9s.api.labels import MAX_REQUIREMENTS
from h9s.api.volumes.last_copies import ready_names
from h9s.client.cluster.replicas import ask_replicas
from h9s.clock import MAX_CLOCK_DIFFERENCE
from h9s.concurrency.bounded import gather_bounded
from h9s.diagnosis.rules import diagnose, surveyed
from h9s.diagnosis.servers import RECENT_SECONDS, of_servers
from h9s.diagnosis.snapshot import Query, Snapshot, UnreadError, identity_of
from h9s.diagnosis.verdict import LEVELS, Subject, Verdict, subject_of
from h9s.errors import DamagedError, ForbiddenError, H9sError, InvalidError

if TYPE_CHECKING:
    from h9s.client.client import Client

logger = logging.getLogger(__name__)

T = TypeVar("T")
S = TypeVar("S")

#: More lists of one kind than this are read as one.
_FEW = 3
#: How long the first server may take to answer.
_ANSWER_SECONDS = 5.0
#: How long the other servers may take after the first has answered.
_STRAGGLER_SECONDS = 2.0


async def _directly(work: Callable[[], T]) -> T:
    return work()


class Reader:
    """Judges the cluster at one time: now, or at a `revision` whose time is `now`.

    A rule is run, the lists that it lacks are read, and it is run again, until it lacks none. `run` does the
    pure work, in a thread for example. The methods raise the errors of lists, except those that go into
    `refusals`.
    """

    def __init__(
        self,
        client: Client,
        *,
        revision: int = 0,
        now: float = 0.0,
        asks_scheduler: bool = True,
        run: Callable[[Callable[[], Any]], Awaitable[Any]] = _directly,
        kept: dict[Query, Sequence[ApiObject]] | None = None,
    ) -> None:
        """Begin with an empty snapshot. `kept` is a cache: it has lists that are known to be current, and
        those that are read are added to it. Without `asks_scheduler`, a pending pod is explained by its
        status alone."""
        self._kept = kept
        self._client, self._revision, self._run = client, revision, run
        self._snapshot = Snapshot(now or client.clock.wall(), asks_scheduler=asks_scheduler)
        #: Whether the time is that of this machine's clock, and has not been compared with a server's.
        self._has_own_time = not now and not revision
        #: The lists that are forbidden or damaged. Verdicts do without them.
        self.refusals: dict[Query, H9sError] = {}
        # This becomes False once the user has been refused the status of the servers.
        self._sees_servers = True

    async def diagnose(self, objects: Sequence[ApiObject]) -> list[Verdict]:
        """Return the verdict on each of these objects."""
        await self._run(partial(self._add, objects))
        return await self.ask_each(diagnose, objects)

    async def unwell(self, namespace: str, *, or_starting: bool = False) -> list[tuple[Subject, Verdict]]:
        """Return all that is unwell in a namespace, or in the cluster if that is "", the worst first. With
        `or_starting`, also return what is not ready yet. Raises ForbiddenError if the user sees nothing that
        is in namespaces."""
        objects = await self.ask(surveyed, namespace)
        if not any(
            is_read and kind_of(each.cls).namespaced for each, is_read in self._snapshot.lists.items()
        ):
            raise self.refusals[Query(Pod, namespace)]
        return await self.unwell_of(objects, or_starting=or_starting)

    async def unwell_of(
        self, objects: Sequence[ApiObject], *, or_starting: bool = False
    ) -> list[tuple[Subject, Verdict]]:
        """Do what `unwell` does, for objects that a rule has listed."""
        judged = zip(objects, await self.ask_each(diagnose, objects), strict=True)
        found = [
            (subject_of(obj), verdict)
            for obj, verdict in judged
            if verdict.is_unwell or (or_starting and verdict.is_starting)
        ]
        return sorted(found, key=lambda each: (LEVELS.index(each[1].level), each[0].namespace))

    async def servers(self) -> list[tuple[Subject, Verdict]]:
        """Return the verdict on each server. The list is empty for a past revision, because servers keep no
        history. This needs no majority. Raises ForbiddenError."""
        if self._revision:
            return []
        answers = await ask_replicas(
            self._client, recent_seconds=RECENT_SECONDS, timeout=_ANSWER_SECONDS, grace=_STRAGGLER_SECONDS
        )
        return list(of_servers(answers.values(), is_connected=self._client.is_connected).items())

    async def unwell_servers(self) -> list[tuple[Subject, Verdict]]:
        """Return the servers that need attention, if the user may see them. Otherwise `left_out` says so."""
        try:
            return [each for each in await self.servers() if each[1].is_unwell]
        except ForbiddenError:
            self._sees_servers = False
            return []

    def left_out(self, namespace: str) -> str:
        """Return a warning that names the resources which could not be listed in the namespace, or "" if all
        could."""
        names = {kind_of(each.cls).plural for each in self.refusals if each.namespace == namespace}
        if not (namespace or self._sees_servers):
            names.add("servers")
        damage = {error.message for error in self.refusals.values() if isinstance(error, DamagedError)}
        unseen = f"not seen, since you cannot list them: {', '.join(sorted(names))}"
        return "; ".join((unseen, *sorted(damage))) if names else ""

    async def ask(self, rule: Callable[[S, Snapshot], T], subject: S) -> T:
        """Run a rule on a subject, read the lists that it needs, and return its result."""
        return (await self.ask_each(rule, [subject]))[0]

    async def ask_each(self, rule: Callable[[S, Snapshot], T], subjects: Sequence[S]) -> list[T]:
        """Return what the rule says of each subject. The lists that they need are read together."""
        answers: dict[int, T] = {}

        def attempt() -> set[Query]:
            unread: set[Query] = set()
            for index, subject in enumerate(subjects):
                try:
                    if index not in answers:
                        answers[index] = rule(subject, self._snapshot)
                except UnreadError as error:
                    unread.update(error.queries)
            return unread

        while unread := await self._run(attempt):
            for objects in await gather_bounded(map(self._list, self._merged(unread))):
                await self._run(partial(self._add, objects))
        return [answers[index] for index in range(len(subjects))]

    def _merged(self, queries: Iterable[Query]) -> list[Query]:
        """Return the queries, with more than `_FEW` of one kind replaced by one wider query, unless that has
        been refused."""
        groups: defaultdict[Query, list[Query]] = defaultdict(list)
        for each in queries:
            groups[Query(each.cls, "", each.fields)].append(each)
        merged = []
        for whole, parts in groups.items():
            if len({each.namespace for each in parts}) == 1:
                whole = whole._replace(namespace=parts[0].namespace)
            merged += [whole] if len(parts) > _FEW and whole not in self.refusals else parts
        return merged

    async def _list(self, query: Query) -> Sequence[ApiObject]:
        """Read one list, and note in the snapshot whether the user sees it. A refused list has no objects."""
        if self._kept and query in self._kept:
            self._snapshot.lists[query] = True
            return self._kept[query]
        objects = []
        try:
            listing = await self._client.list(
                query.cls,
                query.namespace,
                # A selector that is too long for a list is left out. The rules select again.
                label_selector=query.labels if query.labels.count(",") < MAX_REQUIREMENTS else "",
                field_selector=query.fields,
                revision=self._revision,
                # Only a rule that selects Secrets or ConfigMaps by a field needs their data.
                metadata_only=query.cls in (Secret, ConfigMap) and not query.fields,
            )
            objects = listing.items
            if query.cls is Node and len(ready_names(listing.items)) < len(objects):
                await self._check_time()
            if self._kept is not None:
                self._kept[query] = objects
        except (ForbiddenError, DamagedError) as error:
            self.refusals[query] = error
        except InvalidError as error:
            # A kind that the apiserver does not know yet has no objects.
            if not is_too_new(kind_of(query.cls), error):
                raise
        self._snapshot.lists[query] = query not in self.refusals
        return objects

    async def _check_time(self) -> None:
        """Go by a server's clock if this machine's is far ahead. Otherwise a node that has just left would
        seem to be gone for good, and the advice would be to give up its data."""
        if not self._has_own_time:
            return
        self._has_own_time = False
        try:
            status = await self._client.cluster_status(timeout=_ANSWER_SECONDS)
        except H9sError as error:
            logger.debug("cannot compare the clocks: %s", error.message)
            return
        if 0 < status.wall_time_ms / 1000 < self._client.clock.wall() - MAX_CLOCK_DIFFERENCE:
            self._snapshot.advance(status.wall_time_ms / 1000)

    def _add(self, objects: Iterable[ApiObject]) -> None:
        """Add objects to the snapshot. An object stays as it was first read, so that all verdicts agree about
        it."""
        for obj in objects:
            if identity_of(obj) not in self._snapshot.objects:
                self._snapshot.put(obj)
