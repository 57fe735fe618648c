"""What the tests do to a replicated volume both on User Mode Linux and on Debian's kernel."""

from __future__ import annotations

from cluster.lab.bare.postgres import postgres_manifest, recording_commits
from cluster.lab.bare.volume_cluster import VolumeCluster, make_leader
from h9s.api.volumes import replication
from tests.lab.volumes.support import TIMEOUT, Volume, ask, eventually


def request(volume: Volume, size: str) -> None:
    patch = f'{{"spec": {{"resources": {{"requests": {{"storage": "{size}"}}}}}}}}'
    volume.cluster.howbectl("patch", "pvc", volume.claim, "-p", patch)


def connect_through_wireguard_and_back(cluster: VolumeCluster, volume: Volume) -> None:
    nodes = volume.await_replicated()

    def choose(transport: str) -> None:
        before = {each.address for each in volume.record().status.copies}
        patch = f'{{"spec": {{"transport": "{transport}"}}}}'
        cluster.howbectl("patch", "clusternetwork", "cluster", "--type", "merge", "-p", patch)
        changed = volume.await_record(
            lambda record: before.isdisjoint(one.address for one in record.status.copies)
        )
        address, port = changed.status.copies[0].address, changed.spec.port
        sockets = f"ss -Htn state established '( sport = {port} or dport = {port} )'"
        eventually(
            lambda: f"{address}:" in cluster.shell(nodes[0], sockets) and volume.device(nodes[0]).is_level
        )
        volume.await_replicated()

    choose("wireguard")
    peer = replication.peer_of(volume.record(), nodes[0])
    assert peer is not None
    assert " dev h9w-" in cluster.shell(nodes[0], f"ip route get {peer.address}")
    choose("direct")


def cut_the_power_of_postgres(cluster: VolumeCluster, *, as_leader: bool) -> None:
    """Cut the power of the machine that runs PostgreSQL.

    The database must commit on the other machine while its own is off, keep every row, and get two copies
    again.
    """
    cluster.howbectl("apply", "-f", "-", text=postgres_manifest("replicated"))
    volume = Volume(cluster, "postgres-0")
    with recording_commits(cluster) as recorder:
        recorder.await_commits(50)
        first, second = volume.await_replicated()
        if as_leader:
            ask(cluster, lambda client: make_leader(client, first))

        cluster.cut_power(first)
        volume.await_alone(second)
        volume.await_pod_on(second)
        volume.await_message(f"only the copy on {second} is up to date")
        recorder.await_commits(20, timeout=TIMEOUT)
        assert recorder.missing_rows() == []

        cluster.power_on(first)
        assert volume.await_replicated() == (second, first)
        recorder.await_commits(20, timeout=TIMEOUT)
        assert recorder.missing_rows() == []
