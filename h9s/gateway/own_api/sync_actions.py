"""`syncactions`: what `howbectl sync` does, for the web page. No answer repeats a key or a URL.

A request that tests a repository holds its trial only while it runs. So a user who reads a plan has nothing
in the cluster yet, and `Add` tests once more.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from aiohttp import web

from h9s._pb.core_pb2 import Namespace
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncSpec
from h9s.api.details import Details
from h9s.api.stacks import syncs
from h9s.client import operations
from h9s.errors import AlreadyExistsError, FieldCode, FieldError, H9sError, NotFoundError, RefusedError
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.objects.changes import require_type
from h9s.gateway.objects.options import WriteOptions, field_of
from h9s.gateway.own_api.answers import Document
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import respond
from h9s.gateway.status import bad_request, invalid, status_of
from h9s.stacks.sync_setup import accounts, host_keys, keys, trials, writes

_SETTINGS = (
    *("url", "branch", "path", "namespace", "serviceAccount", "createServiceAccount"),
    *("prune", "intervalSeconds", "timeoutSeconds"),
)
#: By action: the fields of the spec that it takes, besides `action` and `name`.
_FIELDS = {
    "ScanHostKeys": _SETTINGS,
    "Plan": (*_SETTINGS, "keys"),
    "Add": (*_SETTINGS, "keys", "commit"),
    "ReplaceKeys": ("keys",),
    "Pause": (),
    "Resume": (),
    "Run": ("redeploy", "confirmPrune", "commit"),
    "Remove": (),
}
_KEYS = (*keys.FORMS, syncs.USERNAME)
_MAX_KEY_LENGTH = 256 * 1024
_MAX_INT32 = 2**31 - 1


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Carry out the action, and answer with its result."""
    if request.content_type == PROTOBUF:
        raise request.unsupported_media_type(JSON, YAML)
    document = await request.document()
    require_type(document, request.resource.kind, request.resource.api_version)
    action = _Action(request, document)
    try:
        status = await action.carry_out()
    except keys.UnfitKeyError as error:
        problem = error.problem
        raise request.invalid(
            f"spec.keys.{problem.path}", problem.message, FieldCode(problem.code)
        ) from error
    except H9sError as error:
        named = Details.of_error(error)
        if isinstance(error, NotFoundError) and named.kind == Namespace.__name__:
            field = "serviceAccount" if field_of(document, "spec.serviceAccount", str) else "namespace"
            raise request.invalid(f"spec.{field}", f"there is no namespace {named.name}") from error
        # The error's message names the object that it is about, which is not the SyncAction.
        raise status_of(error) from error
    head = {"kind": request.resource.kind, "apiVersion": request.resource.api_version}
    return respond(request, {**head, "metadata": {"name": action.name}, "status": status}, 201)


class _Action:
    """One request. Its methods raise StatusError and H9sError."""

    def __init__(self, request: ApiRequest, document: Document) -> None:
        self._request = request
        self._client = request.client
        self._document = document
        self._dry_run = WriteOptions.of(request).dry_run
        self.name = self._text("name")

    async def carry_out(self) -> Document:
        """Return the status of the answer."""
        action = self._text("action")
        self._require_known_fields(action)
        if not self.name:
            raise self._request.invalid("spec.name", "is required", FieldCode.REQUIRED)
        tests: dict[str, Callable[[], Awaitable[Document]]] = {
            "ScanHostKeys": self._scan_host_keys,
            "Plan": partial(self._plan, adds=False),
            "Add": partial(self._plan, adds=True),
            "ReplaceKeys": self._replace_keys,
        }
        if action in tests:
            if self._dry_run:
                raise bad_request(f"the action {action} has no dry run, because it contacts the Git server")
            # A test has a limit of its own, which depends on how long the Git server may take.
            self._request.lift_time_limit()
            return await tests[action]()
        if action == "Remove":
            await writes.remove(self._client, self.name, dry_run=self._dry_run)
        else:
            edit = {"Pause": writes.pause, "Resume": writes.activate, "Run": self._request_run}[action]
            await writes.change(self._client, self.name, edit, dry_run=self._dry_run)
        return {}

    async def _scan_host_keys(self) -> Document:
        # Only a user who may write a sync of this name can make a server connect to its host.
        try_to_change = partial(writes.change, self._client, self.name, lambda _: None, dry_run=True)
        if "url" in self._document["spec"]:
            sync = await self._new_sync()
            try:
                await self._client.commit([operations.create(sync)], dry_run=True)
            except AlreadyExistsError:
                # An unfinished test has the name, and the next test replaces it.
                await try_to_change()
        else:
            sync = await try_to_change()
        remote = syncs.remote_of(sync.spec.url)
        if not remote.is_ssh:
            raise self._request.invalid("spec.url", "must be an SSH URL to have a host key")
        return {"hostKeys": [each._asdict() for each in await host_keys.scan(remote)]}

    async def _plan(self, *, adds: bool) -> Document:
        sync = await self._new_sync()
        data = keys.merge(sync.spec.url, self._keys(sync.spec.url), {})
        with_account = self._flag("createServiceAccount")
        async with trials.trial(self._client, sync, data, with_account=with_account) as planned:
            if adds:
                await writes.change(self._client, self.name, partial(self._activate, planned))
        folders = [
            {
                "path": each.path,
                "state": each.state,
                "message": each.message,
                "changes": list(each.changes),
                "warnings": list(each.warnings),
            }
            for each in planned.status.folders
        ]
        return {
            "commit": planned.status.commit,
            "powers": accounts.powers(sync, is_created=with_account),
            "folders": folders,
            "warnings": list(planned.status.warnings),
        }

    def _activate(self, planned: Sync, current: Sync) -> None:
        writes.activate_plan(planned, current)
        self._require_seen_commit(current)

    async def _replace_keys(self) -> Document:
        sync = await self._client.get(Sync, self.name)
        given = self._keys(sync.spec.url)
        if not given:
            raise self._request.invalid("spec.keys", "must have at least one key", FieldCode.REQUIRED)
        await trials.replace_keys(self._client, sync, given)
        return {}

    def _request_run(self, sync: Sync) -> None:
        redeploy = field_of(self._document, "spec.redeploy", list) or []
        if not all(isinstance(each, str) for each in redeploy):
            raise self._request.invalid("spec.redeploy", "must be a list of folders")
        self._require_seen_commit(sync)
        writes.request_run(sync, redeploy=redeploy, confirm_prune=self._flag("confirmPrune"))

    def _require_seen_commit(self, sync: Sync) -> None:
        if self._text("commit") not in ("", sync.status.commit):
            raise RefusedError(
                f"the branch has moved on to commit {syncs.short(sync.status.commit)}, so nothing was changed"
            )

    async def _new_sync(self) -> Sync:
        """Return the valid sync that the request describes, with `plan_only`. Its name is free."""
        request = self._request
        spec = SyncSpec(
            url=self._text("url"),
            branch=self._text("branch"),
            path=self._text("path"),
            namespace=self._text("namespace"),
            service_account=self._text("serviceAccount"),
            prune=self._flag("prune"),
            interval_seconds=self._seconds("intervalSeconds"),
            timeout_seconds=self._seconds("timeoutSeconds"),
            plan_only=True,
        )
        sync = Sync(metadata=ObjectMeta(name=self.name), spec=spec)
        if self._flag("createServiceAccount") == bool(spec.service_account):
            raise request.invalid("spec.serviceAccount", "either name an account, or have one created")
        if not spec.service_account:
            if spec.namespace == syncs.NAMESPACE:
                message = f"cannot be {syncs.NAMESPACE}, where an account administers the whole cluster"
                raise request.invalid("spec.namespace", message)
            sync.spec.service_account = accounts.own_account(sync)
        if problems := writes.default_and_validate(sync):
            renamed = [
                FieldError(it.path.replace("metadata.", "spec."), it.message, it.code) for it in problems
            ]
            raise invalid(request.resource.group, request.resource.kind, "", renamed)

        earlier, _ = await self._client.look_up(Sync, self.name)
        if earlier is not None and not earlier.spec.plan_only:
            raise request.invalid("spec.name", "is taken by another repository", FieldCode.DUPLICATE)
        return sync

    def _keys(self, url: str) -> dict[str, bytes]:
        """Return the keys that are not empty, as the Secret stores them."""
        given = {}
        for key, text in (field_of(self._document, "spec.keys", dict) or {}).items():
            if key not in _KEYS or not isinstance(text, str):
                raise self._request.invalid("spec.keys", f"can have only the texts {', '.join(_KEYS)}")
            if len(text) > _MAX_KEY_LENGTH:
                raise keys.UnfitKeyError(
                    key, f"is longer than {_MAX_KEY_LENGTH // 1024} KiB", FieldCode.TOO_LONG
                )
            if text.strip():
                whole = host_keys.with_host(text, syncs.remote_of(url)) if key == syncs.KNOWN_HOSTS else text
                given[key] = keys.stored_form(key, whole)
        return given

    def _require_known_fields(self, action: str) -> None:
        if action not in _FIELDS:
            message = f"must be one of {', '.join(_FIELDS)}"
            raise self._request.invalid("spec.action", message, FieldCode.NOT_SUPPORTED)
        known = ("action", "name", *_FIELDS[action])
        if unknown := sorted(self._document["spec"].keys() - known):
            message = f"unknown field; the action {action} has {', '.join(known)}"
            raise self._request.invalid(f"spec.{unknown[0][:100]}", message)

    def _text(self, field: str) -> str:
        return (field_of(self._document, f"spec.{field}", str) or "").strip()

    def _flag(self, field: str) -> bool:
        return bool(field_of(self._document, f"spec.{field}", bool))

    def _seconds(self, field: str) -> int:
        """Return 0, which stands for the default, only if the field is missing. Validation refuses all
        other values that are out of range."""
        seconds = field_of(self._document, f"spec.{field}", int)
        if seconds is None:
            return 0
        return min(seconds, _MAX_INT32) if seconds > 0 else -1
