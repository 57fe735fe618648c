"""Keeps the gateway's certificate and the administrator's kubeconfigs current while a server runs."""

from __future__ import annotations

import asyncio
import logging
from typing import NoReturn

from h9s._pb import network_pb2
from h9s.api.network import cluster_network
from h9s.client.client import Client
from h9s.config import ClientConfig
from h9s.errors import H9sError, UsageError
from h9s.machine.checks.cluster_network import ignored_settings
from h9s.machine.gateway_files import GatewayFiles

logger = logging.getLogger(__name__)

_INTERVAL_SECONDS = 10.0


class GatewayUpdater:
    """Keeps a server's gateway certificate and kubeconfigs current. This is needed because a server that has
    joined learns the address of the Service `kubernetes` only from the cluster."""

    def __init__(self, client: Client, files: GatewayFiles, *, address: str) -> None:
        self._client = client
        self._files = files
        self._address = address
        #: What the files were last made from.
        self._admin: ClientConfig | None = None
        self._network: network_pb2.ClusterNetwork | None = None
        #: The problems of the last update, so that they are logged only once.
        self._findings: list[str] = []

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        while True:
            await self.update()
            await asyncio.sleep(_INTERVAL_SECONDS)

    async def update(self) -> None:
        """Write what has changed. A problem with a file is logged once, and the next call tries again."""
        findings = []
        for step in (self._update_kubeconfigs, self._update_certificate):
            try:
                await step()
            except UsageError as error:
                findings.append(error.message)
            except H9sError as error:
                logger.debug("cannot get the cluster's network: %s", error.message)
        if findings and findings != self._findings:
            logger.warning("files for Kubernetes' clients may be outdated: %s", "; ".join(findings))
        self._findings = findings

    async def _update_kubeconfigs(self) -> None:
        admin = ClientConfig.load(self._files.layout.admin_config)
        if admin != self._admin:
            await asyncio.to_thread(self._files.refresh_kubeconfigs, admin)
            self._admin = admin

    async def _update_certificate(self) -> None:
        network = await self._client.get(network_pb2.ClusterNetwork, cluster_network.NAME)
        if network != self._network:
            await asyncio.to_thread(
                self._files.write_certificate, self._address, network, clock=self._client.clock
            )
            self._network = network
            for finding in ignored_settings(self._files.settings.network, network.spec):
                logger.warning("%s", finding)
