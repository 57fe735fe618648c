"""Makes the benchmark's volumes, and waits for objects."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from cluster.lab.bare.volume_cluster import TIMEOUT, VolumeCluster
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import M
from h9s.api.volumes.replication import PROVISIONER, REPLICATED
from h9s.client.client import Client
from h9s.concurrency.waiting import wait_until

#: Of the class, and of most other objects.
NAME = "bench"
CLASS_MANIFEST = f"""\
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {{name: {NAME}}}
provisioner: {PROVISIONER}
volumeBindingMode: Immediate
"""


def claim_manifest(number: int, size_mib: int) -> str:
    """A claim of that class, which gets its volume without a pod."""
    return f"""\
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: {NAME}-{number}}}
spec:
  storageClassName: {NAME}
  accessModes: [ReadWriteOnce]
  resources: {{requests: {{storage: {size_mib}Mi}}}}
"""


async def await_objects(
    client: Client, kind: type[M], holds: Callable[[M], object], count: int = 1
) -> list[M]:
    """Wait until exactly so many objects meet the condition; return them. Raises TimeoutExpiredError."""
    found: list[M] = []

    async def missing() -> str:
        found[:] = filter(holds, (await client.list(kind)).items)
        return "" if len(found) == count else f"{count}, not {len(found)}"

    await wait_until(
        missing, what=f"{kind.__name__}s for {holds.__qualname__}", timeout=TIMEOUT, interval=0.1
    )
    return found


def mounted_on(record: ReplicatedVolume) -> str:
    """The primary, if it has mounted the volume and that is one of the benchmark's; else ""."""
    is_mounted = any(
        each.report.mounted for each in record.status.copies if each.node_name == record.status.primary
    )
    return record.status.primary if is_mounted and record.spec.storage_class_name == NAME else ""


def is_whole(record: ReplicatedVolume) -> bool:
    """Whether it is also on two machines."""
    return bool(mounted_on(record)) and record.status.phase == REPLICATED


@asynccontextmanager
async def applied(cluster: VolumeCluster, *manifests: str) -> AsyncIterator[Client]:
    """Create the class and these objects. At the end, they and all volumes of the class are gone."""
    text = "---\n".join((CLASS_MANIFEST, *manifests))
    cluster.howbectl("apply", "-f", "-", text=text)
    async with cluster.open_client() as client:
        try:
            yield client
        finally:
            claims = (await client.list(PersistentVolumeClaim)).items
            names = [each.metadata.name for each in claims if each.spec.storage_class_name == NAME]
            cluster.howbectl("delete", "-f", "-", text=text)
            cluster.howbectl("delete", "pvc", "--ignore-not-found", *names)
        await await_objects(client, ReplicatedVolume, lambda each: each.spec.storage_class_name == NAME, 0)
