"""One cluster with a replicated PostgreSQL goes through the events of a year, under a recording client.

Each event hits the database's machine. Afterwards no confirmed row is missing, and nothing has run twice.
"""

from __future__ import annotations

import re
import sys
import time
from itertools import groupby

import pytest

from cluster.lab.bare.wheels import HOSTS_WHEELS
from cluster.lab.machines import pipe_through
from tests.lab.events import addresses, identity, kernel, maintenance, python
from tests.lab.volumes.support import Database, Volume, eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

CLUSTER = {"guests": 3, "guests_are_servers": True, "public": True, "spare": True}
CLASSES = ("local-path", "replicated")
#: After each write to its volume, it tells a server outside the cluster the random id of this start.
BEACON = """
kind: StatefulSet
apiVersion: apps/v1
metadata: {name: CLASS}
spec:
  serviceName: CLASS
  selector: {matchLabels: {app: CLASS}}
  template:
    metadata: {labels: {app: CLASS}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: beacon
        image: busybox
        imagePullPolicy: Never
        command: [sh, -c]
        args:
        - |
          id=$(cat /proc/sys/kernel/random/uuid)
          while sleep 2; do
            echo $id >/data/id && sync /data/id && timeout 2 wget -qO/dev/null "http://SERVER/?CLASS=$id"
          done
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: CLASS, accessModes: [ReadWriteOnce], resources: {requests: {storage: 32Mi}}}
"""


@pytest.fixture(scope="module")
def beacons(cluster, tmp_path_factory):
    """Returns the ids that the pod with a volume of a given class has sent."""
    folder, host = tmp_path_factory.mktemp("beacons"), cluster.lab.topology.neighbour_address
    server = [sys.executable, "-um", "http.server", "--bind", host, "--directory", str(folder), "8000"]
    cluster.lab.neighbour.start_process(server, log=folder / "log", environment={})
    for name in CLASSES:
        cluster.howbectl(
            "apply", "-f", "-", text=BEACON.replace("CLASS", name).replace("SERVER", f"{host}:8000")
        )
    return lambda name: re.findall(rf"\?{name}=(\S+) ", (folder / "log").read_text())


def assert_all_runs_once(db: Database, beacons) -> None:
    for name in CLASSES:
        wanted = len(beacons(name)) + 2
        eventually(lambda name=name, wanted=wanted: len(beacons(name)) >= wanted)  # type: ignore[misc]
        starts = [start for start, _ in groupby(beacons(name))]
        assert len(starts) == len(set(starts)), f"two pods of {name} have taken turns"
    Volume(db.cluster, "replicated-0").await_replicated()
    db.volume.await_replicated()
    having = [name for name in db.cluster.guests if db.cluster.shell(name, "pgrep -x postgres || true")]
    assert having == [db.volume.pod().spec.node_name]


def clone(db: Database) -> None:
    cluster = db.cluster
    cluster.power_on(cluster.spare)
    identity.clone(cluster.lab, db.first, cluster.spare)
    identity.copy_machine(cluster.lab, db.second, cluster.spare)
    assert "its original stays" in identity.uninstall(cluster.lab, cluster.spare)
    cluster.cut_power(cluster.spare)


def roll_back(db: Database, host: str) -> None:
    def write() -> None:
        counter = f"get -n h9s-system lease/h9s-disk-{host} -o jsonpath={{.spec.leaseTransitions}}".split()
        before = int(db.cluster.howbectl(*counter))
        db.await_writes()
        eventually(lambda: int(db.cluster.howbectl(*counter)) > before + 1)

    def replace_copies() -> None:
        for volume in (db.volume, Volume(db.cluster, "replicated-0")):
            volume.await_replicated()
            volume.await_record(lambda record: not record.status.retired)

    assert "replicated/set-aside" in identity.rollback(db.cluster.lab, host, write, replace_copies)
    db.assert_equal_copies()


def new_python(db: Database) -> None:
    lab = db.cluster.lab
    # They stand in for the package index, and a guest does not see this machine's folders.
    wheels = pipe_through(["tar", "--create", "--dereference", f"--directory={lab.layout.wheels_dir}", "."])
    pipe_through(lab.command(db.first, ["tar", "--extract", f"--directory={HOSTS_WHEELS}"]), wheels)
    python.replace_python(lab, db.first)


def drill(db: Database) -> None:
    claim = maintenance.drill(db.cluster.lab, db.first)[f"PersistentVolumeClaim/{db.volume.claim}"]
    assert (claim["planned"], claim["observed"]) == ("Pauses", "Pauses")


def on_primary(event):
    return lambda db: event(db.cluster.lab, db.first)


EVENTS = {
    "clone": clone,
    "rollback of the primary": lambda db: roll_back(db, db.first),
    "rollback of its peer": lambda db: roll_back(db, db.second),
    "link flap": on_primary(addresses.link_flap),
    "new address": on_primary(addresses.new_address),
    "all addresses change": on_primary(addresses.all_new_addresses),
    "new host name": on_primary(addresses.new_host_name),
    "new Python": new_python,
    "kernel without DRBD": on_primary(kernel.kernel_without_drbd),
    "fence handler cannot run": on_primary(kernel.handler_on_noexec),
    "round of reboots": on_primary(maintenance.reboot_servers),
    "drill": drill,
}


@pytest.mark.parametrize("event", EVENTS)
def test_no_confirmed_write_is_lost_and_nothing_runs_twice(db: Database, beacons, event) -> None:
    assert_all_runs_once(db, beacons)
    began = time.monotonic()
    EVENTS[event](db)
    db.await_writes()
    print(f"{event}: writes paused for {db.recorder.longest_pause(began):.1f} s")
    assert db.recorder.missing_rows() == []
    assert_all_runs_once(db, beacons)


def test_doctor_finds_no_fault_at_the_end(db: Database) -> None:
    for name in db.cluster.guests:
        print(db.cluster.shell(name, "h9s doctor"))
    db.assert_equal_copies()
    print(f"{len(db.recorder.commits)} confirmed rows")
