"""Creates, connects and removes the sandboxes of a node."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from ipaddress import IPv4Interface
from typing import Any

from h9s.kubelet.docker import engine_answers, engine_requests, labels, old_formats, pause_image
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.container_cache import ContainerCache
from h9s.kubelet.docker.images import inspect_image
from h9s.kubelet.network.pod_network import PodNetwork, PodNetworkError
from h9s.kubelet.runtime.configs import SandboxConfig
from h9s.kubelet.runtime.interface import (
    GoneError,
    RuntimeFailureError,
    RuntimeUnavailableError,
    SandboxError,
)

#: The longest host name that the kernel accepts.
_MAX_HOST_NAME = 64
#: As in Kubernetes: the kernel kills a sandbox only after all containers of its pod.
_OOM_SCORE = -998


class Sandboxes:
    """The sandboxes of one node. It belongs to one event loop."""

    def __init__(
        self,
        engine: DockerClient,
        cache: ContainerCache,
        *,
        owner: labels.Owner,
        network: PodNetwork | None,
    ) -> None:
        """Create the object. `network` connects the sandboxes; if it is None, the engine does."""
        self._engine = engine
        self._cache = cache
        self._owner = owner
        self._network = network
        self._architecture = ""
        self._may_protect = False

    async def open(self, *, architecture: str, may_protect: bool = False) -> None:
        """Create the sandbox image if needed, and take over the sandboxes of the last run. `may_protect` says
        that the engine may set a negative OOM score. Raises RuntimeFailureError."""
        self._may_protect = may_protect
        self._architecture = architecture
        image = await inspect_image(self._engine, pause_image.IMAGE) or {}
        image_labels = (image.get("Config") or {}).get("Labels") or {}
        if image_labels.get(pause_image.DIGEST_LABEL) != pause_image.digest(architecture):
            await self._make_image()
        await self._remove_unassigned()
        await self._cache.observe_all()

    async def _remove_unassigned(self) -> None:
        """Remove the sandboxes that an earlier version created in advance, and that no pod has taken."""
        filters = json.dumps({"label": self._owner.filters(**{labels.ROLE: old_formats.ROLE})})
        query = {"all": 1, "filters": filters}
        listed = await self._engine.call("list", "GET", "/containers/json", query=query)
        unassigned_ids = [entry["Id"] for entry in listed if old_formats.is_unassigned(entry["Names"][0])]
        await asyncio.gather(*(force_remove(self._engine, sandbox_id) for sandbox_id in unassigned_ids))

    async def create(self, config: SandboxConfig) -> str:
        if not config.host_network and len(config.hostname) > _MAX_HOST_NAME:
            raise SandboxError(
                f"host name {config.hostname} is too long: it has {len(config.hostname)} characters, and at "
                f"most {_MAX_HOST_NAME} are allowed"
            )
        address = await self._reserve_address(config)
        body = engine_requests.sandbox_body(
            config, owner=self._owner, image=pause_image.IMAGE, address=address
        )
        if self._may_protect:
            body["HostConfig"]["OomScoreAdj"] = _OOM_SCORE
        name = labels.sandbox_name(config.pod, config.attempt)
        try:
            try:
                sandbox_id = await create(self._engine, "create_sandbox", name, body)
            except GoneError:
                # The image was deleted while no container used it.
                await self._make_image()
                sandbox_id = await create(self._engine, "create_sandbox", name, body)
        except RuntimeUnavailableError:
            raise
        except RuntimeFailureError as error:
            self._release_address(address)
            raise SandboxError(f"cannot create the pod's sandbox: {error.message}") from error
        try:
            # The cache inspects the started sandbox, and that also connects it to the pod network. If the
            # connecting fails, `problem` has the reason.
            inspection = await self._cache.start(sandbox_id, lambda: self._start(sandbox_id))
            if inspection.problem:
                raise SandboxError(inspection.problem)
        except RuntimeUnavailableError:
            raise
        except RuntimeFailureError as error:
            await self.remove(sandbox_id)
            self._release_address(address)
            raise SandboxError(f"cannot start the pod's sandbox: {error.message}") from error
        return sandbox_id

    async def _reserve_address(self, config: SandboxConfig) -> IPv4Interface | None:
        """Reserve an address for a sandbox that the howbelet connects itself."""
        if self._network is None or config.host_network:
            return None
        try:
            for port in config.ports:
                # This only validates the address.
                engine_answers.host_address(port.host_ip)
            return await self._network.reserve_address()
        except PodNetworkError as error:
            raise SandboxError(f"cannot create the pod's sandbox: {error.message}") from error
        except ValueError as error:
            raise SandboxError(f"hostIP: {error}") from error

    def _release_address(self, address: IPv4Interface | None) -> None:
        if self._network is not None and address is not None:
            self._network.release_address(address)

    async def _start(self, sandbox_id: str) -> None:
        await self._engine.call("start_sandbox", "POST", f"/containers/{sandbox_id}/start")

    async def remove(self, sandbox_id: str) -> None:
        await force_remove(self._engine, sandbox_id)
        if self._network is not None:
            self._network.disconnect(sandbox_id)
        self._cache.forget_sandbox(sandbox_id)

    async def _make_image(self) -> None:
        changes = pause_image.changes(self._architecture)
        query = {"fromSrc": "-", "repo": pause_image.REPOSITORY, "tag": pause_image.TAG, "changes": changes}
        archive = pause_image.archive(self._architecture)
        await self._engine.call("import_image", "POST", "/images/create", query=query, body=archive)


async def create(engine: DockerClient, operation: str, name: str, body: Mapping[str, Any]) -> str:
    """Create a container or sandbox, and return its id. `operation` is the call's name in metrics."""
    created = await engine.call(operation, "POST", "/containers/create", query={"name": name}, body=body)
    return str(created["Id"])


async def force_remove(engine: DockerClient, container_id: str) -> None:
    """Remove a container or sandbox, running or not. It does nothing if it is gone."""
    try:
        query = {"v": 1, "force": 1}
        await engine.call("remove", "DELETE", f"/containers/{container_id}", query=query)
    except GoneError:
        return
    except RuntimeFailureError as error:
        if "is already in progress" not in error.message:
            raise
