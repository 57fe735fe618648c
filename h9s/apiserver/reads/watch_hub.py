"""Watches: every watcher is a cursor in the store's history, which the hub wakes after a change.

Semantics are etcd's. A watcher gets every change that it selects, once, in order, and all changes of a
revision together. Bookmarks tell it the revision up to which it has everything. Nothing is queued for a
watcher: a slow one reads from the history later, or ends with CompactedError if that is compacted.

The hub counts time in *periods* of `bookmark_seconds`, and offers each watcher one bookmark in a period.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from h9s._pb import api_pb2, core_pb2
from h9s.api.custom_resources.custom_kinds import DEFINITION
from h9s.api.kinds import RBAC_GROUP, unknown_kind_error
from h9s.api.objects import encode, from_any, object_key
from h9s.apiserver import metrics
from h9s.apiserver.reads.listing import write_object
from h9s.apiserver.reads.selection import POD, Selection, is_custom_key, key_prefixes
from h9s.apiserver.secret_encryption import NO_ENCRYPTION, SecretEncryption
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import CompactedError, HistoryNotHeldError, UnavailableError
from h9s.store.model import Change, KeyValue
from h9s.store.protocol import Store, View
from h9s.syntax.caches import bounded_cache

#: How many revisions are read from the store at a time.
_READ_REVISIONS = 500
_READ_OLD_REVISIONS = 200
#: A response ends with the revision that takes it past either of these.
_MAX_EVENTS = 1000
_MAX_BYTES = 2 * 1024 * 1024
#: How many watchers are woken at a time, for bookmarks or to be authorized again.
_WAKE_BATCH = 100
_RBAC_PREFIX = f"/{RBAC_GROUP}/"
#: While roles and bindings keep changing, watches are authorized again this often.
_AUTHORIZE_SECONDS = 0.25
#: For how many bookmark periods a replica without a leader serves a watch that does not require one.
_LEADERLESS_PERIODS = 2


class Watcher:
    """A cursor of one watch in the history."""

    def __init__(
        self,
        hub: WatchHub,
        selection: Selection,
        *,
        after_revision: int,
        previous: bool,
        bookmark_periods: float = 0,
        require_leader: bool = False,
        authorize: Callable[[], None] | None = None,
        check: Callable[[Change], None] | None = None,
    ) -> None:
        """Place the cursor after `after_revision`.

        A bookmark is due after `bookmark_periods` of the hub's periods without a response. `authorize` raises
        if the permission for the watch is gone. `check` is called with each change that the cursor passes,
        selected or not, and may raise too.
        """
        self.authorize = authorize
        self._check = check
        kind = selection.kind
        #: The key of the custom kind's definition, or "" if there is none.
        self.definition_key = ""
        #: The revision of that definition. A deletion before it is that of an earlier definition.
        self._definition_revision = 0
        if kind is not None and kind.definition is not None:
            self.definition_key = object_key(DEFINITION, "", kind.definition.metadata.name)
            self._definition_revision = int(kind.definition.metadata.resource_version)
        #: Whether the definition of the watched custom kind has been deleted.
        self._is_undefined = False
        self._bookmark_periods = bookmark_periods
        self._require_leader = require_leader
        #: How many bookmark periods have passed since the watch began.
        self._periods = 0
        #: How many bookmark periods have passed since the last response.
        self._silent_periods = 0
        self._hub = hub
        self._selection = selection
        #: Whether each event also has the object as it was before the change.
        self._previous = previous
        #: All changes up to this revision were delivered.
        self.revision = after_revision
        #: The next revision that may have a change for this watch, or 0 if the watch has caught up.
        self._next_revision = after_revision + 1 if after_revision < hub.revision else 0
        self._bookmark_due = True
        #: Set while `next` waits for something to happen.
        self._woken: asyncio.Future[None] | None = None

    async def next(self) -> api_pb2.WatchResponse:
        """Return the next events, or a bookmark. Raises CompactedError, and UnavailableError if the replica
        has lost its leader: at once if the watch requires a leader, and otherwise after some seconds. After
        the last events of a custom kind whose definition is deleted, raises the InvalidError of an unknown
        kind.

        The first response comes at once. It may be a bookmark, with the revision at which the watch starts.
        """
        while True:
            if self._lacks_leader:
                raise UnavailableError(f"replica {self._hub.store.leadership().replica_id} has no leader")
            if self._is_undefined and (kind := self._selection.kind):
                raise unknown_kind_error(f"{kind.kind}.{kind.group}")
            response = await (self._read() if self._is_recent else self._read_old())
            if self.authorize is not None:
                self.authorize()
            # A bookmark waits until the watch has caught up, unless that can take too long for the client.
            if response.events or (self._bookmark_due and (not self._next_revision or self._is_slow)):
                self._bookmark_due, self._silent_periods = False, 0
                response.revision = self.revision
                metrics.WATCH_EVENTS.inc(len(response.events))
                return response
            if self._next_revision or self._is_undefined:
                # Many changes of other objects: let the event loop run.
                await asyncio.sleep(0)
            else:
                await self._wait()

    def notify(self, revision: int) -> None:
        """Record that something that the watch may select has changed at `revision`."""
        if not self._next_revision and revision > self.revision:
            self._next_revision = revision
            self.wake()

    def request_bookmark(self) -> None:
        """Count a period that has passed, and have a bookmark sent if one is due and there is no event."""
        self._periods += 1
        self._silent_periods += 1
        if self._silent_periods > self._bookmark_periods:
            self._bookmark_due = True
            self.wake()
        elif self._lacks_leader:
            self.wake()

    @property
    def _lacks_leader(self) -> bool:
        # Another replica may have a leader, so bookmarks must not keep a client here for ever. If none has,
        # the client goes from one to the next, and each serves it for a while.
        return self._hub.has_lost_leader and (self._require_leader or self._periods > _LEADERLESS_PERIODS)

    @property
    def _is_slow(self) -> bool:
        """Whether catching up can take longer than a client waits for a silent watch. That is so if the
        watch selects custom objects by their content."""
        return self._selection.custom is not None and bool(self._selection.custom.content_paths)

    @property
    def _after(self) -> int:
        """The revision to continue after: there is no change for this watch up to it."""
        return max(self.revision, self._next_revision - 1)

    @property
    def _is_recent(self) -> bool:
        """Whether the next changes are in memory."""
        return not self._next_revision or self._after >= self._hub.store.oldest_recent_revision

    async def _read(self) -> api_pb2.WatchResponse:
        """Return the next events from the history in memory, and advance the cursor. There may be none."""
        response = api_pb2.WatchResponse()
        if not self._next_revision:
            self.revision = max(self.revision, self._hub.revision)
            return response
        store = self._hub.store
        records, latest = store.changes(self._after, limit=_READ_REVISIONS), store.revision
        if await self._fill(response, records):
            # `notify` does nothing while `_next_revision` is set. So changes that came while `_fill` waited
            # have to be noticed here.
            has_more = len(records) == _READ_REVISIONS or store.revision > latest
            self._next_revision = self.revision + 1 if has_more else 0
        return response

    async def _read_old(self) -> api_pb2.WatchResponse:
        """Read from the archive, up to the first revision in memory."""
        response = api_pb2.WatchResponse()
        after, up_to = self._after, self._hub.store.oldest_recent_revision
        try:
            records = await self._hub.store.read_history(
                lambda past: past.records(
                    self._selection.keys, after=after, up_to=up_to, limit=_READ_OLD_REVISIONS
                )
            )
        except HistoryNotHeldError as error:
            # Another replica may hold it, but the client can as well list again here.
            raise CompactedError(error.message) from error
        if await self._fill(response, [(record.revision, record.changes) for record in records]):
            if len(records) < _READ_OLD_REVISIONS:
                self.revision = up_to
            self._next_revision = self.revision + 1
        return response

    async def _fill(
        self, response: api_pb2.WatchResponse, records: Sequence[tuple[int, tuple[Change, ...]]]
    ) -> bool:
        """Add the events of the records to the response, and advance the cursor. Return False if it has
        stopped because the response is full or the watched kind's definition was deleted."""
        size, selection = 0, self._selection
        custom = selection.custom
        for revision, changes in records:
            for change in changes:
                if self._check is not None:
                    self._check(change)
                if not selection.covers(change.key):
                    if change.current is None and change.key == self.definition_key:
                        self._is_undefined = revision > self._definition_revision
                    continue
                opened = self._hub.encryption.decrypt_change(change)
                current, before = opened.current, opened.previous
                if custom is not None and is_custom_key(change.key):
                    if self._is_slow:
                        # Objects that are not selected count towards the size too, so that the response ends
                        # in time and a bookmark can be sent.
                        size += sum(len(each.value) for each in (current, before) if each is not None)
                    current = await custom.selected(current)
                    before = await custom.selected(before)
                elif (selects := selection.selects) is not None:
                    current = current if current is not None and selects(current) else None
                    before = before if before is not None and selects(before) else None
                size += self._add_event(response, opened, current, before)
            self.revision = revision
            if self._is_undefined:
                return False
            if len(response.events) >= _MAX_EVENTS or size >= _MAX_BYTES:
                self._next_revision = revision + 1 if revision < self._hub.store.revision else 0
                return False
        return True

    def _add_event(
        self,
        response: api_pb2.WatchResponse,
        change: Change,
        current: KeyValue | None,
        before: KeyValue | None,
    ) -> int:
        """Add the event of a change, given those of its two values that are selected. Return the size of the
        value in bytes.

        An object that comes into the selection is ADDED, one that leaves it is DELETED.
        """
        shown = before if current is None else current
        if shown is None:
            return 0
        event = response.events.add()
        write_object(event.object, self._selection.shown(shown))
        if current is None:
            event.type = api_pb2.WatchEvent.DELETED
            event.object.mod_revision = change.revision
        else:
            event.type = api_pb2.WatchEvent.ADDED if before is None else api_pb2.WatchEvent.MODIFIED
        if self._previous and change.previous is not None:
            write_object(event.previous, self._selection.shown(change.previous))
        return len(shown.value)

    async def _wait(self) -> None:
        self._woken = asyncio.get_running_loop().create_future()
        try:
            await self._woken
        finally:
            self._woken = None

    def wake(self) -> None:
        """Make `next` look again."""
        if self._woken is not None and not self._woken.done():
            self._woken.set_result(None)


class WatchHub:
    """All watchers of this replica. `run` must be running for them to make progress."""

    def __init__(
        self, store: Store, *, bookmark_seconds: float, encryption: SecretEncryption = NO_ENCRYPTION
    ) -> None:
        self.store = store
        self.encryption = encryption
        #: The watchers were notified of all changes up to this revision.
        self.revision = store.revision
        self._bookmark_seconds = bookmark_seconds
        #: By key or prefix, and by the node if only its pods are watched. Each howbelet watches the pods of
        #: its node, and a change of a pod must not wake all of them.
        self._watchers: dict[tuple[str, str], dict[Watcher, None]] = {}
        #: The number of watchers of one node's pods.
        self._node_watchers = 0
        self._count = 0
        #: The watchers of custom kinds, by the key of the definition.
        self._by_definition: dict[str, dict[Watcher, None]] = {}
        #: Set when a role or binding changes, so that the watches are authorized again.
        self._roles_changed = asyncio.Event()
        #: How many bookmark periods in a row have begun without a leader.
        self._leaderless_periods = 0

    @property
    def has_lost_leader(self) -> bool:
        """Whether the replica has been without a leader for longer than an election takes."""
        return self._leaderless_periods > 1 and not self.store.leadership().leader_id

    def __len__(self) -> int:
        """Return the number of watchers."""
        return self._count

    @contextmanager
    def watch(
        self,
        selection: Selection,
        *,
        after_revision: int,
        previous: bool,
        min_bookmark_seconds: float = 0,
        require_leader: bool = False,
        authorize: Callable[[], None] | None = None,
        check: Callable[[Change], None] | None = None,
    ) -> Iterator[Watcher]:
        """Yield a watcher of the changes after `after_revision`, which this replica need not have applied
        yet."""
        periods = min_bookmark_seconds / self._bookmark_seconds
        watcher = Watcher(
            self,
            selection,
            after_revision=after_revision,
            previous=previous,
            bookmark_periods=periods,
            require_leader=require_leader,
            authorize=authorize,
            check=check,
        )
        if watcher.definition_key:
            self._by_definition.setdefault(watcher.definition_key, {})[watcher] = None
        place = (selection.prefix, selection.node_name)
        watchers = self._watchers.setdefault(place, {})
        watchers[watcher] = None
        if selection.node_name:
            self._node_watchers += 1
        self._count += 1
        metrics.WATCHERS.inc()
        try:
            yield watcher
        finally:
            if watcher.definition_key:
                del self._by_definition[watcher.definition_key][watcher]
                if not self._by_definition[watcher.definition_key]:
                    del self._by_definition[watcher.definition_key]
            watchers.pop(watcher, None)
            if not watchers:
                self._watchers.pop(place, None)
            if selection.node_name:
                self._node_watchers -= 1
            self._count -= 1
            metrics.WATCHERS.dec()

    async def run(self) -> None:
        """Notify the watchers of changes, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow(), name="watch-hub-follow")
            tasks.create_task(self._send_bookmarks(), name="watch-hub-bookmarks")
            tasks.create_task(self._authorize_again(), name="watch-hub-permissions")

    async def _follow(self) -> None:
        while True:
            await self.store.wait_for_change(self.revision)
            try:
                records = self.store.changes(self.revision, limit=_READ_REVISIONS)
            except CompactedError:
                # A snapshot has replaced the missing changes. Each watcher reads on and gets CompactedError
                # if it needs them. One that resumed from a replica further ahead may be past them already.
                missed, self.revision = self.revision + 1, self.store.revision
                for watcher in self._all_watchers():
                    if watcher.revision < self.revision:
                        watcher.notify(max(missed, watcher.revision + 1))
                continue
            for revision, changes in records:
                for change in changes:
                    self._notify(change, revision)
                self.revision = revision
            if len(records) == _READ_REVISIONS:
                await asyncio.sleep(0)

    def _notify(self, change: Change, revision: int) -> None:
        key, watchers = change.key, self._watchers
        prefixes = key_prefixes(key)
        # A change concerns the watchers of all kinds, of its kind, of its namespace, and of its very key.
        places = [(prefix, "") for prefix in ("/", *prefixes, key)]
        if self._node_watchers and key.startswith(POD.key_prefix):
            places += ((prefix, node) for prefix in prefixes for node in _nodes_of(change))
        for place in places:
            for watcher in watchers.get(place, ()):
                watcher.notify(revision)
        if key.startswith(_RBAC_PREFIX):
            self._roles_changed.set()
        elif change.current is None:
            # If the deleted object is a definition, the watches of its kind have to end.
            for watcher in self._by_definition.get(key, ()):
                watcher.notify(revision)

    async def _authorize_again(self) -> None:
        """Wake the watchers when roles change. Each then checks its permission in `next`, so that an idle
        watch also ends when its permission is gone."""
        while True:
            await self._roles_changed.wait()
            self._roles_changed.clear()
            watchers = [watcher for watcher in self._all_watchers() if watcher.authorize is not None]
            for start in range(0, len(watchers), _WAKE_BATCH):
                for watcher in watchers[start : start + _WAKE_BATCH]:
                    watcher.wake()
                await asyncio.sleep(0)
            await asyncio.sleep(_AUTHORIZE_SECONDS)

    async def _send_bookmarks(self) -> None:
        """Request one bookmark of every watcher in each period, in batches that are spread over it."""
        while True:
            self._leaderless_periods = (
                0 if self.store.leadership().leader_id else self._leaderless_periods + 1
            )
            watchers = self._all_watchers()
            starts = range(0, max(1, len(watchers)), _WAKE_BATCH)
            for start in starts:
                # Aligned, so that idle clients on this machine get it while they are awake anyway.
                await sleep_until_next(self._bookmark_seconds / len(starts))
                for watcher in watchers[start : start + _WAKE_BATCH]:
                    watcher.request_bookmark()

    def _all_watchers(self) -> list[Watcher]:
        return [watcher for watchers in self._watchers.values() for watcher in watchers]


class CurrentVersionFilter:
    """Filters a watch of one object for a caller that may not read its old versions.

    Even a watch that resumes gets no version from before its start but the current one.
    """

    def __init__(self, view: View, key: str) -> None:
        """Note the current version of `key` in `view`, which is the state at the start of the watch."""
        found = view.get(key)
        #: The oldest mod_revision that the caller may see.
        self._first = view.revision + 1 if found is None else found.mod_revision

    def apply(self, response: api_pb2.WatchResponse) -> None:
        """Remove events with old versions, in place. A deleted object is reduced to its name and uid."""
        events = [event for event in response.events if self._is_visible(event)]
        for event in events:
            if event.type == api_pb2.WatchEvent.DELETED:
                last = from_any(event.object.value)
                kept = type(last)()
                kept.metadata.namespace, kept.metadata.name = last.metadata.namespace, last.metadata.name
                kept.metadata.uid = last.metadata.uid
                event.object.value.value = encode(kept)
        del response.events[:]
        response.events.extend(events)

    def _is_visible(self, event: api_pb2.WatchEvent) -> bool:
        return event.type == api_pb2.WatchEvent.DELETED or event.object.mod_revision >= self._first


def _nodes_of(change: Change) -> set[str]:
    """Return the nodes of the pod, before and after the change."""
    versions = (change.previous, change.current)
    return {_node_name(version.value) for version in versions if version is not None} - {""}


@bounded_cache(4096)
def _node_name(pod: bytes) -> str:
    """Return the node of a stored pod. The result is cached, because the current value of a change is the
    previous value of the next."""
    return core_pb2.Pod.FromString(pod).spec.node_name
