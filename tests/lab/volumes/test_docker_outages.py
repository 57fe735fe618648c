"""PostgreSQL on real DRBD while the Docker Engine of its machine is away."""

from __future__ import annotations

import pytest

from h9s.api.workloads import pods
from tests.lab.volumes.support import TIMEOUT, eventually, is_ready

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

UNITS = "docker.socket docker containerd"


def test_a_database_outlasts_docker_and_moves_only_when_it_fails(cluster, db):
    before = db.volume.pod()
    cluster.shell(db.first, f"systemctl stop {UNITS}; systemctl restart h9s")
    try:
        # For longer than a pod that has failed would stay.
        db.recorder.await_commits(140, timeout=TIMEOUT)
        assert is_ready(cluster, db.first)
        assert (db.volume.pod().metadata.uid, db.volume.pod().status) == (before.metadata.uid, before.status)
        assert "Docker Engine is not responding" in cluster.howbectl("describe", "node", db.first)
        assert "ContainerRuntimeReady is False" in cluster.shell(db.first, "h9s doctor 2>&1 || true")

        # Its processes live, but accept no connections.
        address = before.status.pod_ip
        cluster.shell(db.first, f"ip route add blackhole {address}/32")
        eventually(lambda: not pods.is_ready(db.volume.pod()))
        db.volume.await_pod_on(db.second)
        cluster.shell(db.first, f"ip route del blackhole {address}/32")
        assert "postgres" not in cluster.shell(db.first, "ps -e")
    finally:
        cluster.shell(db.first, f"systemctl start {UNITS}")
    assert db.volume.await_replicated() == (db.second, db.first)


def test_a_database_that_ends_with_docker_moves(cluster, db):
    without_live_restore = "cp /etc/docker/daemon.json /tmp; echo {} >/etc/docker/daemon.json"
    cluster.shell(db.first, f"{without_live_restore}; systemctl restart docker")
    try:
        eventually(lambda: db.volume.pod().status.container_statuses[0].restart_count)
        db.await_writes()
        cluster.shell(db.first, f"systemctl stop {UNITS}")
        db.volume.await_pod_on(db.second)
    finally:
        cluster.shell(db.first, f"cp /tmp/daemon.json /etc/docker; systemctl restart {UNITS}")
