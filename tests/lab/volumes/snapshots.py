"""What the tests of snapshots of replicated volumes share: their workloads, and the steps on the primary."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from benchmarks.volumes.records import CLASS_MANIFEST, claim_manifest
from cluster.lab.bare.volume_cluster import SERVER, VolumeCluster
from h9s._pb.core_pb2 import Node
from h9s.api.volumes import replication
from tests.lab.volumes import snapshot_remote
from tests.lab.volumes.support import FOLDER, Volume, ask, eventually
from tests.waiting import block_until

REMOTE = f"busybox nc 127.0.0.1 {snapshot_remote.PORT}"
INSTALL = """
cd /opt/h9s/[0-9]*/lib/*/site-packages
cat >remote.py
echo 'import remote; remote.install(ReplicationManager)' >>h9s/kubelet/replication/manager.py
systemctl restart h9s
"""
#: The pod notes each start and each stop, so a write that is lost at the last moment shows.
MANIFEST = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, annotations: {volume.kubernetes.io/selected-node: g1}}
spec: {accessModes: [ReadWriteOnce], storageClassName: %s, resources: {requests: {storage: 32Mi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
      containers:
      - name: db
        image: busybox
        imagePullPolicy: Never
        volumeMounts: [{name: data, mountPath: /data}]
        command: [sh, -c, "trap 'echo stop >>/data/log; exit' TERM; echo start >>/data/log; sleep 1d & wait"]
"""


class Primary:
    """The machine that has the volume now. Its scripts know the folders $live and $kept."""

    def __init__(self, volume: Volume) -> None:
        self.volume = volume
        self.node, self.peer = volume.await_replicated()
        self.name = volume.record().metadata.name

    def run(self, script: str) -> str:
        folders = f"live={FOLDER}/mounts/{self.name}/data kept={FOLDER}/snapshots/{self.name}/data"
        return self.volume.cluster.shell(self.node, f"{folders}; {script}").strip()

    def answer(self, step: str) -> str:
        return self.run(f"echo {step} {self.name} | {REMOTE} || true")

    def do(self, *steps: str) -> None:
        for step in steps:
            print(step, said := self.answer(step))
            assert said.startswith("ok")

    def assert_clean(self) -> None:
        found = self.run(f"dmsetup table; losetup; cat /proc/mounts; ls -R {FOLDER}/copies; dmsetup info")
        assert "snapshot" not in found
        assert "SUSPENDED" not in found
        assert set(self.run("cat /sys/block/dm-*/queue/discard_max_bytes || true").split()) <= {"0"}

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Take a snapshot, and let a process keep one of its files open in a mount namespace of its own."""
        self.run("echo read >$live/read")
        self.do("enter", "take", "open")
        reader = self.run("exec 3<$kept/read; unshare -m sleep 1d </dev/null >/dev/null 2>&1 & echo $!")
        try:
            yield
        finally:
            self.run(f"kill {reader}")
        eventually(lambda: "snapshot" not in self.run("dmsetup ls"))

    @contextmanager
    def with_room(self, size_mib: int) -> Iterator[None]:
        """Fill the node's disk until about so much is left for copies."""

        def offered() -> int:
            node = ask(self.volume.cluster, lambda client: client.get(Node, self.node))
            return replication.offer_of(node).free_bytes >> 20

        def fill(left: int) -> None:
            before = offered()
            self.run(f"fallocate -l {before - left}M /var/lib/h9s/filler-{left}")
            eventually(lambda: offered() < before // 2)

        try:
            # A large offer is rounded.
            fill(1024)
            fill(size_mib)
            yield
        finally:
            self.run("rm /var/lib/h9s/filler-*")
            eventually(lambda: offered() > 2048)


def new_volume(cluster: VolumeCluster, number: int, size_mib: int) -> Volume:
    claim = claim_manifest(number, size_mib).replace("{name: ", "{name: data-")
    cluster.howbectl("apply", "-f", "-", text=f"{CLASS_MANIFEST}allowVolumeExpansion: true\n---\n{claim}")
    return Volume(cluster, f"bench-{number}")


def install_remote(cluster: VolumeCluster) -> None:
    """Let `Primary` take snapshots in the howbelets of all guests."""

    def install(name: str) -> None:
        cluster.shell(name, INSTALL, text=inspect.getsource(snapshot_remote))

    with ThreadPoolExecutor() as pool:
        list(pool.map(install, cluster.guests))


def await_output(cluster: VolumeCluster, script: str, expected: str, pod: str = "db-0") -> None:
    def is_printed() -> bool:
        said = cluster.shell(SERVER, f"howbectl -n moves exec {pod} -- sh -c '{script}' 2>&1 || true")
        print(said)
        return said.split() == expected.split()

    block_until(is_printed)
