"""Watches for requests to upgrade this machine, and starts a process for each.

That process does not belong to the machine controller, which the upgrade restarts.
"""

from __future__ import annotations

import logging
import random
import subprocess
import sys
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import replace
from typing import NoReturn

from h9s._pb import config_pb2
from h9s.api.machines.upgrades import NAMESPACE, UPGRADE
from h9s.client.client import Client
from h9s.client.informer import list_and_watch
from h9s.client.results import EventType
from h9s.client.retry import DEFAULT_POLICY, Backoff
from h9s.errors import InvalidError
from h9s.machine.upgrade.lease import release_lease
from h9s.machine.upgrade.upgrade_request import UpgradeRequest, read_answer
from h9s.machine_parts.layout import Layout

logger = logging.getLogger(__name__)


def start_upgrade() -> None:
    """Carry the present request out in a process of its own, which outlives this one."""
    command = [sys.executable, "-m", "h9s.machine", "follow-upgrade-order"]
    subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True, cwd="/")


class RequestWatch:
    """Starts the upgrades of one machine."""

    def __init__(
        self,
        client: Client,
        *,
        machine: str,
        layout: Layout,
        rng: random.Random,
        start: Callable[[], None] = start_upgrade,
    ) -> None:
        self._client = client
        self._machine = machine
        # This file has the id of the last request that was followed. Without it, the machine would follow the
        # same request again after its restart.
        self._note = layout.run / "upgrade-order"
        self._start = start
        self._backoff = Backoff(DEFAULT_POLICY, rng)
        self._revision = 0

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        await list_and_watch(
            self._read, self._watch, client=self._client, backoff=self._backoff, name="orders to upgrade"
        )

    async def _read(self) -> None:
        # The watch needs a revision to start from. It comes from the cluster's status, because nodes may not
        # list ConfigMaps, and the request may not exist.
        self._revision = (await self._client.cluster_status()).revision
        found, _ = await self._client.look_up(config_pb2.ConfigMap, UPGRADE, NAMESPACE)
        if found is not None:
            await self._follow(found)
        self._backoff.reset()

    async def _watch(self) -> NoReturn:
        changes = self._client.watch(
            config_pb2.ConfigMap, NAMESPACE, name=UPGRADE, after_revision=self._revision, rare_bookmarks=True
        )
        async with aclosing(changes):
            async for batch in changes:
                for event in batch.events:
                    if event.type is not EventType.DELETED:
                        await self._follow(event.object)
                self._revision = batch.revision
                self._backoff.reset()
        raise AssertionError("a watch ends only with an error")

    async def _follow(self, stored: config_pb2.ConfigMap) -> None:
        try:
            request = UpgradeRequest.of(stored)
        except InvalidError as error:
            logger.warning("%s", error.message)
            return
        followed = self._note.read_text(encoding="utf-8") if self._note.exists() else ""
        # The upgrade has moved on to another machine, so this one's last request is over.
        if request.machine != self._machine and followed:
            await self._release_after(replace(request, id=followed))
        if request.machine != self._machine or request.id == followed:
            return
        logger.info("this machine was told to upgrade to %s", request.file)
        self._note.write_text(request.id, encoding="utf-8")
        self._start()

    async def _release_after(self, own: UpgradeRequest) -> None:
        """Free the upgrade Lease for the next machine if this machine has finished the request `own`. The
        process that has upgraded this machine may have kept the Lease. One that was renewed after that
        upgrade ended is in use again, and stays."""
        if (answer := await read_answer(self._client, own)) and answer.is_finished:
            await release_lease(self._client, self._machine, UPGRADE, ended=answer.sent_at)
