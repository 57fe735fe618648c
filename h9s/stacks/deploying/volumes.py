"""Gives a stack's new claims their files, before any service can mount them.

The files come from one of two places. To *push* is to upload a local folder of the project. To *carry* is to
copy the unnamed volumes of a pod from an older release, which kept no claim for them.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from h9s._pb import api_pb2, meta_pb2
from h9s._pb.core_pb2 import Pod, PodSpec
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.managed_fields.ownership import ApplyOptions, apply_document
from h9s.api.manifests.codec import to_dict
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_volumes import ARCHIVE, CONTENT, IMAGE_VOLUMES, PENDING
from h9s.api.volumes import storage
from h9s.client.objects.updates import read_merge_write, write_operation
from h9s.client.reporter import Reporter
from h9s.compose import Conversion, Folder, files
from h9s.errors import (
    AlreadyExistsError,
    CommandError,
    ConflictError,
    ForbiddenError,
    InvalidError,
    NotFoundError,
)
from h9s.stacks import data
from h9s.stacks.deployed import read_deployed
from h9s.stacks.members import Stack, Workload, read_members, service_of
from h9s.stacks.writing import namespace_of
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
class StackVolumes:
    """The claims and workloads that a stack had when the deploy began. Claims that the deploy creates are
    added."""

    client: Client
    stack: Stack
    claims: dict[str, PersistentVolumeClaim]
    workloads: Sequence[Workload]
    timeout: float
    reporter: Reporter

    @classmethod
    async def read(cls, client: Client, stack: Stack, *, timeout: float, reporter: Reporter) -> StackVolumes:
        """Read the stack's claims and workloads from the cluster."""
        return cls(client, stack, *await read_deployed(client, stack), timeout, reporter)

    def to_push(self, conversion: Conversion) -> list[Folder]:
        """Return the folders whose claims still need their first content."""
        return [folder for folder in conversion.folders if self._needs_push(folder)]

    def _needs_push(self, folder: Folder) -> bool:
        if folder.claim in self.claims:
            return self._content(folder) == PENDING
        # An empty folder has no files to push. It is pushed anyway if a service runs as the folder's owner
        # (`is_owned`), because that service may need to own the volume too.
        return folder.is_owned or folder.is_file or not files.is_empty(folder.path)

    def changed_folders(self, conversion: Conversion) -> Iterator[tuple[Folder, str]]:
        """Yield the local folders that differ from what their claims got, each with a sentence that says
        so."""
        for folder in conversion.folders:
            # The claim of a read-only copy has another name for each content, so it is never out of date.
            if folder.is_copy or folder.claim not in self.claims or self._content(folder) == PENDING:
                continue
            shown = files.shown(folder.path)
            try:
                # These are the fingerprints of the last push and the last pull.
                known = self._content(folder).split(",")
                if not files.disk().exists(folder.path) or files.fingerprint(folder.path) in known:
                    continue
                fact = f"{shown} has changed since the volume {folder.claim} took its place"
            except InvalidError as error:
                fact = f"{shown} may have changed ({error.message})"
            yield folder, f"{fact}, and services do not see that"

    def warn_of_changes(self, conversion: Conversion) -> None:
        """Warn of each of the `changed_folders`."""
        for folder, fact in self.changed_folders(conversion):
            command = (
                f"howbectl volume push -n {self.stack.namespace} {folder.claim} {files.shown(folder.path)}"
            )
            self.reporter.warn(f"{fact}: `{command}` sends it")

    async def push(self, conversion: Conversion, nodes: Mapping[str, str]) -> None:
        """Create and fill the claims of `to_push`. If a push fails, the next deploy repeats it.
        `nodes` has the node of each claim that must be beside a host folder."""
        folders = self.to_push(conversion)
        if folders:
            # The namespace may exist already, even if the user may not create it.
            with suppress(AlreadyExistsError, ForbiddenError):
                await self.client.create(self._applied(namespace_of(self.stack)))
        manifests = {c.metadata.name: c for c in conversion.objects if isinstance(c, PersistentVolumeClaim)}
        pending = {folder.claim for folder in folders}
        for folder in folders:
            placement = self._placement(folder.claim, conversion.objects, manifests)
            if folder.claim in nodes:
                placement.node_selector[storage.HOSTNAME_LABEL] = nodes[folder.claim]
            for name in storage.claim_names(Pod(spec=placement)):
                if name not in self.claims:
                    claim = self._applied(manifests[name])
                    claim.metadata.annotations.update({CONTENT: PENDING} if name in pending else {})
                    await self.client.create(claim)
                    self.claims[name] = manifests[name]
            with files.or_empty_file(folder.path) if folder.is_file else nullcontext(folder.path) as path:
                await self._transfer(folder.claim, placement).push(path, folder.holes)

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
        transfer = self._transfer(carry.claim, on_node(pod.spec.node_name))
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

    async def mark_replaced(self, conversion: Conversion) -> None:
        """Mark the claims that have given way to SMB shares, so that no later deploy mounts them again."""

        async def mark(claim: PersistentVolumeClaim) -> None:
            claim.metadata.annotations[stack_volumes.REPLACED] = "true"
            await self.client.commit([write_operation(claim, patch=True)])

        for name in sorted(conversion.replaced_claims):
            if stack_volumes.REPLACED not in self.claims[name].metadata.annotations:
                read = partial(self.client.get, PersistentVolumeClaim, name, self.stack.namespace)
                try:
                    await read_merge_write(self.client, read, mark)
                except (ForbiddenError, NotFoundError) as error:
                    self.reporter.warn(
                        f"cannot mark the claim {name} as replaced by its share: {error.message}"
                    )

    async def tell_of_unnamed(self) -> None:
        """Name the claims that the cluster has made for images' VOLUMEs since the deploy began."""
        if not self.reporter.is_watched:
            return
        for claim in await read_members(self.client, self.stack, [PersistentVolumeClaim]):
            if claim.metadata.name in self.claims:
                continue
            for folder in claim.metadata.annotations.get(stack_volumes.UNNAMED, "").splitlines():
                path = stack_volumes.path_in_container(folder)
                text = f"{posixpath.dirname(folder)}: its image keeps data in {path}"
                self.reporter.tell(f"{text}, which is the volume {claim.metadata.name}")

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

    def _content(self, folder: Folder) -> str:
        """Return the annotation CONTENT of the folder's claim: PENDING before its first push has ended, and
        later the fingerprints of the transferred files. It is "" if there is none."""
        claim = self.claims.get(folder.claim)
        return claim.metadata.annotations.get(CONTENT, "") if claim else ""

    def _applied(self, manifest: ApiObject) -> ApiObject:
        """Return the object as `apply` would create it from this manifest."""
        return apply_document(
            None, to_dict(manifest), kind_of(manifest), ApplyOptions(self.client.clock.wall())
        )

    def _transfer(self, claim: str, placement: PodSpec) -> Transfer:
        return Transfer(self.client, self.stack.namespace, claim, self.timeout, self.reporter, placement)

    def _placement(
        self, claim: str, objects: Sequence[ApiObject], manifests: dict[str, PersistentVolumeClaim]
    ) -> PodSpec:
        """Return a spec for the helper pod of a push, which places the volume where its services can run.

        The spec has all claims that must be on the same machine because services share them. It also has the
        node affinity and the devices of those services.
        """
        # The claims that may join the group: those that exist, and new ones that name no volume.
        local = self.claims.keys() | {name for name, each in manifests.items() if not each.spec.volume_name}
        waiting = [each for each in objects if isinstance(each, Workload)]
        running = {service_of(each) for each in self.workloads}
        group = {claim}
        spec = PodSpec()
        resources = spec.containers.add().resources
        while joined := [each for each in waiting if _claims_of(each) & group]:
            waiting = [each for each in waiting if each not in joined]
            for workload in joined:
                group |= _claims_of(workload) & local
                own = workload.spec.template.spec
                for term in _node_terms(own):
                    terms = _node_terms(spec)
                    (terms[0] if terms else terms.add()).match_expressions.extend(term.match_expressions)
                # A running service already holds its devices, so the helper pod could not get them.
                if service_of(workload) not in running:
                    for container in own.containers:
                        # The names of device resources have a slash, as in `nvidia.com/gpu`.
                        devices = {k: v for k, v in container.resources.limits.items() if "/" in k}
                        resources.limits.update(devices)
        for name in sorted(group):
            spec.volumes.add().persistent_volume_claim.claim_name = name
        return spec


def on_node(name: str) -> PodSpec:
    """Return the placement of a transfer on this node."""
    spec = PodSpec()
    _node_terms(spec).add().match_fields.add(key="metadata.name", operator="In", values=[name])
    return spec


def _node_terms(spec: PodSpec) -> Any:
    return spec.affinity.node_affinity.required_during_scheduling_ignored_during_execution.node_selector_terms


def _claims_of(workload: Workload) -> set[str]:
    named = storage.claim_names(Pod(spec=workload.spec.template.spec))
    return {*named, workload.metadata.annotations.get(IMAGE_VOLUMES, "")} - {""}
