"""Sends the archives of snapshots from one howbelet to another."""

from __future__ import annotations

from contextlib import aclosing
from pathlib import Path

import grpc.aio

from h9s._pb import core_pb2, snapshots_pb2_grpc
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot, FetchSnapshotRequest, FetchSnapshotResponse
from h9s.api.volumes import snapshots
from h9s.client.client import Client
from h9s.concurrency.threads import in_thread
from h9s.concurrency.time_limit import time_limit
from h9s.errors import DamagedError, ForbiddenError, H9sError, UnavailableError
from h9s.kubelet.rpc.calls import Context, abort, calling_node
from h9s.kubelet.rpc.peers import peer_channel
from h9s.kubelet.volume_snapshots import archives
from h9s.kubelet.volume_snapshots.stores import PoolStores

_SILENCE_SECONDS = 60.0


def damaged(snapshot: ClaimSnapshot, node_name: str, how: str) -> DamagedError:
    """Return the error for an archive that cannot be used."""
    return DamagedError(f"snapshot {snapshot.metadata.name!r} is damaged on node {node_name!r}: {how}")


async def fetch(client: Client, snapshot: ClaimSnapshot, node_name: str, file: Path) -> None:
    """Write the archive that another node has to `file`, unchecked. Raises H9sError, OSError."""
    node = await client.get(core_pb2.Node, node_name)
    request = FetchSnapshotRequest(namespace=snapshot.metadata.namespace, name=snapshot.metadata.name)
    async with peer_channel(node, client.config) as channel:
        call = snapshots_pb2_grpc.SnapshotsStub(channel).FetchSnapshot(request)
        with file.open("wb") as opened:
            # Stop if the other node sends more than the snapshot has. The caller's checksum then fails.
            while opened.tell() <= snapshot.status.size_bytes:
                try:
                    async with time_limit(_SILENCE_SECONDS):
                        piece = await call.read()
                except TimeoutError:
                    raise UnavailableError(f"node {node_name!r} has stopped sending the snapshot") from None
                # gRPC ends the stream with a marker of another type.
                if not isinstance(piece, FetchSnapshotResponse):
                    return
                archives.require_space(file.parent)
                await in_thread(opened.write, piece.data)


class SnapshotsServer(snapshots_pb2_grpc.SnapshotsServicer):
    """The Snapshots service of one node."""

    def __init__(self, client: Client, stores: PoolStores, *, node_name: str, is_secure: bool) -> None:
        """Create the service. With `is_secure`, the port has TLS, so that callers are known."""
        self._client = client
        self._stores = stores
        self._node_name = node_name
        self._is_secure = is_secure

    def add_to(self, server: grpc.aio.Server) -> None:
        """Add this service to the gRPC server."""
        snapshots_pb2_grpc.add_SnapshotsServicer_to_server(self, server)

    async def FetchSnapshot(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, request: FetchSnapshotRequest, context: Context
    ) -> None:
        """Stream an archive to a node that the API has told to get it."""
        try:
            caller = calling_node(context) if self._is_secure else None
            snapshot = await self._client.get(ClaimSnapshot, request.name, request.namespace)
            if caller is not None and caller not in await self._receivers(snapshot):
                raise ForbiddenError(f"no copy of snapshot {request.name!r} to node {caller!r} was ordered")
            await self._send(snapshot, context)
        except H9sError as error:
            await abort(context, error)

    async def _receivers(self, snapshot: ClaimSnapshot) -> set[str]:
        """Return the nodes that may fetch the archive: those that now copy the snapshot, or restore from
        it."""
        restores = (await self._client.list(ClaimRestore, snapshot.metadata.namespace)).items
        found = {
            snapshots.acting_node(restore)
            for restore in restores
            if restore.status.snapshot_uid == snapshot.metadata.uid
        }
        return found | {snapshots.acting_node(snapshot)}

    async def _send(self, snapshot: ClaimSnapshot, context: Context) -> None:
        try:
            archive = await in_thread(self._stores.archive, snapshot)
            async with aclosing(archives.read(archive)) as pieces:
                async for piece in pieces:
                    await context.write(FetchSnapshotResponse(data=piece))
        except OSError as error:
            raise damaged(snapshot, self._node_name, f"its file cannot be read ({error.strerror})") from error
