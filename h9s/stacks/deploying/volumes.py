"""Gives a stack's new claims the files of the project's folders, before any service can mount them.

To *push* is to upload a folder. Each folder is pushed once: from then on, its volume has the data.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from h9s._pb.core_pb2 import Pod, PodSpec
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.managed_fields.ownership import ApplyOptions, apply_document
from h9s.api.manifests.codec import to_dict
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_volumes import CONTENT, IMAGE_VOLUMES, PENDING
from h9s.api.volumes import storage
from h9s.client.objects.updates import read_merge_write, write_operation
from h9s.client.reporter import Reporter
from h9s.compose import Conversion, Folder, files
from h9s.errors import (
    AlreadyExistsError,
    ForbiddenError,
    InvalidError,
    NotFoundError,
    RefusedError,
)
from h9s.stacks.members import Stack, Workload, namespace_of, service_of, stack_of
from h9s.transfers.transfer import Transfer

if TYPE_CHECKING:
    from h9s.client.client import Client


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

    def to_push(self, conversion: Conversion) -> list[Folder]:
        """Return the folders whose claims still need their first content."""
        return [folder for folder in conversion.folders if self._needs_push(folder)]

    def require_files(self, conversion: Conversion) -> None:
        """Raise RefusedError if a claim needs files that the project's source has left out."""
        for folder in self.to_push(conversion):
            if folder.path in files.SOURCE.get().left_out:
                raise RefusedError(
                    f"the volume {folder.claim} with the files of {files.shown(folder.path)} is gone, and a"
                    " revision does not store such files. Nothing was changed: run `howbectl stack deploy`"
                    " in a folder that has them"
                )

    def require_finished_imports(self, conversion: Conversion) -> None:
        """Raise RefusedError if the stack would start on a claim that an import has only begun to fill, or
        that has been left behind when its project went back to Docker."""
        workloads = [each for each in conversion.objects if isinstance(each, Workload)]
        mounted = {name for workload in workloads for name in claims_of(workload)}
        for name, claim in sorted(self.claims.items()):
            if name not in mounted and stack_of(claim) != self.stack.name:
                continue
            target = f"-n {self.stack.namespace} pvc/{name}"
            if source := claim.metadata.annotations.get(stack_volumes.IMPORTING):
                raise RefusedError(
                    f"an import has copied only a part of {source} into the claim {name}. Run `howbectl stack"
                    f" import` again, or delete the claim with `howbectl delete {target}`"
                )
            if project := claim.metadata.annotations.get(stack_volumes.GIVEN_BACK):
                raise RefusedError(
                    f"the claim {name} lacks what the project {project} has written since it went back to"
                    f" Docker. To get that, run `howbectl stack import --replace-volumes {project}` while its"
                    f" containers exist. To use the claim as it is, run `howbectl annotate {target}"
                    f" {stack_volumes.GIVEN_BACK}-`"
                )

    def _needs_push(self, folder: Folder) -> bool:
        if folder.claim in self.claims:
            return self._content(folder) == PENDING
        # An empty folder has no files to push. It is pushed anyway if a service runs as the folder's owner
        # (`is_owned`), because that service may need to own the volume too.
        return folder.is_owned or folder.is_file or not files.is_empty(folder.path)

    def changed_folders(
        self, conversion: Conversion, earlier_claims: Collection[str]
    ) -> Iterator[tuple[Folder, str]]:
        """Yield the local folders that differ from what their claims got, each with a sentence that says
        so. `earlier_claims` are those that existed before this deploy."""
        for folder in conversion.folders:
            # The claim of a read-only copy has another name for each content, so it is never out of date.
            if folder.is_copy or folder.claim not in earlier_claims or self._content(folder) == PENDING:
                continue
            if folder.path in files.SOURCE.get().left_out:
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

    async def push(self, conversion: Conversion, nodes: Mapping[str, str]) -> None:
        """Create and fill the claims of `to_push`. If a push fails, the next deploy repeats it.
        `nodes` has the node of each claim that must be beside a host folder."""
        folders = self.to_push(conversion)
        if folders:
            # The namespace may exist already, even if the user may not create it.
            with suppress(AlreadyExistsError, ForbiddenError):
                await self.client.create(as_applied(namespace_of(self.stack), self.client.clock.wall()))
        manifests = {c.metadata.name: c for c in conversion.objects if isinstance(c, PersistentVolumeClaim)}
        pending = {folder.claim for folder in folders}
        for folder in folders:
            placement = self._placement(folder.claim, conversion.objects, manifests)
            if folder.claim in nodes:
                placement.node_selector[storage.HOSTNAME_LABEL] = nodes[folder.claim]
            for name in storage.claim_names(Pod(spec=placement)):
                if name not in self.claims:
                    await self._create_claim(manifests[name], is_pending=name in pending)
            with files.or_empty_file(folder.path) if folder.is_file else nullcontext(folder.path) as path:
                await self._transfer(folder.claim, placement).push(path, folder.holes)

    async def push_to_rehearsal(
        self, conversion: Conversion, namespace: str, objects: Sequence[ApiObject]
    ) -> None:
        """Fill a rehearsal's new claims as `push` fills the real ones. `objects` are the rehearsal's."""
        claims = {each.metadata.name: each for each in objects if isinstance(each, PersistentVolumeClaim)}
        for folder in self.to_push(conversion):
            if folder.claim in claims:
                placement = self._placement(folder.claim, objects, claims)
                transfer = Transfer(
                    self.client, namespace, folder.claim, self.timeout, self.reporter, placement
                )
                with files.or_empty_file(folder.path) if folder.is_file else nullcontext(folder.path) as path:
                    await transfer.push(path, folder.holes)

    async def _create_claim(self, manifest: PersistentVolumeClaim, *, is_pending: bool) -> None:
        claim = as_applied(manifest, self.client.clock.wall())
        if is_pending:
            claim.metadata.annotations[CONTENT] = PENDING
        await self.client.create(claim)
        self.claims[manifest.metadata.name] = manifest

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

    def _content(self, folder: Folder) -> str:
        """Return the annotation CONTENT of the folder's claim: PENDING before its first push has ended, and
        later the fingerprints of the transferred files. It is "" if there is none."""
        claim = self.claims.get(folder.claim)
        return claim.metadata.annotations.get(CONTENT, "") if claim else ""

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
        group, workloads = _group_around(
            claim, [each for each in objects if isinstance(each, Workload)], local
        )
        running = {service_of(each) for each in self.workloads}
        spec = PodSpec()
        limits = spec.containers.add().resources.limits
        for workload in workloads:
            own = workload.spec.template.spec
            _add_node_requirements(spec, own)
            # A running service already holds its devices, so the helper pod could not get them.
            if service_of(workload) not in running:
                limits.update(_devices_of(own))
        for name in sorted(group):
            spec.volumes.add().persistent_volume_claim.claim_name = name
        return spec


def as_applied(manifest: ApiObject, now: float) -> ApiObject:
    """Return the object as `apply` would create it from this manifest."""
    return apply_document(None, to_dict(manifest), kind_of(manifest), ApplyOptions(now))


def _group_around(
    claim: str, workloads: Sequence[Workload], local: AbstractSet[str]
) -> tuple[set[str], list[Workload]]:
    """Return the `local` claims that must be on the same machine as this one, and the workloads that use
    them."""
    group = {claim}
    users: list[Workload] = []
    waiting = list(workloads)
    while joining := [each for each in waiting if claims_of(each) & group]:
        for workload in joining:
            waiting.remove(workload)
            users.append(workload)
            group |= claims_of(workload) & local
    return group, users


def _add_node_requirements(spec: PodSpec, other: PodSpec) -> None:
    """Let the pod run only where the other one can. A converted service has at most one term."""
    for term in _node_terms(other):
        terms = _node_terms(spec)
        if not terms:
            terms.add()
        terms[0].match_expressions.extend(term.match_expressions)


def _devices_of(spec: PodSpec) -> dict[str, str]:
    """Return the limits for devices, whose names have a slash, as in `nvidia.com/gpu`."""
    devices = {}
    for container in spec.containers:
        devices.update({name: count for name, count in container.resources.limits.items() if "/" in name})
    return devices


def push_advice(stack: Stack, folder: Folder) -> str:
    """Return what to do about one of the `changed_folders`."""
    return f"`howbectl volume push -n {stack.namespace} {folder.claim} {files.shown(folder.path)}` sends it"


def on_node(name: str) -> PodSpec:
    """Return the placement of a transfer on this node."""
    spec = PodSpec()
    _node_terms(spec).add().match_fields.add(key="metadata.name", operator="In", values=[name])
    return spec


def _node_terms(spec: PodSpec) -> Any:
    """Return the terms of the node affinity that the pod requires."""
    return spec.affinity.node_affinity.required_during_scheduling_ignored_during_execution.node_selector_terms


def claims_of(workload: Workload) -> set[str]:
    """Return the claims that a workload's pods mount, including the one for its unnamed volumes."""
    named = storage.claim_names(Pod(spec=workload.spec.template.spec))
    return {*named, workload.metadata.annotations.get(IMAGE_VOLUMES, "")} - {""}
