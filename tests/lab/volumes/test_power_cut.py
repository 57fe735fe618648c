"""A database outlives its machine, on real DRBD."""

from __future__ import annotations

import time

import pytest

from cluster.lab.bare.postgres import postgres_manifest, recording_commits
from tests.lab.volumes.support import TIMEOUT, Volume, eventually

pytestmark = pytest.mark.timeout(1500)

#: From the power cut until the other machine has the volume and the pod, which is h9s' own part. Starting a
#: container then takes a guest as long again, and a real machine half a second.
TAKEOVER_SECONDS = 20.0


def test_postgres_moves_with_all_its_commits_and_its_machine_catches_up(cluster):
    cluster.howbectl("apply", "-f", "-", text=postgres_manifest("replicated"))
    volume = Volume(cluster, "postgres-0")
    with recording_commits(cluster) as recorder:
        recorder.await_commits(50)
        first, second = volume.await_replicated()

        cut = time.monotonic()
        cluster.cut_power(first)
        volume.await_alone(second)
        eventually(lambda: volume.pod().spec.node_name == second)
        takeover = time.monotonic() - cut
        volume.await_pod_on(second)
        print(f"taken over after {takeover:.1f} s, started after {time.monotonic() - cut:.1f} s")
        volume.await_message(f"only the copy on {second} is current")

        cluster.power_on(first)
        recorder.await_commits(20, timeout=TIMEOUT)
        assert recorder.missing_rows() == []
        assert volume.await_replicated() == (second, first)
        recorder.await_commits(20, timeout=TIMEOUT)
    assert takeover < TAKEOVER_SECONDS
