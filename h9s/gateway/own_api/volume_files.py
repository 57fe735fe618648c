"""`volumefiles`: lists a folder of a claim, or with `download` sends a file or a folder.

A download is passed on piece by piece, as fast as its client reads. If it fails after it has begun, the
router breaks the connection.
"""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING
from urllib.parse import parse_qs, quote

from aiohttp import web

from h9s._pb.access_pb2 import RequestInfo
from h9s.api.kubernetes.times import format_time
from h9s.concurrency.imports import load_modules
from h9s.concurrency.time_limit import time_limit
from h9s.errors import ForbiddenError, H9sError, OverloadedError, TimeoutExpiredError
from h9s.gateway.own_api.answers import Document, Row, send_items
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import add_warnings, drain
from h9s.gateway.status import bad_request, status_of

if TYPE_CHECKING:
    from h9s.transfers.reading import ClaimFiles, Download

#: How many listings and downloads a gateway serves at the same time, in all and for one namespace.
MAX_READS, MAX_READS_OF_NAMESPACE = 8, 4
#: How long a node may send nothing in the middle of a download.
_SILENCE_SECONDS = 60.0
#: The longest path that Linux takes.
_MAX_PATH_BYTES = 4096
#: The verbs and subresources of pods that a read needs.
_NEEDS = (("create", ""), ("get", ""), ("delete", ""), ("create", "exec"))
#: With these, a browser saves the content, and never shows or runs it.
_DOWNLOAD_HEADERS = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "sandbox; default-src 'none'",
    "Content-Type": "application/octet-stream",
    "X-Content-Type-Options": "nosniff",
}


class VolumeFiles:
    """The listings and downloads of one gateway."""

    def __init__(self) -> None:
        self._reads: Counter[str] = Counter()

    async def serve(self, request: ApiRequest) -> web.StreamResponse:
        """Answer for the claim that the request names, and the path in its parameter `path`."""
        # The module is imported at its first use, in a thread. The statement below then finds it loaded.
        await load_modules("h9s.transfers.reading")
        from h9s.transfers.reading import ClaimFiles

        files = ClaimFiles(request.client, request.namespace, request.name)
        try:
            await _require_permissions(request)
            with self._turn(request.namespace):
                if request.flag("download"):
                    return await _download(request, files)
                return await _list(request, files)
        except H9sError as error:
            # The error is about the claim, a pod or a file, and not about an object of this resource.
            raise status_of(error) from error

    @contextmanager
    def _turn(self, namespace: str) -> Iterator[None]:
        """Count the block as a read. Raises OverloadedError if there are too many."""
        advice = "try again when one has ended"
        if self._reads[namespace] >= MAX_READS_OF_NAMESPACE:
            running = f"{MAX_READS_OF_NAMESPACE} downloads or listings of this namespace are running"
            raise OverloadedError(f"{running}: {advice}")
        if self._reads.total() >= MAX_READS:
            raise OverloadedError(f"{MAX_READS} downloads or listings are running: {advice}")
        self._reads += Counter([namespace])
        try:
            yield
        finally:
            self._reads -= Counter([namespace])


async def _require_permissions(request: ApiRequest) -> None:
    """Raise ForbiddenError before a pod is created that the user could not use or delete."""
    for verb, subresource in _NEEDS:
        access = RequestInfo(verb=verb, resource="pods", subresource=subresource, namespace=request.namespace)
        if not (await request.client.access.review_access(access)).allowed:
            needed = f"{verb} pods/{subresource}".removesuffix("/")
            raise ForbiddenError(
                f"reading the files of a volume needs the permission to {needed} in {request.namespace}"
            )


def _path(request: ApiRequest) -> bytes:
    """Return the bytes of the parameter `path`, which need not be UTF-8. Raises StatusError."""
    query = parse_qs(request.http.rel_url.raw_query_string, errors="surrogateescape")
    path = query.get("path", [""])[0].encode(errors="surrogateescape")
    if len(path) > _MAX_PATH_BYTES:
        raise bad_request(f"the parameter path must have at most {_MAX_PATH_BYTES} bytes")
    return b"/".join(name for name in path.split(b"/") if name not in (b"", b"."))


async def _list(request: ApiRequest, files: ClaimFiles) -> web.StreamResponse:
    listing = await files.browse(_path(request), request.query.get("search", ""))
    for entry in listing["entries"]:
        entry["modified"] = format_time(entry["modified"])
    if len(listing["entries"]) < listing["total"]:
        shown = f"only the first {len(listing['entries'])} of {listing['total']} entries are listed"
        request.warnings.append(f"{shown}: find the others with the parameter search")
    item = {"metadata": {"name": request.name, "namespace": request.namespace}, **listing}
    return await send_items(request, [item], columns=("Name", "Type", "Size", "Modified"), rows=_rows)


def _rows(item: Document) -> Iterator[Row]:
    # Each row carries an object, which must not repeat the whole listing.
    claim = {"metadata": item["metadata"]}
    for entry in item["entries"]:
        yield Row(claim, (entry["path"], entry["type"], str(entry.get("size", "")), entry["modified"]))


async def _download(request: ApiRequest, files: ClaimFiles) -> web.StreamResponse:
    path = _path(request)
    max_bytes = request.integer("maxBytes") or 0
    if max_bytes < 0:
        raise bad_request("the parameter maxBytes must not be negative")
    request.timeout_advice = "If the folder has very many files, download a part of it"
    async with files.download(path, max_bytes) as download:
        request.lift_time_limit()
        response = _response(posixpath.basename(path).decode(errors="replace") or request.name, download)
        await response.prepare(request.http)
        if request.http.method != "HEAD":
            while (piece := await _next_piece(download)) is not None:
                await drain(response.write(piece))
    return response


def _response(name: str, download: Download) -> web.StreamResponse:
    response = web.StreamResponse(headers=_DOWNLOAD_HEADERS)
    response.content_length = download.size
    file_name = f"{name}.tar.gz" if download.size is None else name
    response.headers["Content-Disposition"] = f"attachment; filename*=UTF-8''{quote(file_name, safe='')}"
    if download.skipped:
        add_warnings(response, [f"the archive leaves out sockets, pipes and devices ({download.skipped})"])
    return response


async def _next_piece(download: Download) -> bytes | None:
    """Return the next piece, or None at the end. Raises H9sError."""
    try:
        async with time_limit(_SILENCE_SECONDS):
            return await anext(download.pieces, None)
    except TimeoutError:
        raise TimeoutExpiredError(f"the node has sent nothing for {_SILENCE_SECONDS:g} s") from None
