"""The nodes, claims and pods of the namespace `shop`, as a backup finds them."""

from __future__ import annotations

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.backups import backups
from h9s.api.volumes import storage


def backup_node(name, ready="True", **labels):
    status = {"conditions": [{"type": "Ready", "status": ready}], "declared_features": [backups.NODE_FEATURE]}
    return Node(metadata={"name": name, "labels": labels}, status=status)


def claim_with_volume(name, on="n1", *, wish=None, labels=None, nfs=False, storage_class="local-path"):
    metadata = {"name": name, "namespace": "shop", "uid": name}
    made = PersistentVolumeClaim(
        metadata=metadata | {"labels": labels},
        spec={"volume_name": name, "storage_class_name": storage_class},
    )
    made.metadata.annotations.update(
        {storage.BIND_COMPLETED: "yes"} | ({backups.INCLUDE: wish} if wish else {})
    )
    volume = PersistentVolume(metadata={"name": name}, spec={"claim_ref": metadata})
    if nfs:
        volume.spec.nfs.server, volume.spec.nfs.path = "nas", "/files"
    else:
        volume.spec.local.path, volume.metadata.labels[storage.HOSTNAME_LABEL] = "/data", on
        volume.metadata.annotations[storage.PROVISIONED_BY] = storage.LOCAL_PATH
    return made, volume


def pod_with_claims(name, *claims, on="n1", annotations=None, volumes=(), **spec):
    mounts = [{"name": each, "persistent_volume_claim": {"claim_name": each}} for each in claims]
    return Pod(
        metadata={"name": name, "namespace": "shop", "uid": name, "annotations": annotations},
        spec={"node_name": on, "volumes": [*mounts, *volumes], "containers": [{"name": "main"}], **spec},
        status={"phase": "Running"},
    )
