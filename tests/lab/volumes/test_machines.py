"""Machines with copies are replaced, upgraded and set up anew, on real DRBD."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.lab.bare.four_machines import provide_version
from cluster.lab.bare.installation import copy_installation
from cluster.lab.bare.volume_cluster import SERVER
from cluster.lab.machines import MachineError, pipe_through
from h9s import __version__
from h9s.api.volumes import replication
from tests.lab.machines.upgrades import NEW_VERSION
from tests.lab.volumes.support import FOLDER, Volume, cut_off, eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

CLUSTER = {"guests": 3}
MANIFEST = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: notes}
spec:
  selector: {matchLabels: {app: notes}}
  template:
    metadata: {labels: {app: notes}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: notes
          image: busybox
          imagePullPolicy: Never
          command: [sleep, 1d]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        storageClassName: replicated
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 32Mi}}
"""


@pytest.fixture(scope="module")
def volume(cluster) -> Volume:
    cluster.howbectl("apply", "-f", "-", text=MANIFEST)
    return Volume(cluster, "notes-0")


@pytest.fixture
def nodes(cluster, volume, request) -> Iterator[tuple[str, str]]:
    """The primary and its peer. What was written before the test is there after it."""
    first, second = volume.await_replicated()
    volume.await_pod_on(first)
    file = f"{volume.mount_point()}/data/test"
    cluster.shell(first, f"echo {request.node.name} >{file}; sync -f {file}")
    yield first, second
    assert cluster.shell(volume.record().status.primary, f"cat {file}").strip() == request.node.name


def test_a_machine_that_stays_away_is_replaced_but_not_in_place_of_a_foreign_resource(cluster, volume, nodes):
    first, second = nodes
    (third,) = set(cluster.guests) - set(nodes)
    minor = volume.record().spec.port
    cluster.shell(third, f"drbdsetup new-resource foreign; drbdsetup new-minor foreign {minor} 0")
    cluster.howbectl("annotate", "storageclass", "replicated", f"{replication.REPLACE_AFTER}=20s")
    with cut_off(cluster, first):
        volume.await_message(f"{third}: another program has the DRBD device {minor}")
        assert f"minor {minor}" in cluster.shell(third, "drbdsetup show foreign; drbdsetup down foreign")
        assert volume.await_replicated() == (second, third)
    cluster.howbectl("annotate", "storageclass", "replicated", f"{replication.REPLACE_AFTER}-")
    eventually(lambda: not cluster.shell(first, f"ls {FOLDER}/copies"))
    # The later tests need its share of the processor.
    cluster.cut_power(first)
    cluster.howbectl("delete", "node", first)


def test_an_upgrade_stops_no_pod_and_renews_the_handler(cluster, volume, nodes):
    first, second = nodes
    cluster.shell(SERVER, f"h9s upgrade {provide_version(cluster.lab.layout.wheels_dir, NEW_VERSION)}")
    # pip would take a guest minutes.
    new = f"opt/h9s/{NEW_VERSION}"
    own = f"{new}/bin {new}/h9s* {new}/lib/*/site-packages/h9s*"
    cluster.shell(first, f"cd /; cp -al opt/h9s/{__version__} {new}; rm -r {own}")
    archive = pipe_through(cluster.lab.command(SERVER, ["sh", "-c", f"cd /; tar c {own}"]))
    copy_installation(cluster.lab, [first], archive)

    before = volume.pod().status.container_statuses[0].container_id, volume.record().status.copies
    cluster.shell(first, f"h9s upgrade {NEW_VERSION}")
    assert volume.await_replicated() == nodes
    assert (volume.pod().status.container_statuses[0].container_id, volume.record().status.copies) == before
    assert f"/{__version__}/" not in cluster.shell(first, f"cat {FOLDER}/drbd-helper")
    with cut_off(cluster, second):
        volume.await_alone(first)
        cluster.shell(first, f"cd {volume.mount_point()}/data; touch more; sync more")
        with pytest.raises(MachineError, match=volume.claim):
            cluster.shell(first, "h9s uninstall --yes")


def test_workers_that_kept_their_copies_come_back_as_servers(cluster, volume, nodes):
    def uninstall(name: str) -> None:
        cluster.shell(name, "cp -al /opt/h9s /opt/kept; cp -a /usr/local/bin /opt/bin")
        cluster.shell(name, "h9s uninstall --yes --keep-copies")
        cluster.shell(name, "mv /opt/kept /opt/h9s; cp -a /opt/bin /usr/local")

    before = {each.id for each in volume.record().status.copies}
    said = cluster.shell(SERVER, "h9s join-command")
    join, _ = (line.strip() for line in said.splitlines() if line.startswith("  echo "))
    with ThreadPoolExecutor() as pool:
        list(pool.map(uninstall, nodes))
        list(pool.map(lambda name: cluster.shell(name, f"{join} --default-storage replicated; sync"), nodes))
    assert "replicated (default)" in cluster.howbectl("get", "storageclasses")
    volume.await_replicated()
    assert {each.id for each in volume.record().status.copies} == before


def test_a_volume_outlives_one_of_three_servers(cluster, volume, nodes):
    first, second = nodes
    cluster.cut_power(first)
    volume.await_pod_on(second)
