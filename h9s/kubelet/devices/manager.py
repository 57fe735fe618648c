"""Follows the devices of this node, and remembers on disk which pod holds which."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from h9s._pb import core_pb2
from h9s.api.nodes.devices import GPU, PREFIX, shares_gpus
from h9s.api.workloads import pods
from h9s.client.events import EventSeverity
from h9s.files.checkpoint import json_checkpoint
from h9s.kubelet.containers.run_options import DeviceError
from h9s.kubelet.context import NodeContext
from h9s.kubelet.devices import assignment, discovery
from h9s.kubelet.devices.assignment import Device, Hold
from h9s.kubelet.runtime.configs import ContainerDevices, DeviceFile

logger = logging.getLogger(__name__)

#: How often to look for device files.
_FILES_SECONDS = 2.0
#: How often to look for GPUs. Asking their driver takes up to a second.
_GPUS_SECONDS = 60.0
#: NVIDIA's container runtime gives a container the GPUs that this variable names. CUDA's images set it to
#: "all", so it must be overridden even in containers that get no GPU.
_VISIBLE_GPUS = "NVIDIA_VISIBLE_DEVICES"

#: Devices by resource.
Devices: TypeAlias = dict[str, list[Device]]


@dataclass(frozen=True)
class Grant:
    """The devices that a container gets, with their environment variables. The container's own variables may
    refer to `variables`, and cannot change `enforced`."""

    devices: ContainerDevices = field(default_factory=ContainerDevices)
    variables: Mapping[str, str] = field(default_factory=dict)
    enforced: Mapping[str, str] = field(default_factory=dict)


class DeviceManager:
    """Finds the devices of one node, and grants them to containers. It belongs to one event loop."""

    def __init__(
        self, context: NodeContext, *, wake: Callable[[str], None], on_offer: Callable[[], None]
    ) -> None:
        """Create the manager. `wake` is called with the uid of a pod that may get its devices now, `on_offer`
        when the result of `capacity` may have changed."""
        self._context = context
        self._file = json_checkpoint(context.data_dir / "devices.json", _parse)
        self._patterns = context.settings.devices
        self._shares = context.settings.device_shares
        self._wake = wake
        self._on_offer = on_offer
        self._has_driver = discovery.has_nvidia_driver()
        self._offers_gpus = context.settings.gpus and self._has_driver
        self._offered = {resource for resource, _ in self._patterns}
        if self._offers_gpus:
            self._offered.add(GPU)
        #: A resource is missing until its devices have been looked for.
        self._present: Devices = {}
        #: `_known` has all resources that this node has ever offered, and `_held` the devices of pods by uid.
        #: `_sharing` has the uids of those pods that share their GPUs.
        self._known, self._held, self._sharing = self._file.load() or (set(), {}, set())
        #: The uids of the pods that could not get their devices.
        self._waiting: set[str] = set()
        self._warned_messages: set[str] = set()
        self._lock = asyncio.Lock()

    def capacity(self, stored: Mapping[str, str]) -> dict[str, str]:
        """Return the node's extended resources. `stored` is the capacity in its object."""
        return assignment.extended_capacity(stored, self._present, self._known - self._offered, self._shares)

    def uids(self) -> set[str]:
        """Return the uids of the pods that hold devices or wait for some."""
        return self._held.keys() | self._waiting

    async def run(self) -> None:
        """Follow the devices until cancelled. Return at once if there can be none."""
        if not self._offered <= self._known:
            self._known |= self._offered
            async with self._lock:
                await self._save_or_log()
        async with asyncio.TaskGroup() as group:
            if self._patterns:
                group.create_task(self._follow_files(), name="device files")
            if self._offers_gpus:
                group.create_task(self._follow_gpus(), name="GPUs")

    async def grant(self, pod: core_pb2.Pod, container: core_pb2.Container) -> Grant:
        """Return the devices of a container that is about to be created. Raises DeviceError; the pod is woken
        when another attempt may succeed."""
        containers = (*pod.spec.init_containers, *pod.spec.containers)
        resources = {name for each in containers for name in each.resources.limits if self._is_device(name)}
        of_container = await self._assign(pod, container.name, sorted(resources)) if resources else {}
        gpus = tuple(device.name for device in of_container.pop(GPU, ()))
        files = tuple(
            DeviceFile(one.identity, one.name, one.group) for found in of_container.values() for one in found
        )
        variables = {
            assignment.variable_name(resource): ",".join(device.name for device in found)
            for resource, found in of_container.items()
        }
        # A privileged container has all devices of the machine in any case.
        is_limited = gpus or (self._has_driver and not container.security_context.privileged)
        # "void" is NVIDIA's value for no GPU at all.
        enforced = {_VISIBLE_GPUS: ",".join(gpus) or "void"} if is_limited else {}
        return Grant(ContainerDevices(files, gpus), variables, enforced)

    async def release(self, uid: str) -> None:
        """Free the devices of a pod of which nothing runs or will run."""
        self._waiting.discard(uid)
        if uid in self._held:
            async with self._lock:
                self._held.pop(uid, None)
                self._sharing.discard(uid)
                await self._save_or_log()
            self._wake_waiting()

    # -- giving

    def _is_device(self, resource: str) -> bool:
        """Return whether a resource stands for devices. Other extended resources are only counted, by the
        scheduler."""
        is_ours = resource in self._offered or resource in self._known
        return is_ours or resource == GPU or resource.startswith(PREFIX)

    async def _assign(self, pod: core_pb2.Pod, container: str, resources: Sequence[str]) -> Devices:
        """Give the pod all of its devices, and return those of the container. Raises DeviceError.

        The pod gets all or none, because two pods that each held a part would wait for each other.
        """
        uid = pod.metadata.uid
        async with self._lock:
            before = self._held.get(uid, {})
            holds = self._held_by_others(uid)
            is_sharing = shares_gpus(pod.metadata.annotations)
            after: Devices = {}
            of_container: Devices = {}
            for resource in resources:
                # The pod holds one list of `count` devices for this resource. Each container uses a range of
                # positions in that list, and `needed` is the range of this container.
                needed = assignment.positions(pod, resource).get(container, range(0))
                count = assignment.device_count(pod, resource)
                held = before.get(resource, [])
                present = assignment.least_used_first(self._present.get(resource, []), holds)
                limit = self._limit(resource, is_sharing=is_sharing)
                busy = assignment.busy_devices(holds, limit)
                if limit == math.inf and not held:
                    busy |= self._gpus_to_keep_free(holds, beside=count, busy=busy)
                found = assignment.assign(held, count=count, needed=needed, present=present, busy=busy)
                if found is None:
                    self._waiting.add(uid)
                    raise DeviceError(self._shortage(resource, count, held[needed.start : needed.stop], busy))
                after[resource] = found
                if needed:
                    of_container[resource] = found[needed.start : needed.stop]
            sharing = self._sharing | {uid} if is_sharing else self._sharing - {uid}
            if (after, sharing) != (before, self._sharing):
                try:
                    await self._save({**self._held, uid: after}, sharing)
                except OSError as error:
                    raise DeviceError(f"cannot record which devices the pod gets: {error}") from error
                self._held[uid], self._sharing = after, sharing
                # The pod may have given up a device that another one waits for.
                self._waiting.discard(uid)
                self._wake_waiting()
        return of_container

    def _limit(self, resource: str, *, is_sharing: bool) -> float:
        """Return how many pods may use one device of the resource. `is_sharing` says whether the pod that
        asks shares its GPUs."""
        if resource in self._shares:
            return self._shares[resource]
        return math.inf if resource == GPU and is_sharing else 1

    def _held_by_others(self, uid: str) -> list[Hold]:
        """Return the devices that all other pods hold, once for each pod."""
        holds: list[Hold] = []
        for other, held in self._held.items():
            if other != uid:
                for resource, found in held.items():
                    limit = self._limit(resource, is_sharing=other in self._sharing)
                    holds += [Hold(device.identity, limit) for device in found]
        return holds

    def _gpus_to_keep_free(self, holds: Sequence[Hold], *, beside: int, busy: set[str]) -> set[str]:
        """Return the unused GPUs that a sharing pod leaves to pods that need their own and are still
        starting. The sharing pod needs `beside` GPUs, and at least so many are left to it."""
        promised = 0
        for uid in self._context.desired.uids() - self._held.keys():
            pod = self._context.desired.get(uid)
            if pod is not None and not (shares_gpus(pod.metadata.annotations) or pods.is_terminal(pod)):
                promised += assignment.device_count(pod, GPU)
        usable = [one.identity for one in self._present.get(GPU, []) if one.identity not in busy]
        used = {each.identity for each in holds}
        unused = [identity for identity in usable if identity not in used]
        spare = max(len(usable) - beside, 0)
        return set(unused[: min(promised, spare)])

    def _shortage(self, resource: str, count: int, held: Sequence[Device], busy: set[str]) -> str:
        """Return the message that says why a pod cannot get `count` devices of this resource. `held` are
        those that the container had so far, and `busy` the identities of those that other pods hold."""
        if resource not in self._offered:
            return f"this node does not offer {resource}"
        if resource not in self._present:
            return f"this node is still looking for its {resource}"
        present = self._present[resource]
        if gone := [one.name for one in held if all(one.name != other.name for other in present)]:
            return f"{', '.join(gone)} is unplugged, and no other {resource} is free"
        taken = sum(device.identity in busy for device in present)
        return f"the pod needs {count} of {resource}: {len(present)} plugged in, {taken} held by other pods"

    async def _save(self, held: Mapping[str, Devices], sharing: set[str]) -> None:
        content = {"resources": sorted(self._known), "pods": held, "sharing": sorted(sharing)}
        await asyncio.to_thread(self._file.save, content)

    async def _save_or_log(self) -> None:
        try:
            await self._save(self._held, self._sharing)
        except OSError as error:
            # An outdated file does no harm: the next howbelet releases the devices of pods that are gone.
            logger.warning("cannot write %s: %s", self._file.path, error)

    def _wake_waiting(self) -> None:
        waiting, self._waiting = self._waiting, set()
        for uid in waiting:
            self._wake(uid)

    # -- following

    async def _follow_files(self) -> None:
        while True:
            found, not_devices = await asyncio.to_thread(discovery.find_device_files, self._patterns)
            for path in sorted(not_devices):
                self._warn_once("NotADevice", f"{path} is not offered: it is not a character or block device")
            self._update(found)
            await asyncio.sleep(_FILES_SECONDS)

    async def _follow_gpus(self) -> None:
        while True:
            try:
                gpus, problem = await discovery.find_gpus()
                self._update({GPU: gpus})
            except OSError as error:
                problem = str(error)
            if problem:
                self._warn_once("GPUDriverFailed", f"nvidia-smi -L: {problem}")
            await asyncio.sleep(_GPUS_SECONDS)

    def _update(self, found: Devices) -> None:
        for resource, now in found.items():
            before = self._present.get(resource)
            if before != now:
                self._present[resource] = now
                self._announce(resource, before, now)
                self._on_offer()
                self._wake_waiting()

    def _announce(self, resource: str, before: Sequence[Device] | None, now: Sequence[Device]) -> None:
        """Record an event for each device that has come or gone. `before` is None at the first look, and then
        only the missing devices that pods hold are recorded."""
        holders: dict[str, list[str]] = {}
        for uid, held in self._held.items():
            for one in held.get(resource, ()):
                holders.setdefault(one.name, []).append(uid)
        old = set(holders) if before is None else {one.name for one in before}
        new = {one.name for one in now}
        for name in sorted(old - new):
            desired = self._context.desired
            users = [pod for pod in map(desired.get, holders.get(name, ())) if pod is not None]
            message = f"{name} ({resource}) was unplugged from node {self._context.settings.node_name}"
            for pod in users:
                self._record(pod, "Warning", "DeviceUnplugged", message)
            if not users:
                self._record(self._context.node, "Warning", "DeviceUnplugged", message)
        if before is None:
            return
        for name in sorted(new - old):
            self._record(self._context.node, "Normal", "DevicePlugged", f"{name} ({resource}) was plugged in")

    def _warn_once(self, reason: str, message: str) -> None:
        if message not in self._warned_messages:
            self._warned_messages.add(message)
            self._record(self._context.node, "Warning", reason, message)

    def _record(
        self, about: core_pb2.Pod | core_pb2.Node, kind: EventSeverity, reason: str, message: str
    ) -> None:
        logger.log(logging.WARNING if kind == "Warning" else logging.INFO, "%s", message)
        self._context.recorder.record(about, kind, reason, message)


def _parse(content: Any) -> tuple[set[str], dict[str, Devices], set[str]]:
    held = {
        uid: {resource: [Device(*fields) for fields in found] for resource, found in devices.items()}
        for uid, devices in content["pods"].items()
    }
    # Earlier releases have shared nothing, and write no such list.
    return set(content["resources"]), held, set(content.get("sharing", ()))
