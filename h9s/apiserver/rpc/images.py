"""The Images service: passes an uploaded archive on to howbelets, a chunk at a time. It stores nothing."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

import grpc.aio

from h9s._pb import core_pb2, images_pb2_grpc
from h9s._pb.images_pb2 import UploadImageRequest, UploadImageResponse
from h9s.api.images import loaded_images
from h9s.api.nodes.node_addresses import address_of
from h9s.apiserver.auth.attributes import OWN_GROUP, Attributes
from h9s.apiserver.auth.authorization import authorize_image_upload
from h9s.apiserver.commit.object_metadata import NODE
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.client.connection.grpc_errors import howbelet_error
from h9s.client.connection.hangs import TRANSFER
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, InvalidError, RefusedError, UnavailableError
from h9s.pki import Identity

#: How long a howbelet may take to write a chunk.
_CHUNK_SECONDS = 60.0
#: How long it may take to check the whole archive.
_CHECK_SECONDS = 3600.0


class _Receiver:
    """The upload to one howbelet."""

    def __init__(self, node: core_pb2.Node, channels: HowbeletChannels) -> None:
        self.node = node
        self._channels = channels
        self._address = address_of(node)
        self._call = images_pb2_grpc.ImagesStub(channels.to(node, bulk=True)).UploadImage()

    async def exchange(self, request: UploadImageRequest | None) -> UploadImageResponse | H9sError:
        """Return the howbelet's answer to a request, or its first answer if `request` is None."""
        try:
            async with (
                time_limit(_CHECK_SECONDS if request and request.end else _CHUNK_SECONDS),
                self._channels.awaiting_answer(self.node, TRANSFER),
            ):
                if request is not None:
                    await self._call.write(request)
                response = await self._call.read()
        except (TimeoutError, UnavailableError):
            return UnavailableError("its howbelet is not responding")
        except asyncio.InvalidStateError:
            return UnavailableError("the connection to its howbelet was lost")
        except grpc.aio.AioRpcError as error:
            return howbelet_error(error, self.node, self._address)
        return (
            response
            if isinstance(response, UploadImageResponse)
            else UnavailableError("it closed the connection")
        )

    def cancel(self) -> None:
        self._call.cancel()


class _Upload:
    """An upload to several nodes at once. It goes on while one of them is left."""

    def __init__(self, channels: HowbeletChannels, calls: ExitStack) -> None:
        self._channels = channels
        self._calls = calls
        self._receivers: list[_Receiver] = []
        self._failures: list[str] = []

    async def begin(self, nodes: Sequence[core_pb2.Node], start: UploadImageRequest) -> None:
        """Begin with the first nodes that agree."""
        for node in nodes:
            if len(self._receivers) < loaded_images.COPIES:
                receiver = _Receiver(node, self._channels)
                self._calls.callback(receiver.cancel)
                answer = await receiver.exchange(None)
                self._receivers.append(receiver)
                if not isinstance(answer, H9sError):
                    answer = await receiver.exchange(start)
                self._note(receiver, answer)
        self._require_receivers()

    async def send(self, request: UploadImageRequest) -> UploadImageResponse:
        """Send the request to all remaining nodes, and return the first successful answer. Raises
        InvalidError for a bad archive, and RefusedError when no node is left."""
        receivers = list(self._receivers)
        answers = await asyncio.gather(*(receiver.exchange(request) for receiver in receivers))
        for receiver, answer in zip(receivers, answers, strict=True):
            self._note(receiver, answer)
        self._require_receivers()
        return next(answer for answer in answers if isinstance(answer, UploadImageResponse))

    def _note(self, receiver: _Receiver, answer: UploadImageResponse | H9sError) -> None:
        """Drop the receiver if its answer is an error. An InvalidError is raised instead, because no node
        would take that archive."""
        if isinstance(answer, InvalidError):
            raise answer
        if isinstance(answer, H9sError):
            receiver.cancel()
            self._receivers.remove(receiver)
            self._failures.append(f"{receiver.node.metadata.name}: {answer.message}")

    def _require_receivers(self) -> None:
        if not self._receivers:
            raise RefusedError(f"no node accepted the archive. {'; '.join(self._failures[-3:])}")


@dataclass(kw_only=True, eq=False)
class ImagesService(Service, images_pb2_grpc.ImagesServicer):
    """Passes uploaded image archives on to howbelets. Any replica serves it."""

    channels: HowbeletChannels

    @grpc_method
    async def UploadImage(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, requests: AsyncIterator[UploadImageRequest], caller: Identity, context: ServicerContext
    ) -> None:
        """Store an archive on two nodes, so that it outlives the loss of one before others have it."""
        authorize_image_upload(caller)
        self.audit.record(caller, Attributes("create", OWN_GROUP, "loadedimages", "archive"))
        # The client gets an empty response now, and another once nodes have accepted its first message.
        await context.write(UploadImageResponse())
        start = await anext(aiter(requests), None)
        if start is None or not start.HasField("start"):
            raise InvalidError("the first message of an upload must have start")
        stored = (await self.current_view(context)).siblings(f"{NODE.key_prefix}/")
        nodes = [core_pb2.Node.FromString(found.value) for found in stored]
        start.start.platforms[:] = sorted({loaded_images.platform_of(node) for node in nodes})
        with ExitStack() as calls:
            upload = _Upload(self.channels, calls)
            await upload.begin(_receiving_nodes(nodes), start)
            await context.write(UploadImageResponse())
            async for request in requests:
                if len(request.data) > loaded_images.CHUNK_BYTES:
                    raise InvalidError(
                        f"a message of an upload has at most {loaded_images.CHUNK_BYTES} bytes"
                    )
                await context.write(await upload.send(request))
                if request.end:
                    return


def _receiving_nodes(nodes: Sequence[core_pb2.Node]) -> list[core_pb2.Node]:
    ready = loaded_images.ready_nodes(nodes)
    if not ready:
        raise RefusedError("no node is ready to receive the archive")
    return ready
