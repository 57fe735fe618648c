"""The cluster's Services, for the environment variables of containers; one informer for all pods of the node.

They are saved on disk: containers that start while the control plane is unavailable get the same variables.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NoReturn, Protocol

from h9s._pb import api_pb2, core_pb2, services_pb2
from h9s.api.kinds import ApiObject
from h9s.api.network.services import ServicesByPod
from h9s.api.objects import from_any, to_any
from h9s.client.caches.shared_informers import CheckpointFile, SharedInformers
from h9s.client.client import Client
from h9s.client.informer import Index
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import UnavailableError

#: How long a starting container waits for the first list, in seconds; then its start is retried.
_TIMEOUT_SECONDS = 10.0
#: How often to save the Services, at most, in seconds.
_SAVE_SECONDS = 1.0


class ServiceReader(Protocol):
    """The source from which a starting container gets its Services."""

    async def for_pod(self, pod: core_pb2.Pod) -> list[services_pb2.Service]:
        """Return the Services of the pod's namespace and of the namespace `default`, where the API's own
        Service is. They are shared and must not be changed. Raises UnavailableError while they are
        unknown."""
        ...


class ServiceLister:
    """A cache of the cluster's Services. It knows none until `run` or `restore` is called."""

    def __init__(self, client: Client, folder: Path, *, on_known: Callable[[], None]) -> None:
        """Create the cache. `on_known` is called once the Services are known, if `for_pod` has failed
        before."""
        self._file = ServicesFile(folder / "services")
        self._informers = SharedInformers(
            client, [services_pb2.Service], checkpoint=self._file, save_seconds=_SAVE_SECONDS
        )
        services = self._informers.of(services_pb2.Service)
        self._by_namespace = Index(services, lambda service: (service.metadata.namespace,))
        self._by_pod = ServicesByPod()
        services.add_handler(self._by_pod.on_change)
        services.add_handler(lambda _old, _new: self._informers.save_soon())
        self._on_known = on_known
        self._known = asyncio.Event()
        self._had_timeout = False

    async def run(self) -> NoReturn:
        """Keep the Services current until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._informers.run(), name="services")
            group.create_task(self._await_sync(), name="first list of services")
        raise AssertionError("informers do not end")

    async def for_pod(self, pod: core_pb2.Pod) -> list[services_pb2.Service]:
        if not await is_set_within(self._known, _TIMEOUT_SECONDS):
            self._had_timeout = True
            raise UnavailableError("the services are unknown: the apiservers are unavailable")
        namespaces = {pod.metadata.namespace, "default"}
        return [service for namespace in namespaces for service in self._by_namespace.get(namespace)]

    def may_select(self, pod: core_pb2.Pod) -> bool:
        """Return whether some Service may select the pod; True before the first list."""
        if not self._informers.has_synced:
            return True
        return bool(self._by_pod.of(pod.metadata.namespace, pod.metadata.labels))

    def restore(self) -> None:
        """Use the saved Services until the apiservers answer."""
        if self._known.is_set():
            return
        services = self._file.load()
        if services is not None:
            self._informers.restore(services)
            self._mark_known()

    async def _await_sync(self) -> None:
        await self._informers.synced.wait()
        # An empty list is saved too: the next process must know that there is no Service.
        self._informers.save_soon()
        self._mark_known()

    def _mark_known(self) -> None:
        self._known.set()
        if self._had_timeout:
            self._had_timeout = False
            self._on_known()


class ServicesFile(CheckpointFile):
    """The saved Services: a serialized ListResponse."""

    def encode(self, objects: Iterable[ApiObject]) -> bytes:
        stored = [api_pb2.Object(value=to_any(each)) for each in objects]
        return api_pb2.ListResponse(objects=stored).SerializeToString()

    def decode(self, data: bytes) -> list[ApiObject]:
        return [from_any(each.value) for each in api_pb2.ListResponse.FromString(data).objects]
