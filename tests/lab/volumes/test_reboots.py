"""Drains by the real kubectl, and reboots. Docker has the cgroup driver systemd on g1, and cgroupfs on g2."""

from __future__ import annotations

import json

import pytest

from cluster.lab.bare.volume_cluster import SERVER
from h9s.api.volumes import replication
from tests.kubernetes import tools
from tests.kubernetes.programs import Kubectl
from tests.lab.volumes.support import WAIT_LIMIT, eventually, is_ready

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

DRIVERS = {"g1": "systemd", "g2": "cgroupfs"}
#: It notes its hook, its stop signal, and that of its sidecar, which has to come last.
POLITE = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: NAME}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      nodeSelector: {guest: "yes"}
      resources: RESOURCES
      volumes: [{name: out, hostPath: {path: /srv}}]
      initContainers:
        - name: sidecar
          restartPolicy: Always
          image: busybox
          imagePullPolicy: Never
          command: [sh, -c, "trap 'echo sidecar >>/out/NAME; exit' TERM; sleep 9999 & wait"]
          volumeMounts: [{name: out, mountPath: /out}]
      containers:
        - name: main
          image: busybox
          imagePullPolicy: Never
          command: [sh, -c, "trap 'echo SIGTERM >>/out/NAME; exit' TERM; sleep 9999 & wait"]
          lifecycle: {preStop: {exec: {command: [sh, -c, "sleep 1; echo preStop >>/out/NAME"]}}}
          volumeMounts: [{name: out, mountPath: /out}]
"""
#: Leaves a machine as versions before the drop-ins had it.
AS_BEFORE = """
rm /run/systemd/system/h9spod*.slice.d/h9s-shutdown.conf
sed -i '/^After=containerd/d; /^After=drbd-graceful/d' /etc/systemd/system/h9s-shutdown.service
systemctl daemon-reload
"""
SLICES = "systemctl show --value --property=DefaultDependencies 'h9spod*.slice'"


@pytest.fixture(scope="module", autouse=True)
def drivers(cluster) -> None:
    settings = json.loads(cluster.shell("g2", "cat /etc/docker/daemon.json"))
    settings["exec-opts"] = ["native.cgroupdriver=cgroupfs"]
    script = "cat >/etc/docker/daemon.json; systemctl restart docker; systemctl restart h9s"
    cluster.shell("g2", script, text=json.dumps(settings))
    for name, driver in DRIVERS.items():
        assert cluster.shell(name, "docker info --format '{{.CgroupDriver}}'").strip() == driver
        cluster.howbectl("label", "node", name, "guest=yes")


@pytest.fixture
def kubectl(cluster, tmp_path) -> Kubectl:
    config = tmp_path / "config"
    config.write_text(cluster.howbectl("kubeconfig", f"--address={cluster.lab.address(SERVER)}:7404"))
    return Kubectl(tools.kubectl(), tmp_path / "home", config, "default")


def start_polite(cluster, **resources: str) -> None:
    for name, text in resources.items():
        cluster.howbectl("apply", "-f", "-", text=POLITE.replace("NAME", name).replace("RESOURCES", text))
    for name in resources:
        cluster.howbectl("rollout", "status", f"daemonset/{name}", WAIT_LIMIT)


def test_the_node_of_the_last_copy_is_drained_only_if_a_person_insists(db, kubectl):
    uid, drain = db.volume.pod().metadata.uid, f"drain {db.first} --ignore-daemonsets"

    def is_refused(pod: str, options: str = "") -> None:
        refusal = f"cannot evict pod '{pod}': node {db.first} has the last usable copy"
        with kubectl.background(f"{drain} {options}", terminal=(24, 1000)) as output:
            eventually(lambda: refusal in output())

    with db.apart(db.second):
        db.volume.await_alone(db.first)
        is_refused("postgres-0", "--dry-run=server")
        assert kubectl.names("pods -n h9s-system") == []
        is_refused("postgres-0")
        pod = db.volume.pod()
        assert (pod.metadata.uid, pod.metadata.HasField("deletion_timestamp")) == (uid, False)
        assert f"node/{db.first} drained" in kubectl(f"{drain} --disable-eviction")
        # No pod of the volume is left there.
        is_refused(f"copies-on-{db.first}")
        kubectl(f"uncordon {db.first}")
    eventually(lambda: not kubectl.names("pods -n h9s-system"))


def test_a_script_reboots_each_machine_in_turn_and_pods_end_in_order(cluster, db, kubectl):
    limited = "{limits: {memory: 64Mi}}"
    start_polite(cluster, plain="{}", older=limited)
    containers = cluster.shell("g1", "docker ps --quiet")
    assert cluster.shell("g1", AS_BEFORE + SLICES).split() == ["yes", "yes"]
    # An upgrade restarts h9s in the same way.
    cluster.shell("g1", "systemctl reload h9s")
    eventually(lambda: cluster.shell("g1", SLICES).split() == ["no", "no"])
    assert "drbd-graceful-down" in cluster.shell("g1", "systemctl show --property=After h9s-shutdown")
    assert cluster.shell("g1", "docker ps --quiet") == containers
    start_polite(cluster, newer=limited)

    for name, other in ((db.first, db.second), (db.second, db.first)):
        kubectl(f"drain {name} --ignore-daemonsets")
        record = db.volume.record()
        assert record.status.primary == other
        assert other in replication.current_nodes(record)
        cluster.lab.power_off(name)
        cluster.power_on(name)
        kubectl(f"uncordon {name}")
        for pod in ("plain", "older", "newer"):
            seen = cluster.shell(name, f"cat /srv/{pod}").split()
            assert seen == ["preStop", "SIGTERM", "sidecar"], f"{pod} with the driver {DRIVERS[name]}"
    eventually(lambda: is_ready(cluster, db.second))


def test_uninstall_removes_the_drop_ins(cluster):
    drop_ins = "find /run/systemd/system /etc/systemd/system -path '*h9s*'"
    assert "h9spods.slice.d" in cluster.shell("g1", drop_ins)
    assert cluster.shell("g1", f"h9s uninstall --yes --allow-last-copy >&2; {drop_ins} -name 'h9s-*'") == ""
