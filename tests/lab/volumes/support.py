"""Looks at a replicated volume in guests, and does harm to it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TypeAlias, TypeVar

from cluster.lab.bare.commits import CommitRecorder
from cluster.lab.bare.volume_cluster import VolumeCluster
from cluster.slowness import scaled
from h9s._pb import core_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import conditions
from h9s.api.volumes import replication
from h9s.client.client import Client
from h9s.kubelet.replication import drbd
from h9s.kubelet.replication.observed import Device
from tests.waiting import block_until

T = TypeVar("T")
Howbectl: TypeAlias = Callable[..., str]

#: How long one step may take in guests, those of QEMU included.
TIMEOUT = scaled(300)
#: The same for `howbectl wait`.
WAIT_LIMIT = f"--timeout={TIMEOUT:.0f}s"
FOLDER = "/var/lib/h9s/howbelet/replicated"


def eventually(condition: Callable[[], T | None]) -> T:
    """`block_until`, at a pace that leaves the processor to the guests."""

    def paced() -> T | None:
        if not (found := condition()):
            time.sleep(0.3)
        return found

    return block_until(paced, seconds=TIMEOUT)


def ask(cluster: VolumeCluster, question: Callable[[Client], Awaitable[T]]) -> T:
    async def run() -> T:
        async with cluster.open_client() as client:
            return await question(client)

    return asyncio.run(run())


def is_ready(cluster: VolumeCluster, name: str) -> bool:
    node = ask(cluster, lambda client: client.get(core_pb2.Node, name))
    ready = conditions.get(node.status.conditions, "Ready")
    return ready is not None and ready.reason == "HowbeletReady"


@contextmanager
def deaf(cluster: VolumeCluster, name: str, match: str) -> Iterator[None]:
    """Meanwhile the machine drops the packets for itself that match."""
    chain = f"chain input {{ type filter hook input priority -10; {match} drop; }}"
    cluster.shell(name, f"nft 'table ip fault {{ {chain}; }}'")
    try:
        yield
    finally:
        cluster.shell(name, "nft delete table ip fault")


@contextmanager
def cut_off(cluster: VolumeCluster, name: str) -> Iterator[None]:
    cluster.lab.cut(name)
    try:
        yield
    finally:
        cluster.lab.mend(name)


@contextmanager
def without_h9s(cluster: VolumeCluster, name: str) -> Iterator[None]:
    cluster.shell(name, "systemctl stop h9s")
    try:
        yield
    finally:
        cluster.shell(name, "systemctl start h9s")


@dataclass(frozen=True)
class Volume:
    """The volume of the claim data-POD, as a StatefulSet makes it."""

    cluster: VolumeCluster
    pod_name: str

    @property
    def claim(self) -> str:
        return f"data-{self.pod_name}"

    def record(self) -> ReplicatedVolume:
        """Empty while the claim is not bound."""

        async def read(client: Client) -> ReplicatedVolume:
            claim, _ = await client.look_up(volumes_pb2.PersistentVolumeClaim, self.claim, "default")
            name = claim.spec.volume_name if claim is not None else ""
            return await client.get(ReplicatedVolume, name) if name else ReplicatedVolume()

        return ask(self.cluster, read)

    def pod(self) -> core_pb2.Pod:
        found, _ = ask(self.cluster, lambda client: client.look_up(core_pb2.Pod, self.pod_name, "default"))
        return found or core_pb2.Pod()

    def device(self, node: str, port: int = 0) -> Device:
        devices = drbd.parse_devices(self.cluster.shell(node, "cat /proc/drbd"))
        return devices.get(port or self.record().spec.port, Device())

    def file(self, name: str = "data") -> str:
        """A pattern for a shell."""
        return f"{FOLDER}/copies/{self.record().metadata.name}.*/{name}"

    def mount_point(self) -> str:
        return f"{FOLDER}/mounts/{self.record().metadata.name}"

    def await_record(self, holds: Callable[[ReplicatedVolume], object]) -> ReplicatedVolume:
        try:
            return eventually(lambda: record if holds(record := self.record()) else None)
        except TimeoutError:
            raise AssertionError(f"it stays {self.record()}") from None

    def await_replicated(self) -> tuple[str, str]:
        """Wait until either machine may fail. Returns the primary and its peer."""

        def is_whole(record: ReplicatedVolume) -> bool:
            status = record.status
            return (
                status.phase == replication.REPLICATED
                and any(each.report.mounted for each in status.copies)
                and all(map(replication.is_proven, status.copies))
                and all(is_ready(self.cluster, each.node_name) for each in status.copies)
            )

        record = self.await_record(is_whole)
        (peer,) = set(replication.current_nodes(record)) - {record.status.primary}
        return record.status.primary, peer

    def await_alone(self, node: str) -> None:
        self.await_record(
            lambda record: replication.current_nodes(record) == [node] == [record.status.primary]
        )

    def await_message(self, text: str) -> None:
        self.await_record(lambda record: text in record.status.message)

    def await_pod_on(self, node: str) -> None:
        eventually(lambda: (pod := self.pod()).spec.node_name == node and pod.status.phase == "Running")

    def fail_disk(self, node: str) -> None:
        """All reads and writes of the copy fail from now on."""
        name = drbd.PREFIX + self.record().metadata.name
        self.cluster.shell(node, f"dmsetup wipe_table --force --noudevsync --nolockfs {name}")


@dataclass(frozen=True)
class Database:
    """`first` has the primary at the start of a test."""

    cluster: VolumeCluster
    volume: Volume
    recorder: CommitRecorder
    first: str
    second: str

    def await_writes(self) -> None:
        self.recorder.await_commits(5, timeout=TIMEOUT)

    def apart(self, listener: str):
        """Meanwhile this guest does not hear the other."""
        (other,) = {self.first, self.second} - {listener}
        return deaf(self.cluster, listener, f"ip saddr {self.cluster.lab.address(other)}")

    def assert_equal_copies(self) -> None:
        self.cluster.howbectl("volume", "compare", self.volume.claim)
        comparison = self.volume.record().status.comparison
        assert (comparison.HasField("time"), comparison.differing_bytes) == (True, 0)
