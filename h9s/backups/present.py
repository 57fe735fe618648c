"""What a restore finds in the cluster before it plans. Pure."""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field

from h9s._pb.cluster_backups_pb2 import (
    BackupRestoreSpec,
)
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.networking_pb2 import NetworkPolicy
from h9s._pb.services_pb2 import Endpoints
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolume, StorageClass
from h9s.api.kinds import ApiObject
from h9s.api.volumes import replication, storage


@dataclass(frozen=True)
class Present:
    """The cluster as it is. `objects` are keyed by the uids of the saved objects of the same names, and the
    other maps by name."""

    objects: Mapping[str, ApiObject]
    nodes: Mapping[str, Node]
    classes: Mapping[str, StorageClass]
    volumes: Mapping[str, PersistentVolume]
    allocations: Container[str]
    #: The ClaimRestores that an earlier attempt of this restore has created.
    claim_restores: Mapping[str, ClaimRestore]
    pods: Sequence[Pod] = ()
    #: For a copy: the policies of its namespace, and where the API is.
    policies: Sequence[NetworkPolicy] = ()
    api: Endpoints = field(default_factory=Endpoints)
    #: Helm's records in the namespace that is restored.
    helm_records: Sequence[ApiObject] = ()
    #: If a stack's history is restored: the objects in its namespace that such histories describe.
    stack_members: Sequence[ApiObject] = ()

    def nodes_of_claims(self, spec: BackupRestoreSpec) -> dict[tuple[str, str], str | None]:
        """Return the nodes of the bound volumes where `spec` restores to, by the saved claims' namespaces and
        names. A volume that is on no node has None."""
        nodes = {}
        for volume in self.volumes.values():
            claim = volume.spec.claim_ref
            if volume.status.phase == "Bound" and (spec.copy_to or spec.namespace) in ("", claim.namespace):
                saved_claim = (spec.namespace or claim.namespace, claim.name)
                nodes[saved_claim] = volume.metadata.labels.get(storage.HOSTNAME_LABEL)
        return nodes

    def built_in_provisioner(self, class_name: str) -> str:
        """Return the provisioner of a class of local or replicated volumes, or "" for any other name."""
        found = self.classes.get(class_name, StorageClass()).provisioner
        return found if found in (replication.PROVISIONER, *storage.LOCAL_PATH_PROVISIONERS) else ""
