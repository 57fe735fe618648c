"""`volume ls` and `why` tell of volumes that wait."""

from __future__ import annotations

import pytest

from h9s._pb.core_pb2 import Pod
from h9s._pb.replication_pb2 import CopyReport
from tests.builders.metadata import START, named
from tests.builders.replicated_volumes import connected_record, resyncing_record
from tests.builders.volumes import bound_claim
from tests.unit.cli.stored_volumes import store


def test_a_resync_that_waits(cluster, howbectl):
    record = resyncing_record()
    source, target = (each.report for each in record.status.copies)
    source.connection = "PausedSyncS"
    target.MergeFrom(CopyReport(connection="PausedSyncT", waiting=True, bytes_left=300 << 20))
    store(cluster, record)
    assert "n2 (Stale, resync is queued, 300Mi left)" in howbectl("volume ls").stdout
    assert "the one on n2 is waiting for its turn to catch up" in howbectl("why -n default").stdout


def test_a_comparison_that_waits_is_no_trouble(cluster, howbectl):
    record = connected_record()
    record.status.copies[0].report.waiting = True
    store(cluster, record)
    assert "n1 (Current, primary, comparison is queued)" in howbectl("volume ls").stdout
    assert "is queued" in howbectl("why replicatedvolume pv-db").stdout
    assert howbectl("why -n default").lines == ["Nothing is unhealthy."]


@pytest.mark.parametrize(
    ("age", "words"), [(5, "not everything is ready yet"), (200, "not created its volume")]
)
def test_a_volume_that_is_not_made_yet(cluster, howbectl, age, words):
    new = bound_claim("db", "replicated")
    creating = new.status.conditions.add(type="Replicated", status="False", reason="Creating")
    creating.last_transition_time.seconds = START - age
    cluster.put(new)
    said = howbectl("why -n default").stdout
    assert words in said
    assert "PersistentVolumeClaim default/db: Creating" in said


@pytest.mark.parametrize("line", ["why -n default", "why pods"])
def test_a_pod_that_starts_is_not_passed_over_but_not_unwell_for_scripts(cluster, howbectl, line):
    pod = named(Pod, "web", "default", spec={"node_name": "n1"}, status={"phase": "Pending"})
    pod.status.container_statuses.add(name="web").state.waiting.reason = "ContainerCreating"
    pod.metadata.creation_timestamp.seconds = START - 30
    cluster.put(pod)
    first, _, second = howbectl(line).lines
    assert (first, second) == (
        "Nothing has failed, but not everything is ready yet.",
        "Pod default/web: Starting",
    )
    assert "web" not in howbectl(f"{line} -o json").stdout
