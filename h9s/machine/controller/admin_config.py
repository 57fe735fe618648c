"""Keeps the administrator's client configuration current: it names all apiservers."""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

from h9s.client.client import Client
from h9s.config import ClientConfig
from h9s.errors import H9sError, UsageError, usage_error_from_os

logger = logging.getLogger(__name__)

_INTERVAL_SECONDS = 10.0


class AdminConfigUpdater:
    """Keeps the apiservers in one client configuration current. A copy of the file on another machine then
    reaches the cluster even if some servers fail."""

    def __init__(self, client: Client, path: Path, *, virtual_address: str = "") -> None:
        """Create the updater. `virtual_address` is the API's virtual address as "host:port", or "" if there
        is none. The file lists it before the apiservers."""
        self._client = client
        self._path = path
        self._virtual_address = virtual_address
        self._problem = ""

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        while True:
            try:
                status = await self._client.cluster_status()
                members = sorted(replica.api_address for replica in status.replicas if replica.api_address)
                # A replica that joins hears of the leader before it has the list of members.
                if status.leader_id and members:
                    self.update(members)
                self._problem = ""
            except UsageError as error:
                self._report(error.message)
            except H9sError as error:
                logger.debug("cannot compare %s with the cluster: %s", self._path, error.message)
            await asyncio.sleep(_INTERVAL_SECONDS)

    def update(self, members: list[str]) -> None:
        """Write these apiservers, and the trusted CAs, into the file if it has others. Raises UsageError."""
        config = ClientConfig.load(self._path)
        first = [self._virtual_address] if self._virtual_address else []
        current = replace(config, servers=(*first, *members), ca=self._client.config.ca)
        if current != config:
            with usage_error_from_os(f"cannot write {self._path}"):
                current.save(self._path)
            logger.info("%s names %s", self._path, ", ".join(current.servers))

    def _report(self, problem: str) -> None:
        """Log a problem of the file, once."""
        if problem != self._problem:
            logger.warning("the administrator's configuration may be outdated: %s", problem)
            self._problem = problem
