"""What people see of the copies of volumes, and what they may do to them."""

from __future__ import annotations

from typing import Any

import click
import pytest

from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import CopyReport, ReplicatedVolume
from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s._pb.volumes_pb2 import PersistentVolume, StorageClass
from h9s.api.volumes import replication
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import Offer
from h9s.controllers.state_metrics.volumes import add_replicated_volume
from h9s.errors import ForbiddenError
from h9s.machine.checks.cluster_objects import object_checks
from h9s.monitoring.exposition import Exposition
from h9s.notifier.observer import Observer
from tests.builders.metadata import START, named
from tests.builders.replicated_volumes import (
    EARLIER,
    connected_record,
    disconnected_record,
    resyncing_record,
    stale_record,
)
from tests.builders.volumes import bound_claim
from tests.scrapes import Scrape
from tests.unit.cli.fake_cluster import FakeCluster, with_client
from tests.unit.cli.stored_volumes import store


def restored(*reporters: str) -> ReplicatedVolume:
    record = records.from_backup(connected_record())
    for name in reporters:
        record.status.remembered[name].CopyFrom(records.memory_of(connected_record(), 2**31))
    return record


def stored(cluster: FakeCluster) -> Any:
    return cluster.stored(ReplicatedVolume, "pv-db")


def refuse(cluster: FakeCluster, error: Exception, *kinds: type[Any]) -> None:
    def intercept(_server: str, _method: str, request: Any) -> None:
        if hasattr(request, "key") and request.key.kind in [each.__name__ for each in kinds]:
            raise error

    cluster.intercept = intercept


def doctor(cluster: FakeCluster, *names: str) -> Any:
    nodes = [cluster.stored(Node, name) for name in names]
    (volumes,) = with_client(cluster, lambda client: object_checks(client, nodes, is_server=False))
    return volumes.findings


def test_ls_has_volumes_and_snapshots_and_its_formats_for_scripts_only_snapshots(cluster, howbectl):
    store(cluster, resyncing_record())
    cluster.put(named(ClaimSnapshot, "monday", "default", spec={"claim_name": "db"}))
    assert [" ".join(line.split()) for line in howbectl("volume ls").lines] == [
        "CLAIM CLASS SIZE STATUS AGE COPIES",
        "db replicated 1Gi Degraded 3m12s n1 (Current, primary), n2 (Stale, resync 40%, 90s left)",
        "notes local-path 1Gi Bound 3m12s n2 (the only copy)",
        "",
        "NAME CLAIM STATUS SIZE NODES AGE",
        "monday db Pending <none> <none> 3m12s",
    ]
    for output in ("name", "json"):
        assert howbectl(f"volume ls -o {output}") == howbectl(f"get claimsnapshots -o {output}")
    for line in (
        "volume ls -A -o wide",
        "volume describe db",
        "describe pvc db",
        "get replicatedvolumes -o wide",
    ):
        assert "the one on n2 is catching up" in howbectl(line).stdout
    assert "monday" in howbectl("volume describe pvc/db").stdout
    assert "monday" not in howbectl("volume describe notes").stdout


def test_the_report_of_a_node_that_is_not_ready_is_not_shown(cluster, howbectl):
    store(cluster, resyncing_record(), ready="")
    said = "".join(
        howbectl(line).stdout for line in ("volume ls", "volume describe db", "get replicatedvolumes")
    )
    assert "n2 (Stale, node not ready)" in said
    assert "n2 (the only copy, node not ready)" in said
    assert not any(word in said for word in ("40%", "SyncTarget", "UpToDate"))


def test_roles_in_a_namespace_show_what_the_claim_says(cluster, howbectl):
    store(cluster, stale_record())
    refuse(cluster, ForbiddenError("no"), Node, PersistentVolume, ReplicatedVolume)
    _, db, notes = howbectl("volume ls").lines
    assert db.endswith("one is current")
    assert notes.endswith("not replicated")
    assert "replicatedvolumes (you may not list them)" in howbectl("volume describe db").stdout


@pytest.mark.parametrize(
    ("record", "words"),
    [
        (stale_record(), "stale since Tue, 14 Nov 2023 22:08:20 +0000 (5m ago)"),
        (records.retired(stale_record(), "n2", EARLIER), "stale since"),
        (disconnected_record("n2", "rebooted"), "recorded as current, but cannot prove it"),
        (resyncing_record(), "DANGER: a resync"),
        (
            records.failed(disconnected_record(), "n2", "bad disk", EARLIER),
            "DANGER: the copy on n2 has failed (bad disk)",
        ),
        (restored("n2"), "from a backup"),
    ],
)
def test_promote_says_what_is_lost_asks_and_waits(cluster, howbectl, record, words):
    def mount() -> None:
        changed = records.proven(stored(cluster), "n2", "new")
        changed.status.copies[0].report.MergeFrom(CopyReport(attachment="new", mounted=True))
        cluster.put(changed)

    store(cluster, record, ready="n2")
    for answer in ("", "\n", "n\n"):
        declined = howbectl("volume promote db", stdin=answer)
        assert declined.exit_code
        assert words in declined.stderr
        assert "Make sure that n1 is off" in declined.stderr
        assert stored(cluster).status == record.status
    cluster.while_watched(mount)
    assert howbectl("volume promote db", stdin="y\n").lines[-1] == "persistentvolumeclaim/db promoted on n2"
    assert stored(cluster).spec.size_bytes == (2**31 if record.status.restored else 2**30)
    assert "Retired" in howbectl("volume describe db").stdout


@pytest.mark.parametrize("epochs", [0, 1])
@pytest.mark.parametrize("moment", ["question", "commit"])
def test_promote_counts_only_in_the_epoch_that_was_shown(cluster, howbectl, monkeypatch, epochs, moment):
    def change(*_: Any, **__: Any) -> bool:
        changed = stored(cluster)
        changed.status.epoch += epochs
        changed.status.copies[1].report.mounted = True
        cluster.put(changed)
        return True

    store(cluster, stale_record(), ready="n2")
    if moment == "question":
        monkeypatch.setattr(click, "confirm", change)
    else:
        cluster.before_commit.append(change)
    said = howbectl("volume promote db --timeout 10ms", stdin="y\n").stderr
    assert ("has changed meanwhile" if epochs else "timed out waiting for n2 to mount") in said
    assert stored(cluster).status.primary == ("n1" if epochs else "n2")


@pytest.mark.parametrize(
    ("record", "ready", "line", "words"),
    [
        (connected_record(), "n2", "promote db --yes", "works on n1"),
        (stale_record(), "n1 n2", "promote db --node n2 --yes", "works on n1"),
        (disconnected_record("n2"), "n2", "promote db --yes", "n2 is about to take over"),
        (
            records.taken_over(disconnected_record("n2"), EARLIER),
            "n1 n2",
            "promote db --node n1 --yes",
            "about to mount",
        ),
        (stale_record(), "", "promote db --yes", "start n1 or n2"),
        (stale_record(), "n2", "promote db --node n1 --yes", "'n1' is not ready"),
        (stale_record(), "n2", "promote db --node n3 --yes", "'n3' has no copy"),
        (restored(), "n2", "promote db --yes", "has reported no copy"),
        (restored("n2"), "n1 n2", "promote db --yes", "choose one with --node"),
        (restored("n1", "n2"), "n2", "promote db --yes", "starts automatically"),
        (connected_record(), "n1 n2", "promote notes --yes", "has no replicated volume"),
        (connected_record(), "n1 n2", "discard db --node n2 --yes", "no comparison has found"),
        (connected_record(4096), "n2", "discard db --node n2 --yes", "on n1, must be current"),
        (
            records.fenced(connected_record(4096), EARLIER),
            "n1 n2",
            "discard db --node n1 --yes",
            "on n2, must be current",
        ),
        (stale_record(), "n1 n2", "compare db", "needs two current copies"),
    ],
)
def test_a_refusal_names_its_cause_and_changes_nothing(cluster, howbectl, record, ready, line, words):
    store(cluster, record, ready)
    result = howbectl(f"volume {line}")
    assert words in result.stderr
    assert (result.exit_code, stored(cluster).status) == (1, record.status)


@pytest.mark.parametrize(
    ("result", "code", "words"),
    [
        (connected_record(), 0, "the same"),
        (connected_record(4096), 1, "differ in 4Ki"),
        (stale_record(), 1, "put off"),
    ],
)
def test_compare_waits_for_the_result(cluster, howbectl, result, code, words):
    store(cluster, connected_record())
    asked = []
    result.status.comparison.time.seconds = 0 if words == "put off" else START
    cluster.while_watched(
        lambda: asked.append(stored(cluster).status.comparison.requested), lambda: store(cluster, result)
    )
    said = howbectl("volume compare db")
    assert (asked, said.exit_code) == ([True], code)
    assert words in said.stdout + said.stderr


def test_discard_gives_up_one_copy(cluster, howbectl):
    store(cluster, connected_record(4096))
    assert "pods on n1 are killed" in howbectl("volume discard db --node n1", stdin="n\n").stderr
    assert howbectl("volume discard db --node n2", stdin="y\n").exit_code == 0
    assert "n1 (Current, primary), n2 (Failed)" in howbectl("volume ls").stdout


@pytest.mark.parametrize(
    ("record", "ready", "notified", "found", "metrics"),
    [
        (connected_record(), "n1 n2", "", "", [2, 0, 0]),
        (connected_record(4096), "n1 n2", "differ in 4Ki", "differ in 4Ki", [2, 0, 4096]),
        (resyncing_record(), "n1 n2", "Degraded: only", "only the copy on n1 is up to date", [1, 0.4, 0]),
        (resyncing_record(), "", "Unavailable", "no copy is known", [1, 0, 0]),
        (restored(), "n1 n2", "from a backup", "from a backup", [0, 0, 0]),
    ],
)
def test_notify_doctor_and_metrics_agree(cluster, record, ready, notified, found, metrics):
    store(cluster, record, ready)
    seen = with_client(
        cluster, lambda client: Observer(client, namespace="default", warn=pytest.fail).observe()
    )
    assert [notified in each.cause for each in seen.problems.values()] == [True] * bool(notified)
    assert "PersistentVolumeClaim" in seen.kinds
    *others, local = doctor(cluster, "n1", "n2")
    assert (local.cause, local.is_warning) == (
        "if n2 is lost, so is the only copy of default/notes",
        True,
    )
    expected = [found] * bool(found)
    expected += ["if n1 is lost, so is the only copy of default/db"] * (metrics[0] < 2)
    assert all(words in each.cause for words, each in zip(expected, others, strict=True))
    add_replicated_volume(out := Exposition(), record)
    for name, value in zip(("current_copies", "resync_done_ratio", "differing_bytes"), metrics, strict=True):
        assert Scrape(out.text().encode()).values(f"h9s_volume_{name}", persistentvolumeclaim="db") == [value]


@pytest.mark.parametrize(
    ("offer", "words", "counts"),
    [
        (Offer(free_bytes=2**33), "Room for Copies: 8Gi", [0, 0]),
        (Offer("install drbd-utils"), "Takes No Copies: install drbd-utils", [0, 1]),
        (Offer(fence_problem="noexec"), "Takes No Copies: noexec", [0, 1]),
        (Offer(unknown=("pv-old.1",)), "Unknown Copies: pv-old.1", [1, 1]),
        (Offer(set_aside=("/set-aside/pv-old.1",)), "Copies Set Aside: /set-aside/pv-old.1", [1, 1]),
    ],
)
def test_the_offer_of_a_node_in_describe_and_doctor(cluster, howbectl, offer, words, counts):
    node = named(Node, "n1")
    node.metadata.annotations[replication.NODE_OFFER] = offer.annotation()
    cluster.put(node)
    assert words in " ".join(howbectl("describe node n1").stdout.split())
    cluster.put(named(StorageClass, "replicated", provisioner=replication.PROVISIONER))
    unused = doctor(cluster, "n1")
    cluster.put(bound_claim("db", "replicated"))
    assert [len(unused), len(doctor(cluster, "n1"))] == counts


def test_a_volume_that_could_not_fail_over_is_not_shown_as_healthy(cluster, howbectl):
    store(cluster, connected_record(), offer=Offer(fence_problem="noexec"))
    assert "NoFailover" in howbectl("volume ls").stdout
    for line in ("volume describe db", "why pvc db", "why"):
        assert "could not fail over to n2: noexec" in howbectl(line).stdout


def test_a_copy_that_was_set_aside_is_named_with_the_command_that_removes_it(cluster, howbectl):
    store(cluster, connected_record(), offer=Offer(set_aside=("/set aside/pv-db.a", "/set aside/pv-db2.a")))
    for line in ("volume describe db", "why pvc db"):
        said = howbectl(line).stdout
        assert "`rm -r '/set aside/pv-db.a'`" in said
        assert "pv-db2" not in said
