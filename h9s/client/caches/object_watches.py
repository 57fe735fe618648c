"""Single objects that others refer to, such as Secrets: each is watched by its name and shared by its users.

A *user* here is whatever needs the object, such as a pod. The caller identifies it by any string.

The objects are never listed, because a node may read a Secret only by name, and only while a pod on that node
or an Ingress refers to it. A watch ends when its last user is released. A kubelet's watch-based Secret
manager works in the same way.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import aclosing
from functools import partial
from typing import Any, NamedTuple, NoReturn, Protocol, cast

from h9s._pb import core_pb2
from h9s.api.kinds import M, kind_of
from h9s.client.client import Client
from h9s.client.informer import list_and_watch
from h9s.client.results import EventType
from h9s.client.retry import DEFAULT_POLICY, Backoff
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, UnavailableError

logger = logging.getLogger(__name__)

#: How long to wait for the first answer about an object.
_TIMEOUT_SECONDS = 10.0


class ObjectReader(Protocol):
    """A source of single objects, which are read by name."""

    async def get(
        self, cls: type[M], namespace: str, name: str, *, user: str, fresh: bool = False
    ) -> M | None:
        """Return the current object, or None if there is none. It is shared and must not be changed.

        Until `release`, the `user` is notified when the object changes. With `fresh`, the object is read anew
        for a new user, because an existing watch may lag. Raises H9sError if the object cannot be read.
        """
        ...

    def release(self, user: str) -> None:
        """Record that this user needs no object any more."""
        ...


class _Key(NamedTuple):
    """The class, namespace and name of a watched object."""

    cls: type[Any]
    namespace: str
    name: str


class _WatchedObject:
    """The state of the watch of one object.

    `known` says that there was an answer, which is `error` or `current`. `current` is None if the object does
    not exist. It is up to date as of `revision`. `had_timeout` says that a user has given up waiting for the
    answer.
    """

    def __init__(self) -> None:
        self.users: set[str] = set()
        self.known = asyncio.Event()
        self.revision = 0
        self.current: Any = None
        self.error: H9sError | None = None
        self.had_timeout = False
        self.task: asyncio.Task[None] | None = None


class ObjectWatches:
    """An ObjectReader with one watch for each object that has users. It reads nothing before `run`."""

    def __init__(self, client: Client, *, node_name: str, on_change: Callable[[str], None]) -> None:
        """Prepare the watches.

        `on_change` is called with each user of an object that was changed, created or deleted.
        """
        self._client = client
        self._node_name = node_name
        self._on_change = on_change
        self._watched: dict[_Key, _WatchedObject] = {}
        self._group: asyncio.TaskGroup | None = None
        self._started = asyncio.Event()

    async def run(self) -> NoReturn:
        """Watch all objects that have users, until cancelled."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            self._started.set()
            await asyncio.get_running_loop().create_future()
        raise AssertionError("that future has no result")

    async def get(
        self, cls: type[M], namespace: str, name: str, *, user: str, fresh: bool = False
    ) -> M | None:
        await self._started.wait()
        key = _Key(cls, namespace, name)
        shared = self._watched.get(key)
        if fresh and shared is not None and shared.known.is_set() and user not in shared.users:
            found, revision = await self._client.look_up(cls, name, namespace)
            if revision > shared.revision:
                shared.revision = revision
                self._update(shared, found)
        watched = self._watched.get(key)
        if watched is None:
            watched = self._watched[key] = _WatchedObject()
            assert self._group is not None
            watched.task = self._group.create_task(self._follow(key, watched), name=f"{cls.__name__} {name}")
        watched.users.add(user)
        try:
            async with time_limit(_TIMEOUT_SECONDS):
                await watched.known.wait()
        except TimeoutError:
            watched.had_timeout = True
            kind = kind_of(cls).singular
            raise UnavailableError(f"cannot read {kind} {name!r}: the apiservers are unavailable") from None
        if watched.error is not None:
            raise watched.error
        return cast("M | None", watched.current)

    def release(self, user: str) -> None:
        for key, watched in list(self._watched.items()):
            watched.users.discard(user)
            if not watched.users:
                del self._watched[key]
                if watched.task is not None:
                    watched.task.cancel()

    async def _follow(self, key: _Key, watched: _WatchedObject) -> None:
        backoff = Backoff(DEFAULT_POLICY, self._client.rng)
        name = f"{key.cls.__name__} {key.name}"
        while True:
            try:
                await list_and_watch(
                    partial(self._read, key, watched, backoff),
                    partial(self._watch, key, watched, backoff),
                    client=self._client,
                    backoff=backoff,
                    name=name,
                )
            except H9sError as error:
                # This node may not read the object: its name is wrong, or no pod here refers to it any more.
                self._update(watched, None, error=error)
                logger.warning("%s: %s; will retry", name, error.message)
            await asyncio.sleep(backoff.next())

    async def _read(self, key: _Key, watched: _WatchedObject, backoff: Backoff) -> None:
        """Read the object as it is now, and the revision after which to watch."""
        found, revision = await self._client.look_up(key.cls, key.name, key.namespace)
        if found is None:
            # A missing object comes without a revision, so take one from this machine's Node. Then read the
            # object again, because it may have been created before that revision.
            _, revision = await self._client.look_up(core_pb2.Node, self._node_name)
            found, read_at = await self._client.look_up(key.cls, key.name, key.namespace)
            revision = read_at or revision
        watched.revision = revision
        self._update(watched, found)
        backoff.reset()

    async def _watch(self, key: _Key, watched: _WatchedObject, backoff: Backoff) -> NoReturn:
        changes = self._client.watch(
            key.cls, key.namespace, name=key.name, after_revision=watched.revision, rare_bookmarks=True
        )
        async with aclosing(changes):
            async for batch in changes:
                # A `get` with `fresh` may have read a newer version already, which these events must not
                # replace.
                if batch.revision > watched.revision:
                    for event in batch.events:
                        self._update(watched, None if event.type is EventType.DELETED else event.object)
                watched.revision = max(watched.revision, batch.revision)
                backoff.reset()
        raise AssertionError("a watch ends only with an error")

    def _update(self, watched: _WatchedObject, current: Any, *, error: H9sError | None = None) -> None:
        was_known = watched.known.is_set()
        changed = _version(current) != _version(watched.current) or (error is None) != (watched.error is None)
        watched.current, watched.error = current, error
        watched.known.set()
        # `get` itself returns the first answer, so that needs a notification only if a user gave up waiting.
        must_notify = (was_known and changed) or watched.had_timeout
        watched.had_timeout = False
        if must_notify:
            for user in sorted(watched.users):
                self._on_change(user)


def _version(obj: Any) -> str:
    return "" if obj is None else str(obj.metadata.resource_version)
