"""The Objects service: Get, List, Watch, Commit and CommitStream."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NoReturn

from h9s._pb import api_pb2, api_pb2_grpc
from h9s.api.kinds import kind_by
from h9s.api.objects import object_key
from h9s.apiserver import metrics
from h9s.apiserver.auth.authorization import (
    authorize_history,
    authorize_reference,
    needs_reference,
    sees_only_metadata,
)
from h9s.apiserver.auth.component_permissions import is_notifier
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.errors import not_found, require_scope
from h9s.apiserver.reads.access import Read, ReadAccess
from h9s.apiserver.reads.custom_objects import CustomObjectReads
from h9s.apiserver.reads.listing import ContinueToken, PagedListViews, fill_page, revision_at, write_object
from h9s.apiserver.reads.past_secrets import SECRET, PresentSecrets
from h9s.apiserver.reads.permitted import PermittedReads
from h9s.apiserver.reads.selection import ObjectCache, Selection, select, shown_part
from h9s.apiserver.reads.watch_hub import CurrentVersionFilter, WatchHub
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.rpc.commit_stream import CommitStreamSession
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.errors import (
    ForbiddenError,
    FutureRevisionError,
    InvalidError,
    TimeoutExpiredError,
    UnauthenticatedError,
    UnavailableError,
)
from h9s.pki import ROLE_USER, Identity
from h9s.programs.worker_processes import Workers
from h9s.store.model import KeyRange, KeyValue
from h9s.store.protocol import View


@dataclass(kw_only=True, eq=False)
class ObjectsService(Service, api_pb2_grpc.ObjectsServicer):
    """Reads from this replica's store, and writes through the committer."""

    committer: Committer
    hub: WatchHub
    encryption: SecretEncryption
    workers: Workers

    def __post_init__(self) -> None:
        self._access = ReadAccess(self.store, authorizer=self.authorizer, audit=self.audit)
        self._objects = ObjectCache()
        self._custom_reads = CustomObjectReads(self.workers)
        self._old_views = PagedListViews(self.store)

    @grpc_method
    async def Get(
        self, request: api_pb2.GetRequest, caller: Identity, context: ServicerContext
    ) -> api_pb2.GetResponse:
        """One object. Raises NotFoundError."""
        key = request.key
        is_history = bool(request.revision or request.at_ms)
        read = await self._access.begin(
            caller, "get", key, is_history=is_history, timeout=self.timeout(context)
        )
        kind = read.kind
        assert kind is not None
        require_scope(kind, key.namespace)
        if not key.name:
            raise InvalidError(f"the key of the {kind.kind} has no name")
        stored_key = object_key(kind, key.namespace, key.name)
        revision = await self._revision(request, request.revision, context)
        if needs_reference(caller, kind):
            authorize_reference(caller, kind, key.namespace, key.name, self.store.view())
        view = await self._view(read, revision, KeyRange.only(stored_key))
        found = self.encryption.view(view).get(stored_key)
        if found is None:
            raise not_found(kind, key.namespace, key.name)
        response = api_pb2.GetResponse(revision=view.revision)
        metadata_only = request.metadata_only or sees_only_metadata(caller, kind)
        shown = shown_part(found, metadata_only=metadata_only, for_notifier=is_notifier(caller))
        write_object(response.object, shown)
        if revision and not metadata_only and PresentSecrets(self.store).is_past(response.object):
            self._access.authorize_past_secrets(caller, key.namespace)
        self._access.record(read, metadata_only=metadata_only)
        return response

    @grpc_method
    async def List(
        self, request: api_pb2.ListRequest, caller: Identity, context: ServicerContext
    ) -> api_pb2.ListResponse:
        """Return a page of a collection."""
        if request.key.name:
            raise InvalidError("a list has no name: use the field selector metadata.name")
        if request.limit < 0:
            raise InvalidError(f"limit {request.limit} is negative")
        if request.permitted_only:
            return await self._list_permitted(request, caller, context)
        read = await self._begin(caller, "list", request, context, is_history=bool(request.at_ms))
        selection = self._select(request, read)
        revision, after = request.revision, ""
        if request.continue_token:
            token = ContinueToken.decode(request.continue_token, selection=selection)
            if revision not in (0, token.revision):
                raise InvalidError("the continue token belongs to another revision: specify only one of them")
            revision, after = token
        revision = await self._revision(request, revision, context)
        view = await self._view(read, revision, selection.keys)
        version_of: Callable[[KeyValue], KeyValue | None] | None = None
        if revision and (secrets := self._present_secrets(read, selection)):
            # The caller may not see past values of Secrets. If one has changed since the revision, a first
            # page fails, and a later page shows the present value so that the list can be finished.
            version_of = secrets.present if request.continue_token else secrets.require_present
        response = await self._page(view, selection, after=after, limit=request.limit, version_of=version_of)
        self._access.record(read, metadata_only=selection.metadata_only)
        return response

    @grpc_method
    async def Watch(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, request: api_pb2.WatchRequest, caller: Identity, context: ServicerContext
    ) -> None:
        """The changes of a collection, until the caller ends it. Raises CompactedError."""
        if request.kinds:
            # This never returns.
            await self._watch_permitted(request, caller, context)
        key = request.key
        read = await self._begin(caller, "watch", request, context, is_history=False)
        selection = self._select(request, read)
        self.store.require_current()
        if request.HasField("after_revision"):
            after = request.after_revision
            await self._require_existing(after, context)
            self._access.require_visible(read, after)
        else:
            after = self.store.revision
        kind = read.kind
        # Some callers, such as nodes, may read an object of this kind only while one of their pods refers to
        # it.
        by_reference = needs_reference(caller, kind)
        # With `previous`, events contain old versions of the objects.
        authorize_history(caller, kind, asked=request.previous)
        current = CurrentVersionFilter(self.store.view(), selection.prefix) if by_reference else None
        secrets = self._present_secrets(read, selection)
        self._access.record(read, metadata_only=selection.metadata_only)
        with self.hub.watch(
            selection,
            after_revision=after,
            previous=request.previous,
            min_bookmark_seconds=request.min_bookmark_interval_ms / 1000,
            require_leader=request.require_leader,
            authorize=partial(self._access.authorize, read) if caller.role == ROLE_USER else None,
        ) as watcher:
            response = None
            while True:
                # Check again for each event: the pod that refers to the object may be gone.
                is_bookmark = response is not None and not response.events
                if kind is not None and by_reference and not is_bookmark:
                    authorize_reference(caller, kind, key.namespace, key.name, self.store.view())
                if response is not None:
                    await context.write(response)
                response = await watcher.next()
                if current is not None:
                    current.apply(response)
                if secrets is not None:
                    secrets.filter_events(response)

    @grpc_method
    async def Commit(
        self, request: api_pb2.CommitRequest, caller: Identity, context: ServicerContext
    ) -> api_pb2.CommitResponse:
        """One atomic transaction. Leader only."""
        committed = await self.committer.commit(request, caller, timeout=self.timeout(context))
        response = api_pb2.CommitResponse()
        committed.write_to(response)
        return response

    @grpc_method
    async def CommitStream(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self,
        requests: AsyncIterator[api_pb2.CommitStreamRequest],
        caller: Identity,
        context: ServicerContext,
    ) -> None:
        """Many independent transactions. Leader only."""

        async def authenticate(user: Identity) -> Identity:
            try:
                user = await self.authenticator.renewed(user)
                decide = partial(self.authorizer.authorize_method, user, "Commit")
                await self.authorizer.confirmed(user, decide, timeout=self.request_timeout)
            except (ForbiddenError, UnauthenticatedError) as error:
                self.audit.record_refusal(user, error, method="Commit", peer=context.peer())
                raise
            return user

        session = CommitStreamSession(
            self.committer,
            caller,
            timeout=self.request_timeout,
            authenticate=authenticate,
            admit=self.succession.require_in_use,
        )
        await session.run(requests, context.write)

    def _present_secrets(self, read: Read, selection: Selection) -> PresentSecrets | None:
        """Return the filter that hides past values of Secrets, or None if the read may show all that it
        finds."""
        has_values = read.kind in (None, SECRET) and not selection.metadata_only
        if has_values and self._access.hides_past_secrets(read.caller, read.key.namespace):
            return PresentSecrets(self.store)
        return None

    async def _page(
        self,
        view: View,
        selection: Selection,
        *,
        after: str,
        limit: int,
        version_of: Callable[[KeyValue], KeyValue | None] | None = None,
    ) -> api_pb2.ListResponse:
        response = api_pb2.ListResponse()
        await fill_page(
            response,
            view,
            selection,
            after=after,
            limit=limit,
            encryption=self.encryption,
            version_of=version_of,
        )
        if response.continue_token:
            self._old_views.keep(view, selection.keys)
        metrics.LISTED_OBJECTS.inc(len(response.objects))
        return response

    async def _list_permitted(
        self, request: api_pb2.ListRequest, caller: Identity, context: ServicerContext
    ) -> api_pb2.ListResponse:
        """Return a page that leaves out what the caller may not read, instead of refusing the list."""
        _require_whole_objects(request)
        revision, after = request.revision, ""
        if request.continue_token:
            # The token is checked only against the kind, because the caller's permissions may have changed
            # since the last page. The watch that follows the list reports such a change.
            of_kind = Selection(kind_by(request.key.group, request.key.kind).key_prefix)
            revision, after = ContinueToken.decode(request.continue_token, selection=of_kind)
        revision = await self._revision(request, revision, context)
        selection = self._permitted(caller, "list", [request.key]).for_list(revision)
        if selection is None:
            return api_pb2.ListResponse(revision=revision or self.store.revision, forbidden=True)
        view = await self._old_views.at(revision, selection.keys) if revision else self.store.view()
        response = await self._page(view, selection, after=after, limit=request.limit)
        if revision and self._access.hides_past_secrets(caller, ""):
            PresentSecrets(self.store).hide_past(response.objects)
        return response

    async def _watch_permitted(
        self, request: api_pb2.WatchRequest, caller: Identity, context: ServicerContext
    ) -> NoReturn:
        """Watch several kinds, and leave out what the caller may not read, instead of refusing the watch."""
        _require_whole_objects(request)
        self.store.require_current()
        after = request.after_revision if request.HasField("after_revision") else self.store.revision
        await self._require_existing(after, context)
        permitted = self._permitted(caller, "watch", request.kinds)
        secrets = PresentSecrets(self.store) if self._access.hides_past_secrets(caller, "") else None
        with self.hub.watch(
            permitted.for_watch(after),
            after_revision=after,
            previous=request.previous,
            min_bookmark_seconds=request.min_bookmark_interval_ms / 1000,
            require_leader=request.require_leader,
            check=permitted.require_unchanged,
        ) as watcher:
            while True:
                response = await watcher.next()
                if secrets is not None:
                    secrets.filter_events(response, keep_all=True)
                await context.write(response)

    def _permitted(self, caller: Identity, verb: str, keys: Sequence[api_pb2.ObjectKey]) -> PermittedReads:
        return PermittedReads(
            caller, verb, keys, store=self.store, authorizer=self.authorizer, access=self._access
        )

    async def _revision(
        self, request: api_pb2.GetRequest | api_pb2.ListRequest, revision: int, context: ServicerContext
    ) -> int:
        """Return the revision to read at, once this replica has applied it; 0: the latest. Raises
        UnavailableError, and CompactedError or HistoryNotHeldError for a time that is too long ago."""
        if revision < 0:
            raise InvalidError(f"revision {revision} is negative")
        if request.revision and request.at_ms:
            raise InvalidError("a revision and a time are given: specify only one of them")
        store = self.store
        store.require_current()
        if revision > store.revision or not (revision or request.stale_ok):
            # A read of the latest state needs a barrier. So does a revision that is unknown here, because
            # this replica may just be behind.
            await store.read_barrier(timeout=self.timeout(context))
        if not revision and request.at_ms:
            return await revision_at(store, request.at_ms)
        return revision

    async def _view(self, read: Read, revision: int, keys: KeyRange) -> View:
        """Return the state of `keys`. Raises CompactedError, HistoryNotHeldError, FutureRevisionError."""
        if not revision:
            return self.store.view()
        self._access.require_visible(read, revision)
        return await self._old_views.at(revision, keys)

    async def _require_existing(self, revision: int, context: ServicerContext) -> None:
        """Raise FutureRevisionError if the revision does not exist. Without a leader that cannot be decided,
        so nothing is raised."""
        if revision < 0:
            raise InvalidError(f"revision {revision} is negative")
        if revision <= self.store.revision:
            return
        try:
            await self.store.read_barrier(timeout=self.timeout(context))
        except (UnavailableError, TimeoutExpiredError):
            # The watch will start when this replica gets there.
            return
        if revision > self.store.revision:
            raise FutureRevisionError.of(revision, latest=self.store.revision)

    async def _begin(
        self,
        caller: Identity,
        verb: str,
        request: api_pb2.ListRequest | api_pb2.WatchRequest,
        context: ServicerContext,
        *,
        is_history: bool,
    ) -> Read:
        return await self._access.begin(
            caller,
            verb,
            request.key,
            labels=request.label_selector,
            fields=request.field_selector,
            is_history=is_history,
            timeout=self.timeout(context),
        )

    def _select(self, request: api_pb2.ListRequest | api_pb2.WatchRequest, read: Read) -> Selection:
        return select(
            request.key,
            labels=request.label_selector,
            fields=request.field_selector,
            caller=read.caller,
            objects=self._objects,
            custom_reads=self._custom_reads,
            kind=read.kind,
            metadata_only=request.metadata_only,
        )


def _require_whole_objects(request: api_pb2.ListRequest | api_pb2.WatchRequest) -> None:
    if request.label_selector or request.field_selector or request.metadata_only:
        raise InvalidError("a read of all that is permitted takes no selectors and no metadata_only")
