"""Runs the notifier on a server while the cluster has a setting for notifications.

The setting is a Secret, which `howbectl notify --save` writes.
"""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from pathlib import Path
from typing import NoReturn

from h9s._pb.config_pb2 import Secret
from h9s.api.cluster.notifications import NAME, NAMESPACE, NOTIFIER
from h9s.client.client import Client
from h9s.client.daemons.identity_lease import IdentityLease
from h9s.client.informer import Informer
from h9s.concurrency.imports import load_modules
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import H9sError
from h9s.files.checkpoint import Checkpoint

logger = logging.getLogger(__name__)


class Follower:
    """Starts and stops the notifier as the setting changes. It keeps a copy of the setting on disk, so that a
    server that starts without a majority can report that."""

    def __init__(self, client: Client, *, machine: str, copy: Path, retry_seconds: float = 30.0) -> None:
        self._client, self._machine = client, machine
        self._copy = Checkpoint(copy, Secret.FromString, Secret.SerializeToString)
        self._secrets = Informer(client, Secret, namespace=NAMESPACE, field_selector=f"metadata.name={NAME}")
        self._retry_seconds = retry_seconds

    async def run(self) -> NoReturn:
        """Run until cancelled. Failures are logged and retried."""
        saved = self._copy.load()
        changed = asyncio.Event()
        # Begin with the copy, until the cluster answers. The handler is called at once for a restored Secret,
        # so the loop below starts the notifier without waiting for the cluster.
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
                logger.warning("cannot read the notification settings: %s", error.message)
            await asyncio.sleep(self._retry_seconds)

    def _keep_copy(self, secret: Secret | None) -> None:
        try:
            if secret:
                self._copy.save(secret)
            else:
                self._copy.path.unlink(missing_ok=True)
        except OSError as error:
            logger.warning("this machine's copy of the notification settings is outdated: %s", error)

    async def _keep_running(self, secret: Secret) -> NoReturn:
        while True:
            try:
                await self._notify(secret)
            except* Exception as errors:
                # The scheduler and the controllers may run in this process too, and must go on.
                for error in errors.exceptions:
                    logger.warning(
                        "the notifier has stopped, and restarts in %g s: %s",
                        self._retry_seconds,
                        error,
                        exc_info=not isinstance(error, H9sError),
                    )
            await asyncio.sleep(self._retry_seconds)

    async def _notify(self, secret: Secret) -> None:
        await load_modules("h9s.notifier.notifier")
        from h9s.notifier.notifier import RULES, notify
        from h9s.settings.table import Notifications

        on_sent = partial(logger.info, "sent: %r")
        setting = Notifications.of(secret)
        async with asyncio.TaskGroup() as group:
            group.create_task(
                notify(self._client, setting, on_sent=on_sent, warn=logger.warning, on_server=True),
                name=NOTIFIER,
            )
            # This Lease tells the other servers' notifiers which version of the rules this one has.
            group.create_task(
                IdentityLease(self._client, NOTIFIER, self._machine, rules=str(RULES)).run(),
                name="identity-lease",
            )
