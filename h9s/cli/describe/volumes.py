"""Describes PersistentVolumes, their claims and StorageClasses."""

from __future__ import annotations

from h9s._pb import placement_pb2, volumes_pb2
from h9s.api.volumes import pools, replication, storage
from h9s.cli.describe.description import Description
from h9s.presentation.columns.column import NONE, selector_text
from h9s.presentation.columns.volumes import access_modes, claim_of, is_default, status_of


def describe_claim(description: Description, claim: volumes_pb2.PersistentVolumeClaim) -> None:
    """Add the volume of the claim, and the pods that use it."""
    description.add("StorageClass", storage.class_of(claim) or "")
    description.add("Status", status_of(claim))
    description.add("Volume", claim.spec.volume_name)
    description.add_labels(claim)
    description.add_creation_time(claim)
    description.add("Finalizers", ", ".join(claim.metadata.finalizers) or NONE)
    description.add("Requested", claim.spec.resources.requests.get("storage") or "")
    description.add("Capacity", claim.status.capacity.get("storage") or "")
    description.add("Access Modes", access_modes(claim.status.access_modes or claim.spec.access_modes))
    description.add("VolumeMode", claim.spec.volume_mode or "Filesystem")
    if claim.spec.HasField("selector"):
        description.add("Selector", selector_text(claim.spec.selector))
    description.add_lines("Used By", sorted(pod.metadata.name for pod in description.related.pods))
    if claim.status.conditions:
        description.add_conditions(claim.status.conditions)


def describe_volume(description: Description, volume: volumes_pb2.PersistentVolume) -> None:
    """Add the claim of the volume, and where its data is."""
    spec = volume.spec
    description.add("Finalizers", ", ".join(volume.metadata.finalizers) or NONE)
    description.add("StorageClass", spec.storage_class_name)
    description.add_if_set("Pool", pools.of_volume(volume))
    description.add("Status", status_of(volume))
    description.add_if_set("Message", volume.status.message)
    description.add("Claim", claim_of(volume))
    description.add("Reclaim Policy", spec.persistent_volume_reclaim_policy or "Retain")
    description.add("Access Modes", access_modes(spec.access_modes))
    description.add("VolumeMode", spec.volume_mode or "Filesystem")
    description.add("Capacity", spec.capacity.get("storage") or "")
    if spec.node_affinity.HasField("required"):
        terms = spec.node_affinity.required.node_selector_terms
        description.add_lines("Node Affinity", (_term(term) for term in terms))
    source = description.add_section("Source")
    if replication.is_replicated(volume):
        source.add("Type", "replicated (`howbectl volume describe` shows its copies)")
    elif spec.HasField("local"):
        source.add("Type", "local (a directory on one node)")
        source.add("Path", spec.local.path)
    elif spec.HasField("nfs"):
        source.add("Type", "nfs (a directory on a file server)")
        source.add("Server", spec.nfs.server)
        source.add("Path", spec.nfs.path)
        source.add("ReadOnly", str(spec.nfs.read_only).lower())
        source.add_if_set("Mount Options", ",".join(spec.mount_options))
    else:
        source.add("Type", "hostPath (a path on whichever node runs the pod)")
        source.add("Path", spec.host_path.path)
        source.add_if_set("Checked", spec.host_path.type)


def describe_class(description: Description, storage_class: volumes_pb2.StorageClass) -> None:
    """Add the provisioner and its settings."""
    description.add("IsDefaultClass", "Yes" if is_default(storage_class) else "No")
    description.add_labels(storage_class)
    description.add_creation_time(storage_class)
    description.add("Provisioner", storage_class.provisioner)
    description.add_map("Parameters", storage_class.parameters)
    description.add("Reclaim Policy", storage_class.reclaim_policy or "Delete")
    description.add("Volume Binding Mode", storage_class.volume_binding_mode or "Immediate")


def _term(term: placement_pb2.NodeSelectorTerm) -> str:
    return " and ".join(
        f"{each.key} {each.operator.lower()} [{', '.join(each.values)}]"
        for each in (*term.match_expressions, *term.match_fields)
    )
