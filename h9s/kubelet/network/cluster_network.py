"""The cluster's address ranges and DNS settings for this node, stored for a start without the apiservers."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

from h9s._pb import network_pb2
from h9s.api.network.cluster_network import NAME
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.errors import H9sError
from h9s.files.checkpoint import Checkpoint

logger = logging.getLogger(__name__)

#: How soon to try again after an error that is not retriable.
_RETRY_SECONDS = 30.0


class ClusterNetworkWatch:
    """Watches the cluster's single ClusterNetwork."""

    def __init__(self, client: Client, file: Path) -> None:
        """Create the watch. `file` stores the last known spec."""
        self._client = client
        self._file = Checkpoint(file, network_pb2.ClusterNetworkSpec.FromString)
        self._handlers: list[Callable[[network_pb2.ClusterNetworkSpec], None]] = []
        #: Set once the apiservers have answered, whether the object exists or not.
        self.answered = asyncio.Event()
        #: The last known spec; None if there is none.
        self.spec = self._file.load()

    def add_handler(self, on_change: Callable[[network_pb2.ClusterNetworkSpec], None]) -> None:
        """Call `on_change` with every new spec, and at once with the current one if it is known."""
        self._handlers.append(on_change)
        if self.spec is not None:
            on_change(self.spec)

    async def run(self) -> NoReturn:
        """Watch until cancelled."""
        while True:
            informer = Informer(self._client, network_pb2.ClusterNetwork)
            informer.add_handler(self._update)
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(self._await_sync(informer))
                    group.create_task(informer.run())
            except* H9sError as errors:
                logger.warning("cannot read the ClusterNetwork: %s", errors.exceptions[0])
                self.answered.set()
            await asyncio.sleep(_RETRY_SECONDS)

    async def _await_sync(self, informer: Informer[network_pb2.ClusterNetwork]) -> None:
        await informer.synced.wait()
        self.answered.set()

    def _update(self, _: network_pb2.ClusterNetwork | None, new: network_pb2.ClusterNetwork | None) -> None:
        if new is None or new.metadata.name != NAME or new.spec == self.spec:
            return
        self.spec = new.spec
        self._save(new.spec)
        for handler in self._handlers:
            handler(new.spec)

    def _save(self, spec: network_pb2.ClusterNetworkSpec) -> None:
        try:
            self._file.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            self._file.save(spec.SerializeToString(deterministic=True))
        except OSError as error:
            logger.warning("cannot save the ClusterNetwork: %s", error)
