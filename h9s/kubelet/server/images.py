"""The howbelet's services for image archives: uploads from apiservers, and downloads for other nodes."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing

import grpc.aio

from h9s._pb import images_pb2, images_pb2_grpc
from h9s.concurrency.threads import steps_in_thread
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, InvalidError, NotFoundError, OverloadedError
from h9s.kubelet.images.store import ArchiveStore, disk_error
from h9s.kubelet.images.upload import receive
from h9s.kubelet.rpc.calls import Context, abort, calling_node, require_apiserver

logger = logging.getLogger(__name__)

#: A download is ended if its node takes no chunk for so long, so that another node can be served.
_STALL_SECONDS = 30.0


class ImagesServer(images_pb2_grpc.ImagesServicer, images_pb2_grpc.ImageArchivesServicer):
    """The services Images and ImageArchives of one node."""

    def __init__(self, store: ArchiveStore, *, on_upload: Callable[[], None], is_secure: bool) -> None:
        """Create the services. With `is_secure`, the port has TLS, and callers need a client certificate."""
        self._store = store
        self._on_upload = on_upload
        self._is_secure = is_secure
        self._is_sending = False

    def add_to(self, server: grpc.aio.Server) -> None:
        """Add both services to the gRPC server."""
        images_pb2_grpc.add_ImagesServicer_to_server(self, server)
        images_pb2_grpc.add_ImageArchivesServicer_to_server(self, server)

    async def UploadImage(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, requests: AsyncIterator[images_pb2.UploadImageRequest], context: Context
    ) -> None:
        """Receive an archive, and keep it if it has arrived whole."""

        async def next_request() -> images_pb2.UploadImageRequest:
            # The caller sends each message only when an empty response asks for it. If the caller has closed
            # the stream, the result is an empty request, which has neither `data` nor `end`.
            await context.write(images_pb2.UploadImageResponse())
            return await anext(aiter(requests), images_pb2.UploadImageRequest())

        async def chunks() -> AsyncIterator[bytes]:
            while (request := await next_request()).HasField("data"):
                yield request.data
            if not request.end:
                raise InvalidError("the upload has stopped before its end")

        try:
            if self._is_secure:
                require_apiserver(context, "upload images")
            first = await next_request()
            if not first.HasField("start"):
                raise InvalidError("the first message of an upload must have start")
            try:
                images = await receive(self._store, first.start, chunks())
            finally:
                # This is called after an error too, because the call may be cancelled just after the archive
                # was stored.
                self._on_upload()
            await context.write(images_pb2.UploadImageResponse(images=images))
        except OSError as error:
            await abort(context, disk_error(error))
        except H9sError as error:
            await abort(context, error)

    async def FetchArchive(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, request: images_pb2.FetchArchiveRequest, context: Context
    ) -> None:
        """Send an archive to another node. Only one node is served at a time, so that it has the archive
        sooner, and can then serve others."""
        try:
            node = calling_node(context) if self._is_secure else context.peer()
            if not self._store.has(request.digest) or request.offset < 0:
                raise NotFoundError("this node does not have the archive")
            if self._is_sending:
                raise OverloadedError("this node is sending an archive to another one")
            logger.info("sending archive %s to %s", request.digest, node)
            await self._send(request, context)
        except OSError as error:
            await abort(context, disk_error(error))
        except H9sError as error:
            await abort(context, error)

    async def _send(self, request: images_pb2.FetchArchiveRequest, context: Context) -> None:
        self._is_sending = True
        try:
            async with aclosing(
                steps_in_thread(self._store.chunks(request.digest, request.offset))
            ) as chunks:
                async for chunk in chunks:
                    async with time_limit(_STALL_SECONDS):
                        await context.write(images_pb2.FetchArchiveResponse(data=chunk))
        finally:
            self._is_sending = False
