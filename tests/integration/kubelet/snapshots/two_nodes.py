"""Two howbelets in the test's process, with a claim to take snapshots of."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from h9s import pki
from h9s._pb import core_pb2, meta_pb2, volumes_pb2
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimRestoreSpec, ClaimSnapshot, ClaimSnapshotSpec
from h9s.api.volumes import snapshots
from h9s.api.workloads import pods
from h9s.client.batching import BatchingClient
from h9s.clock import SystemClock
from h9s.kubelet.howbelet import Howbelet
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.server.server import MetricsServer, PodsServer, serve, stop
from h9s.kubelet.settings.howbelet import HowbeletSettings, WorkerSettings
from h9s.kubelet.volume_snapshots import archives, transfer
from h9s.kubelet.volume_snapshots.store import VolumeSnapshotStore
from h9s.testing.fake_runtime import FakeRuntime
from tests.integration.apiserver.serving import CA
from tests.integration.controllers.control_plane import ControlPlane, control_plane
from tests.integration.ports import free_ports
from tests.waiting import expiring

Claim = volumes_pb2.PersistentVolumeClaim
CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, namespace: default, annotations: {volume.kubernetes.io/selected-node: n1}}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: default}
spec:
  restartPolicy: %s
  automountServiceAccountToken: false
  containers: [{name: main, image: "app:v1", volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""


class Node:
    """A howbelet in this process, with its port."""

    def __init__(self, plane: ControlPlane, name: str, folder: Path) -> None:
        self.plane, self.name, self.folder = plane, name, folder
        self.runtime = FakeRuntime(clock=SystemClock())
        self.store = VolumeSnapshotStore(folder / "local-path")
        credential = pki.issue(
            CA, common_name=name, organization=pki.ROLE_NODE, dns_names=[pki.HOWBELET_NAME], server=True
        )
        self.client = plane.server.client(name, pki.ROLE_NODE, cls=BatchingClient)
        self.config = replace(self.client.config, certificate=credential.certificate, key=credential.key)
        self.settings = HowbeletSettings(
            node_name=name,
            address="127.0.0.1",
            port=free_ports(1)[0],
            worker=WorkerSettings(host_ip="127.0.0.1"),
            local_path_directory=str(self.store.root),
            dns_timeout_seconds=expiring(0),
        )

    async def open(self, stack: AsyncExitStack) -> None:
        self.folder.mkdir()
        await stack.enter_async_context(self.client)
        howbelet = await self.start()
        assert howbelet.storage is not None
        service = transfer.SnapshotsServer(
            self.client, howbelet.storage.stores, node_name=self.name, is_secure=True
        )
        server = await serve(
            PodsServer(
                howbelet.desired,
                self.runtime,
                clock=SystemClock(),
                is_secure=True,
                claim_users=howbelet.claim_users,
                pushes=self.pushes,
                image_id=howbelet.image_id,
            ),
            MetricsServer(howbelet.usage, howbelet.usage_history, is_secure=True),
            address=f"127.0.0.1:{self.settings.port}",
            config=lambda: self.config,
            others=[service.add_to],
        )
        stack.push_async_callback(stop, server)
        stack.push_async_callback(self.plane.stop, self.name)

    async def start(self) -> Howbelet:
        howbelet = Howbelet(
            self.client, self.runtime, clock=SystemClock(), data_dir=self.folder, settings=self.settings
        )
        assert howbelet.storage is not None
        self.captures, self.pushes = howbelet.storage.captures, howbelet.storage.jobs.pushes
        assert howbelet._snapshots is not None
        self.jobs, self.expendable = howbelet.storage.jobs, howbelet._snapshots.expendable
        self.plane.start(self.name, howbelet.run(await self.runtime.prepare()))
        return howbelet

    def files(self) -> list[str]:
        """Return all the files that snapshots have on the node's disk."""
        return [path.name for path in self.store.root.glob(".snapshots/*/*")]

    def running(self) -> set[str]:
        return {run.id for run in self.runtime.running()}


class TwoNodes:
    """Two nodes. On the first, the pod `db` runs on the claim `data`, which has the file `note`."""

    def __init__(self, plane: ControlPlane, folder: Path) -> None:
        self.plane, self.client, self.until = plane, plane.client, plane.until
        self.n1, self.n2 = (Node(plane, name, folder / name) for name in ("n1", "n2"))

    def note(self, claim: str = "data") -> Path:
        name = self.plane.get(Claim, claim).spec.volume_name
        return Path(self.plane.get(volumes_pb2.PersistentVolume, name, "").spec.local.path, "note")

    async def run_pod(self, name: str, policy: str = "Always") -> None:
        await self.plane.apply(POD % (name, policy))
        await self.until(lambda: pods.is_ready(self.plane.get(core_pb2.Pod, name)))

    async def order_snapshot(self, name: str = "s", **spec: Any) -> ClaimSnapshot:
        metadata = meta_pb2.ObjectMeta(name=name, namespace="default")
        return await self.client.create(
            ClaimSnapshot(metadata=metadata, spec=ClaimSnapshotSpec(claim_name="data", **spec))
        )

    async def order_restore(self, **spec: Any) -> ClaimRestore:
        metadata = meta_pb2.ObjectMeta(generate_name="r", namespace="default")
        return await self.client.create(ClaimRestore(metadata=metadata, spec=ClaimRestoreSpec(**spec)))

    async def end_of(self, order: snapshots.S) -> snapshots.S:
        seen = partial(self.plane.cache.of(type(order)).get, "default", order.metadata.name)
        await self.until(lambda: (found := seen()) is not None and snapshots.is_over(found))
        return self.plane.get(type(order), order.metadata.name)

    async def snapshot(self, name: str = "s", **spec: Any) -> ClaimSnapshot:
        return await self.end_of(await self.order_snapshot(name, **spec))

    async def restore(self, **spec: Any) -> str:
        """Restore the snapshot `s` to the claim `data`. Return why that has failed, or "" if it has not."""
        order = await self.order_restore(**{"snapshot_name": "s", "claim_name": "data", **spec})
        return (await self.end_of(order)).status.message


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[TwoNodes]:
    async with control_plane(nodes=0) as plane, AsyncExitStack() as stack:
        world = TwoNodes(plane, tmp_path)
        for node in (world.n1, world.n2):
            await node.open(stack)
        await plane.until(lambda: plane.is_ready("n1") and plane.is_ready("n2"))
        await plane.apply(CLAIM)
        await world.run_pod("db")
        world.note().write_text("old")
        yield world


class Gate:
    """Makes a function wait before it works."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, *names: str, of: object = archives) -> None:
        self.reached, self.opened = asyncio.Event(), asyncio.Event()
        for name in names:
            monkeypatch.setattr(of, name, partial(self._call, getattr(of, name)))

    async def _call(self, function: Any, *arguments: Any) -> None:
        self.reached.set()
        await self.opened.wait()
        await function(*arguments)


@contextmanager
def small_disk(directory: Path) -> Iterator[None]:
    """Put the directory, with its content, on a disk of 8 MiB."""
    kept = directory.rename(directory.with_suffix(".kept"))
    directory.mkdir()
    linux_mounts.mount_tmpfs(directory, size_bytes=2**23)
    try:
        shutil.copytree(kept, directory, dirs_exist_ok=True)
        yield
    finally:
        linux_mounts.unmount(directory)
