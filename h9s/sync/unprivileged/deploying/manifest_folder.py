"""Applies the manifests of one folder, as `howbectl apply` does. Everything here raises H9sError.

Nothing is deleted here. Pruning comes after all folders, since an object may have moved to another one.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from h9s._pb.sync_pb2 import SyncObject
from h9s.api.managed_fields.ownership import ApplyOptions
from h9s.api.managed_fields.steps import Step
from h9s.api.stacks import syncs
from h9s.applying.apply import apply_manifests
from h9s.applying.manifests import parse_manifests
from h9s.client.client import Client
from h9s.client.objects.discovery import Discovery
from h9s.diagnosis.rules import WORKLOAD_KINDS
from h9s.errors import InvalidError
from h9s.stacks.synced_objects import entry_of
from h9s.sync.unprivileged.cluster_access import ClusterAccess
from h9s.sync.unprivileged.deploying.deployed_entries import deployed_entry
from h9s.sync.unprivileged.reading.folder_files import read_manifest_texts
from h9s.sync.unprivileged.reading.folder_source import FolderSource
from h9s.sync.unprivileged.reading.folders import Folder


@dataclass(frozen=True)
class _Destination:
    """Where a folder's manifests go. They may name any namespace."""

    kinds: Discovery
    namespace: str
    explicit_namespace = None


class ManifestFolder:
    """The parsed manifests of a folder. Their workloads get `origin` as the annotation `syncs.ORIGIN`."""

    def __init__(self, folder: Folder, source: FolderSource, origin: str, cluster: ClusterAccess) -> None:
        checkout = source.checkout
        self._reporter = source.reporter
        # They count as inputs even if reading them is stopped.
        source.found.inputs.update(checkout.name(file) for file in folder.manifests)
        compute = partial(source.compute, size=sum(checkout.size(file) for file in folder.manifests))
        texts = compute(partial(read_manifest_texts, folder, source))
        destination = _Destination(cluster.kinds(self._reporter), folder.options.namespace or "default")
        self._manifests = parse_manifests(texts, destination, self._reporter, compute=compute)
        for manifest in self._manifests:
            if not manifest.message.metadata.name:
                raise InvalidError(
                    f"{manifest.source}: a sync needs metadata.name, to find the {manifest.kind.kind} again"
                )
            if manifest.kind.built_in_name in WORKLOAD_KINDS:
                manifest.document["metadata"].setdefault("annotations", {})[syncs.ORIGIN] = origin
        #: What no other folder may deploy or prune.
        self.wanted = [entry_of(manifest.message) for manifest in self._manifests]

    async def preview(self, client: Client, *, prune: bool) -> list[Step]:  # noqa: ARG002 - as for a stack
        """Return what `apply` would do."""
        options = ApplyOptions(client.clock.wall())
        return await apply_manifests(client, self._manifests, options, self._reporter, dry_run=True)

    async def apply(self, client: Client) -> list[SyncObject]:
        """Apply the manifests, and return the entries of their objects."""
        options = ApplyOptions(client.clock.wall())
        steps = await apply_manifests(client, self._manifests, options, self._reporter)
        entries = []
        for manifest, step in zip(self._manifests, steps, strict=True):
            # An autoscaler may own the replicas that a manifest leaves out.
            spec = manifest.document.get("spec")
            sets_replicas = isinstance(spec, dict) and "replicas" in spec
            entries.append(deployed_entry(step.message, self._reporter, with_replicas=sets_replicas))
        return entries
