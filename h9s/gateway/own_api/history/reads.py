"""The handlers of history, revisions and diffs."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from aiohttp import web

from h9s._pb import history_pb2
from h9s.client.objects.history import object_change
from h9s.errors import FutureRevisionError
from h9s.gateway.own_api.answers import Row, metadata_filter, send_items
from h9s.gateway.own_api.history.documents import (
    Document,
    change_document,
    fields_text,
    object_text,
    time_text,
)
from h9s.gateway.own_api.history.queries import LATEST, OLDEST, Query, find_point, find_revision, find_start
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import bad_request, not_found

#: How many revisions a page has if the request gives no limit.
_DEFAULT_REVISIONS = 100
#: The most revisions on one page.
_MAX_REVISIONS = 200
#: The query may filter out most of what an apiserver returns. To fill one page, at most so many calls are
#: made.
_MAX_CALLS = 5
_DAMAGED_TOKEN = "the continue token is damaged: start the list again"
_DEFAULT_START = "10m"
_CHANGE_COLUMNS = ("Revision", "Time", "Author", "Verb", "Object", "Fields")


async def serve_history(request: ApiRequest) -> web.StreamResponse:
    """Answer with the revision and time that the request's name stands for, such as `812` or `10m`. Without
    a name, list those of `oldest` and `latest`."""
    items: list[Document] = []
    names = [request.name] if request.name else [OLDEST, LATEST]
    for name in names:
        point = await find_point(request.client, name)
        time = {"time": time_text(point.time)} if point.time else {}
        items.append({"metadata": {"name": name}, "revision": point.revision, **time})

    def rows(item: Document) -> list[Row]:
        return [Row(item, [item["metadata"]["name"], item["revision"], _seconds(item)])]

    items = items if request.name else list(filter(metadata_filter(request), items))
    return await send_items(request, items, columns=("Name", "Revision", "Time"), rows=rows)


async def serve_revisions(request: ApiRequest) -> web.StreamResponse:
    """Answer with one revision, or a page of them, newest first. A list gets a continue token only if its
    field selector has `from` (`query.start`); otherwise a warning says that older revisions are left out."""
    query = await Query.of(request)
    wanted = history_pb2.RevisionsRequest(key=query.key, filter=query.filter, newest_first=True)
    if request.name:
        return await _send_revision(request, query, wanted)
    client, token = request.client, request.query.get("continue", "")
    if token:
        wanted.after_revision, wanted.up_to_revision, apiserver_token = _parse_token(token)
        # Only the token of a list of diffs has this third part.
        if apiserver_token:
            raise bad_request(_DAMAGED_TOKEN)
    else:
        if query.start not in ("", OLDEST):
            wanted.after_revision = await find_start(client, query.start)
        if query.end:
            wanted.up_to_revision = await find_revision(client, query.end)
    limit = min(max(request.integer("limit") or 0, 0) or _DEFAULT_REVISIONS, _MAX_REVISIONS)
    # `rest` is the newest revision that this page leaves out, or 0 if there is none.
    items, rest = await _read_revisions(request, query, wanted, limit)
    items = list(filter(query.matches, items))
    metadata = {"continue": f"{wanted.after_revision}-{rest}-"} if rest and query.start else {}
    if rest and not query.start:
        request.warnings.append(
            f"revision {rest} and older ones are left out: select from=oldest, from=1h or to={rest}"
        )
    return await send_items(request, items, metadata, columns=_CHANGE_COLUMNS, rows=_revision_rows)


async def _send_revision(
    request: ApiRequest, query: Query, wanted: history_pb2.RevisionsRequest
) -> web.StreamResponse:
    revision = await find_revision(request.client, request.name)
    wanted.after_revision, wanted.up_to_revision = revision - 1, revision
    items, _ = await _read_revisions(request, query, wanted, 1)
    if not items:
        raise not_found(request.resource, request.name)
    return await send_items(request, items, columns=_CHANGE_COLUMNS, rows=_revision_rows)


async def _read_revisions(
    request: ApiRequest, query: Query, wanted: history_pb2.RevisionsRequest, limit: int
) -> tuple[list[Document], int]:
    """Return at most `limit` revisions, newest first, and the revision at which the next page would begin.
    That is 0 if there are no older ones. `wanted` is changed."""
    items: list[Document] = []
    wanted.limit = limit
    for _ in range(_MAX_CALLS):
        try:
            page = await request.client.history.revisions_page(wanted)
        except FutureRevisionError:
            return [], 0
        items += await request.compute(partial(_revisions, page.revisions, query), size=page.ByteSize())
        if len(items) > limit:
            return items[:limit], items[limit]["revision"]
        if not page.more:
            return items, 0
        wanted.up_to_revision = page.next_revision or page.revisions[-1].revision - 1
        if len(items) == limit:
            break
        # The query has filtered out some of these revisions, so ask for more in the next call.
        wanted.limit = min(4 * wanted.limit, _MAX_REVISIONS)
    return items, wanted.up_to_revision


def _revisions(revisions: Sequence[history_pb2.Revision], query: Query) -> list[Document]:
    items = []
    for each in revisions:
        changes = [found for change in each.changes if (found := _selected(each, change, query))]
        if changes:
            namespaces = {change.get("namespace") for change in changes}
            namespace = namespaces.pop() if len(namespaces) == 1 else None
            items.append({**_head(each, str(each.revision), namespace), "changes": changes})
    return items


async def serve_diffs(request: ApiRequest) -> web.StreamResponse:
    """Answer with a page of the objects that differ between two revisions. The apiserver chooses its size."""
    query = await Query.of(request)
    client = request.client
    wanted = history_pb2.DiffRequest(key=query.key, filter=query.filter)
    if token := request.query.get("continue", ""):
        wanted.from_revision, wanted.to_revision, wanted.continue_token = _parse_token(token)
    else:
        wanted.from_revision = await find_start(client, query.start or _DEFAULT_START)
        wanted.to_revision = await find_revision(client, query.end) if query.end else 0
    try:
        page = await client.history.differences_page(wanted)
    except FutureRevisionError as error:
        raise bad_request(error.message) from error
    items = await request.compute(partial(_diffs, page, query), size=page.ByteSize())
    items = list(filter(query.matches, items))
    token = f"{page.from_revision}-{page.to_revision}-{page.continue_token}"
    metadata = {"continue": token} if page.continue_token else {}
    return await send_items(request, items, metadata, columns=_CHANGE_COLUMNS, rows=_diff_rows)


def _diffs(page: history_pb2.DiffResponse, query: Query) -> list[Document]:
    span = {"fromRevision": page.from_revision, "toRevision": page.to_revision}
    return [
        {
            **_head(each, object_text(change).replace("/", "."), change.get("namespace")),
            **span,
            "change": change,
        }
        for each in page.differences
        if (change := _selected(each, each.change, query))
    ]


def _selected(
    source: history_pb2.Revision | history_pb2.Difference, change: history_pb2.RevisionChange, query: Query
) -> Document | None:
    if not query.selects(change.key, source.author):
        return None
    return change_document(object_change(source, change), with_status=query.with_status)


def _head(
    source: history_pb2.Revision | history_pb2.Difference, name: str, namespace: str | None
) -> Document:
    return {
        "metadata": {"name": name, **({"namespace": namespace} if namespace else {})},
        "revision": source.revision,
        "time": time_text(source.time_ms / 1000),
        "author": source.author,
    }


def _parse_token(token: str) -> tuple[int, int, str]:
    """Split a continue token of the form `FIRST-LAST-REST` into its two revisions and the apiserver's own
    token."""
    first, _, after_first = token.partition("-")
    last, _, rest = after_first.partition("-")
    if not token.isascii() or not all(text.isdigit() and len(text) < 19 for text in (first, last)):
        raise bad_request(_DAMAGED_TOKEN)
    return int(first), int(last), rest


def _revision_rows(item: Document) -> list[Row]:
    return [_row({**item, "changes": [change]}, change) for change in item["changes"]]


def _diff_rows(item: Document) -> list[Row]:
    return [_row(item, item["change"])]


def _row(item: Document, change: Document) -> Row:
    metadata = {"name": item["metadata"]["name"], "namespace": change.get("namespace", "")}
    about = [change["verb"], object_text(change), fields_text(change)]
    cells = [item["revision"], _seconds(item), item["author"] or "<unknown>", *about]
    return Row({**item, "metadata": metadata}, cells)


def _seconds(item: Document) -> str:
    """Return the time without its fraction."""
    return f"{item['time'].partition('.')[0]}Z" if "time" in item else "<unknown>"
