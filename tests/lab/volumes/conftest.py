"""A cluster for each file of tests: a server and two guests, unless the file's CLUSTER has other arguments
for `volume_cluster`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

import pytest

from cluster.lab.bare.commits import CommitRecorder
from cluster.lab.bare.postgres import postgres_manifest, recording_commits
from cluster.lab.bare.volume_cluster import SERVER, VolumeCluster, volume_cluster
from h9s.client.client import Client
from tests.backup_programs import conda_program
from tests.backup_targets import PASSWORD, quick_target
from tests.lab.machines.support import print_journals
from tests.lab.volumes.support import Database, Howbectl, Volume
from tests.waiting import block_until


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> Iterator[VolumeCluster]:
    failed = request.session.testsfailed
    arguments = {"qemu": request.config.getoption("qemu"), **getattr(request.module, "CLUSTER", {})}
    with volume_cluster(**arguments) as made:
        yield made
        if request.session.testsfailed > failed:
            print_journals(made.lab)
            for name in filter(made.lab.is_running, made.guests):
                print(f"--- the kernel of {name}\n{made.shell(name, 'dmesg --ctime | tail -n 80')}")


@pytest.fixture
async def client(cluster: VolumeCluster) -> AsyncIterator[Client]:
    async with cluster.open_client() as made:
        yield made


@pytest.fixture
def howbectl(cluster: VolumeCluster) -> Iterator[Howbectl]:
    """In a namespace whose deletion frees all copies."""
    cluster.howbectl("create", "namespace", "moves")
    yield lambda line, *words, text="": cluster.howbectl("-n", "moves", *line.split(), *words, text=text)
    cluster.howbectl("delete", "namespace", "moves")
    cluster.shell(SERVER, "rm -rf /tmp/moves")
    block_until(lambda: '"moves"' not in cluster.howbectl("get", "replicatedvolumes", "-o", "json"))


@pytest.fixture(scope="module")
def rest_target(cluster, tmp_path_factory):
    folder, address = tmp_path_factory.mktemp("rest"), f"{cluster.lab.topology.neighbour_address}:8000"
    target = quick_target(folder / "target")
    server = [str(conda_program("rclone")), "serve", "restic", str(target), "--config=", "--addr", address]
    cluster.lab.neighbour.start_process(server, log=folder / "log", environment={})
    block_until(lambda: "up" in cluster.shell(SERVER, f"curl -sI http://{address}/config && echo up || true"))
    adding = "backup target add --password-file /dev/stdin --trial-days 0 --schedule never away"
    cluster.howbectl(*adding.split(), f"rest:http://{address}/", text=PASSWORD)


@pytest.fixture(scope="module")
def recorder(cluster) -> Iterator[CommitRecorder]:
    cluster.howbectl("apply", "-f", "-", text=postgres_manifest("replicated"))
    with recording_commits(cluster, interval=0.2) as made:
        made.await_commits()
        yield made


@pytest.fixture
def db(cluster, recorder) -> Iterator[Database]:
    """After the test, PostgreSQL has two copies again, and every confirmed row."""
    volume = Volume(cluster, "postgres-0")
    made = Database(cluster, volume, recorder, *volume.await_replicated())
    yield made
    cluster.lab.start_hosts([name for name in cluster.guests if not cluster.lab.is_running(name)])
    made.await_writes()
    volume.await_replicated()
    assert recorder.missing_rows() == []
