"""Stands in for external provisioners, which do not work on a copy of the cluster.

A plan assumes that they create every volume that they are asked for. A volume for a selected node can be used
only there, and any other one on all nodes.
"""

from __future__ import annotations

from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.objects import object_reference
from h9s.api.volumes import storage


def assumed_volume(claim: PersistentVolumeClaim) -> PersistentVolume:
    """Return the volume that an external provisioner is expected to create for the claim."""
    volume = PersistentVolume()
    volume.metadata.name = f"pvc-{claim.metadata.uid}"
    volume.spec.access_modes.extend(claim.spec.access_modes)
    volume.spec.capacity["storage"] = claim.spec.resources.requests["storage"]
    volume.spec.claim_ref.CopyFrom(object_reference(claim))
    volume.spec.storage_class_name = storage.class_of(claim) or ""
    # A volume is not valid without a source. Nothing mounts this one.
    volume.spec.host_path.path = f"/{volume.metadata.name}"
    if node := claim.metadata.annotations.get(storage.SELECTED_NODE):
        term = volume.spec.node_affinity.required.node_selector_terms.add()
        term.match_expressions.add(key=storage.HOSTNAME_LABEL, operator="In", values=[node])
    return volume
