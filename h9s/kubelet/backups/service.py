"""The howbelet's service BackupJobs. A job is one call. Nothing of it is stored, so its keys never reach the
disk."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator

import grpc.aio

from h9s._pb import cluster_backups_pb2_grpc
from h9s._pb.cluster_backups_pb2 import BackupJobRequest, BackupJobResponse
from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.time_limit import is_set_within, time_limit
from h9s.errors import H9sError, UnavailableError
from h9s.kubelet.backups.transfers import NodeStorage, Transfers
from h9s.kubelet.images.store import disk_error
from h9s.kubelet.rpc.calls import Context, abort, require_apiserver
from h9s.restic.dead_mans_switch import SILENCE_SECONDS
from h9s.restic.process import require_program
from h9s.restic.repository import Repository

_REPORT_SECONDS = 1.0


class BackupJobsServer(cluster_backups_pb2_grpc.BackupJobsServicer):
    """The gRPC service that runs backup jobs on this node. With `is_secure`, the port has TLS, and callers
    need a client certificate."""

    def __init__(self, node: NodeStorage, *, is_secure: bool) -> None:
        self._node = node
        self._is_secure = is_secure

    def add_to(self, server: grpc.aio.Server) -> None:
        """Add this service to the gRPC server."""
        cluster_backups_pb2_grpc.add_BackupJobsServicer_to_server(self, server)

    async def RunBackupJob(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, requests: AsyncIterator[BackupJobRequest], context: Context
    ) -> None:
        """Do the job of the first request, for as long as the caller answers."""
        try:
            job = await _next(requests)
            if self._is_secure:
                require_apiserver(context, "run backup jobs")
            # A missing restic must be noticed before any pod is frozen.
            require_program()
            await self._follow(job, requests, context)
        except OSError as error:
            await abort(context, disk_error(error))
        except H9sError as error:
            await abort(context, error)

    async def _follow(
        self, job: BackupJobRequest, answers: AsyncIterator[BackupJobRequest], context: Context
    ) -> None:
        """Run the job and send its responses. In a second without a response, send its progress. The caller
        has to answer each message, and the job is cancelled if it does not."""
        news = deque[BackupJobResponse]()
        has_news = asyncio.Event()

        def report(response: BackupJobResponse) -> None:
            news.append(response)
            has_news.set()

        def on_holder(holder: str, holds: bool) -> None:
            """Report that a restic process that may lock the repository has started (`holds`), or has ended
            without leaving a lock."""
            report(
                BackupJobResponse(lock_holder=holder) if holds else BackupJobResponse(released_holder=holder)
            )

        # A trial restore uses no cache, because a cache would hide damage in the repository.
        cache = None if job.download.trial else self._node.context.data_dir / "restic-cache"
        repository = Repository(job.repository, cache, on_holder)
        transfers = Transfers(self._node, repository, report)
        work = asyncio.create_task(self._work(job, transfers, repository))
        work.add_done_callback(lambda _: has_news.set())
        try:
            while news or not work.done():
                if not news:
                    has_news.clear()
                    await is_set_within(has_news, _REPORT_SECONDS)
                await context.write(
                    news.popleft() if news else BackupJobResponse(bytes_done=transfers.bytes_done)
                )
                await _next(answers)
            work.result()
        finally:
            await cancel_and_wait(work)

    async def _work(self, job: BackupJobRequest, transfers: Transfers, repository: Repository) -> None:
        await self._node.is_started.wait()
        if job.upload.parts:
            await transfers.upload(job.upload)
        elif job.HasField("download"):
            await transfers.download(job.download)
        else:
            # An empty job only tests whether this node can open the repository.
            await repository.locks()


async def _next(requests: AsyncIterator[BackupJobRequest]) -> BackupJobRequest:
    try:
        async with time_limit(SILENCE_SECONDS):
            return await anext(aiter(requests))
    except (TimeoutError, StopAsyncIteration):
        raise UnavailableError("the server that coordinates backups stopped responding") from None
