"""Saves the unnamed volumes of pods that an older release has deployed, which kept no claim for them.

A deploy *carries* such volumes: it stops the pod, copies them into a claim, and deletes the pod after it has
written the stack's objects.
"""

from __future__ import annotations

import posixpath
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from h9s._pb import api_pb2, meta_pb2
from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_volumes import ARCHIVE, IMAGE_VOLUMES
from h9s.client.reporter import Reporter
from h9s.errors import (
    CommandError,
    ConflictError,
    ForbiddenError,
    InvalidError,
    NotFoundError,
)
from h9s.stacks import data
from h9s.stacks.deploying.volumes import on_node
from h9s.stacks.members import Stack, Workload, service_of
from h9s.syntax.control_characters import printable
from h9s.transfers.archives import NoProgramError, RemoteContainer
from h9s.transfers.leftovers import ClaimListing
from h9s.transfers.transfer import PARENT, Transfer, wait_for_pod

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.transfers.archives import Call


@dataclass(frozen=True)
class Carry:
    """The unnamed volumes to copy from a pod, as pairs of container and path, and the claim that gets
    them."""

    pod: Pod
    claim: str
    volumes: Sequence[tuple[str, str]]


@dataclass(frozen=True)
class UnnamedVolumes:
    """Finds and carries the unnamed volumes of a stack. Claims that it creates are added to `claims`."""

    client: Client
    stack: Stack
    claims: dict[str, PersistentVolumeClaim]
    workloads: Sequence[Workload]
    timeout: float
    reporter: Reporter

    async def to_carry(self, objects: Sequence[ApiObject], *, may_lose: bool) -> list[Carry]:
        """Return the unnamed volumes that pods of an older release have, and that must be copied into claims.
        This changes nothing.

        A volume that cannot be carried raises CommandError, or only gets a warning if `may_lose` is set.
        """

        def lose(text: str) -> None:
            if not may_lose:
                raise CommandError(f"{text}; {data.ADVICE}, and that data ends with the pod")
            self.reporter.warn(f"{text}: that data ends with the pod")

        # A workload with this annotation already keeps its unnamed volumes in a claim.
        if all(IMAGE_VOLUMES in each.metadata.annotations for each in self.workloads):
            return []
        running = (
            await self.client.list(Pod, self.stack.namespace, label_selector=self.stack.selector)
        ).items
        # The new workloads that have a claim for unnamed volumes, by the names of their containers.
        keepers = data.keepers(objects)
        carries = []
        for pod in data.unkept_pods(self.workloads, objects, running):
            workload = keepers[pod.spec.containers[0].name]
            claim, spec = workload.metadata.annotations[IMAGE_VOLUMES], workload.spec.template.spec
            own_volume = stack_volumes.volume_of_claim(spec, claim)
            other_mounts = {
                (container.name, posixpath.normpath(mount.mount_path))
                for container in (*spec.init_containers, *spec.containers)
                for mount in container.volume_mounts
                if mount.name != own_volume
            }
            try:
                volumes = await self._unnamed_volumes(pod)
            except (NoProgramError, InvalidError, ForbiddenError) as error:
                cause = "upgrade its node" if isinstance(error, NoProgramError) else error.message
                lose(f"cannot ask pod {pod.metadata.name} for data in unnamed volumes ({cause})")
                continue
            # This service moves into the pod of another service. That pod may have its data on another
            # machine, so nothing can be carried.
            joins = service_of(workload) != service_of(pod)
            lost = [each for each in volumes if joins or each in other_mounts]
            for name, path in lost:
                lose(f"service {name} would lose its unnamed volume at {path}")
            if kept := [each for each in volumes if each not in lost]:
                carries.append(Carry(pod, claim, kept))
        return carries

    async def carry(self, carry: Carry) -> None:
        """Stop the pod, and copy its unnamed volumes into their claim.

        If this fails, the pod stays stopped and keeps its data, because a restart would give it empty
        volumes. The next deploy tries again.
        """
        pod = await self._stop(carry.pod)
        folders = [stack_volumes.folder_in_claim(*each) for each in carry.volumes]
        if carry.claim not in self.claims:
            metadata = meta_pb2.ObjectMeta(
                name=carry.claim,
                namespace=self.stack.namespace,
                labels={STACK_LABEL: self.stack.name},
                annotations={stack_volumes.UNNAMED: "\n".join(folders)},
            )
            self.claims[carry.claim] = await self.client.create(stack_volumes.new_claim(metadata))
        transfer = Transfer(
            self.client,
            self.stack.namespace,
            carry.claim,
            self.timeout,
            self.reporter,
            on_node(pod.spec.node_name),
        )
        for (container, path), folder in zip(carry.volumes, folders, strict=True):
            old = RemoteContainer(self.client, self.stack.namespace, pod.metadata.name, container)

            async def feed(call: Call, old: RemoteContainer = old, path: str = path) -> None:
                # ARCHIVE is a command that the howbelet runs for a container, which need not have tar.
                command = ARCHIVE, stack_volumes.PACK, path
                await old.output(command, lambda piece: call.write(api_pb2.ExecRequest(stdin=piece)))

            listing = ClaimListing(None)
            async with transfer.pod(posixpath.basename(path), folder) as new:
                await new.send((ARCHIVE, stack_volumes.UNPACK, PARENT), feed, listing.take)
            if had := str(listing.leftovers):
                fact = f"{container}: the volume {carry.claim} had files for {path} already ({had})"
                self.reporter.warn(printable(f"{fact}, and those that the pod did not have stay"))
            self.reporter.tell(f"{container}: its data in {path} is now in the volume {carry.claim}")

    async def release(self, carry: Carry) -> None:
        """Delete the stopped pod, once its successor will get the claim."""
        with suppress(NotFoundError):
            await self.client.delete(Pod, carry.pod.metadata.name, self.stack.namespace)

    async def _unnamed_volumes(self, pod: Pod) -> list[tuple[str, str]]:
        """Return the container and path of each volume whose data would end with the pod: writable emptyDir
        mounts on disk, and the VOLUMEs of the images."""
        on_disk = {v.name for v in pod.spec.volumes if v.HasField("empty_dir") and not v.empty_dir.medium}
        volumes = []
        for container in pod.spec.containers:
            listed = bytearray()

            async def take(piece: bytes, listed: bytearray = listed) -> None:
                listed.extend(piece)

            remote = RemoteContainer(self.client, self.stack.namespace, pod.metadata.name, container.name)
            await remote.output((ARCHIVE, stack_volumes.LIST), take)
            paths = [m.mount_path for m in container.volume_mounts if m.name in on_disk and not m.read_only]
            volumes += [
                (container.name, posixpath.normpath(p)) for p in (*paths, *listed.decode().splitlines())
            ]
        return volumes

    async def _stop(self, pod: Pod) -> Pod:
        """Ask the howbelet, through an annotation, to stop the pod's containers and keep them. Return the pod
        once none runs."""
        while pod.metadata.annotations.get(stack_volumes.TRANSFER) != stack_volumes.STOPPED:
            pod.metadata.annotations[stack_volumes.TRANSFER] = stack_volumes.STOPPED
            try:
                await self.client.update(pod)
            except ConflictError:
                pod = await self.client.get(Pod, pod.metadata.name, self.stack.namespace)
        return await wait_for_pod(
            self.client,
            pod,
            lambda pod: not any(each.state.HasField("running") for each in pod.status.container_statuses),
            timeout=self.timeout,
        )
