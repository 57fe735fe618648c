"""Runs the notifier on a server while the cluster has the setting of `howbectl notify --save`.

The notifier is a process of its own. It judges all pods at once, which must not delay the leases of virtual
addresses, and no server should hold its modules in memory without the setting.
"""

from __future__ import annotations

import asyncio
import logging
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from h9s._pb.config_pb2 import Secret
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.time_limit import time_limit
from h9s.conventions.notifications import NAME, NAMESPACE
from h9s.errors import H9sError
from h9s.files.checkpoint import Checkpoint

logger = logging.getLogger(__name__)

_STOP_SECONDS = 2.0


class Notifications:
    """Follows the setting. A copy on disk lets a server that starts without a majority report just that."""

    def __init__(
        self, client: Client, *, machine: str, config: Path, copy: Path, retry_seconds: float = 30.0
    ) -> None:
        """`config`: the notifier's client configuration."""
        self._command = (sys.executable, "-m", "h9s.machine.controller.notifier", machine, str(config))
        self._copy = Checkpoint(copy, Secret.FromString, Secret.SerializeToString)
        self._secrets = Informer(client, Secret, namespace=NAMESPACE, field_selector=f"metadata.name={NAME}")
        self._retry_seconds = retry_seconds

    async def run(self) -> NoReturn:
        """Run until cancelled. Failures are logged and retried."""
        saved, changed = self._copy.load(), asyncio.Event()
        self._secrets.restore([saved] if saved else [])
        self._secrets.add_handler(lambda old, new: changed.set() if old != new else None)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watch())
            running: list[asyncio.Task[NoReturn]] = []
            while True:
                await changed.wait()
                await cancel_and_wait(*running)
                changed.clear()
                secret = self._secrets.get(NAMESPACE, NAME)
                await asyncio.to_thread(self._keep_copy, secret)
                running = [group.create_task(self._keep_running(secret))] if secret else []

    async def _watch(self) -> NoReturn:
        while True:
            try:
                await self._secrets.run()
            except H9sError as error:
                logger.warning("cannot read the setting of notifications: %s", error.message)
            await asyncio.sleep(self._retry_seconds)

    def _keep_copy(self, secret: Secret | None) -> None:
        try:
            if secret:
                self._copy.save(secret)
            else:
                self._copy.path.unlink(missing_ok=True)
        except OSError as error:
            logger.warning("this machine's copy of the setting of notifications is outdated: %s", error)

    async def _keep_running(self, secret: Secret) -> NoReturn:
        while True:
            try:
                failure = f"has ended with code {await self._run_notifier(secret)}"
            except OSError as error:
                failure = f"cannot start: {error}"
            logger.warning("the notifier %s; trying again in %g s", failure, self._retry_seconds)
            await asyncio.sleep(self._retry_seconds)

    async def _run_notifier(self, secret: Secret) -> int:
        # A file in memory: arguments are public, and a write to a pipe fails if its reader ends early.
        with os.fdopen(os.memfd_create(NAME), "w+b") as setting:
            setting.write(secret.SerializeToString())
            setting.seek(0)
            process = await asyncio.create_subprocess_exec(
                *self._command, str(os.getpid()), stdin=setting, cwd="/"
            )
        try:
            return await process.wait()
        finally:
            for stop in (process.terminate, process.kill):
                with suppress(ProcessLookupError, TimeoutError):
                    stop()
                    async with time_limit(_STOP_SECONDS):
                        await process.wait()
