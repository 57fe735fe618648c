"""The nodes, claims and pods of the namespace `shop`, as a backup finds them."""

from __future__ import annotations

from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.backups import backups
from h9s.api.volumes import storage
from tests.builders.metadata import meta
from tests.builders.nodes import node
from tests.builders.pods import pod


def backup_node(name, ready="True", **labels):
    """Return a node that can take part in backups."""
    return node(name, ready=ready, labels=labels)


def claim_with_volume(name, on="n1", *, wish=None, labels=None, nfs=False, storage_class="local-path"):
    """Return a claim and its volume, on the node `on` or on NFS. `wish` says whether to back it up."""
    made = PersistentVolumeClaim(metadata=meta(name, "shop", uid=name, labels=labels))
    made.spec.volume_name, made.spec.storage_class_name = name, storage_class
    made.metadata.annotations[storage.BIND_COMPLETED] = "yes"
    if wish:
        made.metadata.annotations[backups.INCLUDE] = wish
    volume = PersistentVolume(metadata=meta(name))
    reference = volume.spec.claim_ref
    reference.name, reference.namespace, reference.uid = name, "shop", name
    if nfs:
        volume.spec.nfs.server, volume.spec.nfs.path = "nas", "/files"
    else:
        volume.spec.local.path, volume.metadata.labels[storage.HOSTNAME_LABEL] = "/data", on
        volume.metadata.annotations[storage.PROVISIONED_BY] = storage.LOCAL_PATH
    return made, volume


def pod_with_claims(name, *claims, on="n1", annotations=None, volumes=(), **spec):
    """Return a running pod on the node `on` that has these claims, and then the other `volumes`."""
    spec["volumes"] = volumes
    return pod(
        name, "shop", node=on, claims=claims, phase="Running", spec=spec, uid=name, annotations=annotations
    )
