"""After a blackout from which n1 does not return, people are told of one command that starts all volumes."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import click
import pytest

from h9s._pb.cluster_backups_pb2 import ClusterBackup
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.replication_pb2 import CopyReport, ReplicatedVolume
from h9s.api.cluster.components import BAD_NETWORK, HOWBELET_STOPPED
from h9s.api.volumes import blackouts
from h9s.api.volumes import replication_records as records
from h9s.backups import coordinator
from h9s.clock import now_timestamp
from h9s.controllers.replication.decide import decide
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.replication.summary import summary
from h9s.diagnosis.reading import Reader
from h9s.notifier.observer import _waiting_volumes
from tests.builders.metadata import named
from tests.builders.replicated_volumes import EARLIER, disconnected_record, resyncing_record, stale_record
from tests.unit.cli.fake_cluster import FakeCluster, with_client
from tests.unit.cli.stored_volumes import store

COMMAND = "volume promote --lost-node n1"


def former_primary() -> ReplicatedVolume:
    record = disconnected_record("", "rebooted")
    record.status.primary = "n2"
    return record


def works() -> ReplicatedVolume:
    record = records.taken_over(disconnected_record("n2"), EARLIER)
    record.status.copies[1].report.mounted = True
    return record


def store_all(cluster: FakeCluster, **volumes: ReplicatedVolume) -> None:
    """Each in a namespace of its name."""
    nodes = {name: named(Node, name) for name in ("n1", "n2")}
    for name, node in nodes.items():
        node.status.conditions.add(type="Ready", status="True" if name == "n2" else "Unknown")
        cluster.put(node)
    for name, record in volumes.items():
        record.metadata.name = record.spec.claim_namespace = name
        record.status.phase, record.status.message, _ = summary(ObservedVolume(record, nodes))
        cluster.put(record)


def states(cluster: FakeCluster, names: str) -> list[tuple[str, bool]]:
    found = (cluster.stored(ReplicatedVolume, name).status for name in names.split())
    return [(each.primary, each.forced) for each in found]


def mount(cluster: FakeCluster, name: str) -> None:
    changed = records.proven(cluster.stored(ReplicatedVolume, name), "n2", "new")
    changed.status.copies[0].report.MergeFrom(CopyReport(attachment="new", mounted=True))
    cluster.put(changed)


def test_it_shows_what_could_be_lost_asks_and_promotes_both_kinds_of_survivor(cluster, howbectl):
    store_all(
        cluster, a=disconnected_record("n2", "rebooted"), b=former_primary(), old=stale_record(), well=works()
    )
    declined = howbectl(COMMAND, stdin="n\n")
    assert declined.exit_code == 1
    for words in (
        "a/db, b/db:",
        "only if its disk failed",
        "old/db:",
        "stale since",
        "Make sure that n1 is off",
    ):
        assert words in declined.stderr
    assert "well" not in declined.stderr
    assert not any(forced for _, forced in states(cluster, "a b old well"))

    def mount_all():
        for name in ("a", "b", "old"):
            mount(cluster, name)

    cluster.while_watched(mount_all)
    done = howbectl(COMMAND, stdin="y\n")
    assert (done.exit_code, done.stdout.count("promoted on n2")) == (0, 3)
    assert states(cluster, "a b old well") == [("n2", True)] * 3 + [("n2", False)]


def test_copies_that_may_be_damaged_or_never_had_the_data_are_left_out(cluster, howbectl):
    new = stale_record()
    new.status.copies[1].state = "New"
    store_all(cluster, a=former_primary(), half=resyncing_record(), new=new)
    cluster.while_watched(lambda: mount(cluster, "a"))
    done = howbectl(f"{COMMAND} --yes")
    assert (done.exit_code, done.lines) == (1, ["persistentvolumeclaim a/db promoted on n2"])
    assert "half/db is left out: DANGER" in done.stderr
    assert "new/db is left out: no ready node has a copy" in done.stderr
    assert states(cluster, "half new") == [("n1", False)] * 2


def test_nothing_is_promoted_if_one_volume_changes_during_the_question(cluster, howbectl, monkeypatch):
    def change(*_: Any, **__: Any) -> bool:
        cluster.put(records.next_epoch(cluster.stored(ReplicatedVolume, "b")))
        return True

    store_all(cluster, a=former_primary(), b=former_primary())
    monkeypatch.setattr(click, "confirm", change)
    assert "has changed meanwhile" in howbectl(COMMAND).stderr
    assert states(cluster, "a b") == [("n2", False)] * 2


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("--lost-node n2", "'n2' is ready"),
        ("--lost-node n7", "no volume waits for node 'n7'"),
        ("", "name a claim"),
        ("db --lost-node n1", "name a claim"),
        ("--lost-node n1 --node n2", "without --node"),
    ],
)
def test_refusals(cluster, howbectl, line, words):
    store_all(cluster, a=former_primary())
    result = howbectl(f"volume promote --yes {line}")
    assert (bool(result.exit_code), words in result.stderr) == (True, True)
    assert states(cluster, "a") == [("n2", False)]


@pytest.mark.parametrize(
    ("record", "waits"),
    [
        (disconnected_record("n2", "rebooted"), True),
        (former_primary(), True),
        (disconnected_record("n2"), False),
        (works(), False),
    ],
    ids=["second copy", "primary", "about to take over", "taken over"],
)
def test_why_and_the_notification_name_the_command(cluster, howbectl, record, waits):
    store(cluster, record, ready="n2")
    for line in ("why node n1", "why pvc db", "why"):
        assert (f"`howbectl {COMMAND}`" in howbectl(line).stdout) == waits
    assert notified(cluster) == [("Node n1/volumes", True)] * waits


def notified(cluster: FakeCluster) -> list[tuple[str, bool]]:
    """Return the subjects of the alerts about waiting volumes, and whether each names the command."""
    nodes = [cluster.stored(Node, name) for name in ("n1", "n2")]
    alerts = with_client(cluster, lambda client: _waiting_volumes(nodes, Reader(client), client.clock.wall()))
    return [(str(subject), COMMAND in problem.next_step) for subject, problem in alerts.items()]


@pytest.mark.parametrize(("ago", "is_advised"), [(4, False), (599, False), (600, True)])
def test_a_node_has_ten_minutes_before_anybody_advises_to_give_up_its_copy(
    cluster, howbectl, ago, is_advised
):
    store(cluster, stale_record(), ready="n2", ago=ago)
    assert "1 replicated volume cannot start" in howbectl("why node n1").stdout
    for line in ("why node n1", "why pvc db", "why", "volume describe db"):
        assert ("volume promote" in howbectl(line).stdout) == is_advised
    # A subject is reported only once, so an earlier alert would keep the command from ever being sent.
    assert notified(cluster) == [("Node n1/volumes", True)] * is_advised


@pytest.mark.parametrize(
    ("record", "reason"),
    [
        (stale_record(), HOWBELET_STOPPED),
        (former_primary(), HOWBELET_STOPPED),
        (former_primary(), BAD_NETWORK),
    ],
    ids=["stale", "current", "bad network"],
)
def test_the_copy_on_a_machine_that_runs_is_never_given_up(cluster, howbectl, record, reason):
    store(cluster, record, ready="n2", ago=3600, reason=reason)
    for line in ("why node n1", "why pvc db", "why", "volume describe db"):
        said = howbectl(line).stdout
        assert ("volume promote" in said, "h9s doctor" in said) == (False, True)
    assert not notified(cluster)


@pytest.mark.parametrize(
    "record", [former_primary(), disconnected_record("n2", "rebooted")], ids=["n2", "n1"]
)
def test_a_current_survivor_is_advised_at_once_with_its_risk(cluster, howbectl, record):
    store(cluster, record, ready="n2", ago=4)
    for line in ("why node n1", "why pvc db", "why", "volume describe db"):
        said = howbectl(line).stdout
        assert COMMAND in said
        assert "only if its own disk refused that write" in said


def test_nobody_is_asked_to_promote_what_its_class_promotes(cluster, howbectl):
    record = former_primary()
    record.spec.promote_after_seconds = 30
    store(cluster, record, ready="n2", ago=4)
    assert "the automatic promotion of n2, 30s after its return" in howbectl("why pvc db").stdout
    assert "promoted automatically" in howbectl("why node n1").stdout
    assert "volume promote" not in howbectl("why").stdout
    # A howbelet of 0.4.0 ignores its grant.
    store(cluster, blackouts.granted(record, "n2"), ready="n2", ago=40)
    for line in ("why node n1", "why pvc db"):
        assert COMMAND in howbectl(line).stdout


def test_the_controller_looks_again_when_that_advice_is_due(cluster, clock):
    store(cluster, record := stale_record(), ready="n2", ago=4)
    nodes = {name: cluster.stored(Node, name) for name in ("n1", "n2")}
    assert decide(ObservedVolume(record, nodes, now=now_timestamp(clock))).requeue_after == 596


@pytest.mark.parametrize(("ago", "is_advised"), [(4, False), (600, True)])
def test_a_node_has_ten_minutes_before_a_backup_is_to_replace_its_volume(
    cluster, monkeypatch, ago, is_advised
):
    store(cluster, works(), ready="n1", ago=ago)
    volumes = [{"name": "v", "persistent_volume_claim": {"claim_name": "notes"}}]
    cluster.put(named(Pod, "editor", "default", spec={"volumes": volumes}))
    parts = [{"namespace": "default", "name": "notes", "snapshot": "1"}]
    backup, recorder = named(ClusterBackup, "monday", status={"phase": "Complete", "parts": parts}), Mock()
    monkeypatch.setattr(coordinator, "_ADVICE_SECONDS", 0)

    async def advise(client):
        made = coordinator.Coordinator(client, recorder, server="n1", apiserver_config=Path())
        made._backups.apply(("", "monday"), backup)
        await made._advise()

    with_client(cluster, advise)
    said = [call.args[-1] for call in recorder.record.call_args_list]
    assert [each.index("Start it again") < each.index("--replace") for each in said] == [True] * is_advised


def test_the_command_for_all_volumes_is_not_advised_early_if_it_would_promote_a_stale_copy(cluster):
    store(cluster, record := former_primary(), ready="n2", ago=4)
    nodes = {name: cluster.stored(Node, name) for name in ("n1", "n2")}
    message = summary(ObservedVolume(record, nodes, others=(stale_record(),))).message
    assert "run `howbectl volume promote -n default db`" in message


@pytest.mark.parametrize(("record", "fate"), [(former_primary(), "set aside"), (stale_record(), "deleted")])
def test_the_other_copy_is_set_aside_if_both_were_current(cluster, howbectl, record, fate):
    store_all(cluster, a=record)
    cluster.while_watched(lambda: mount(cluster, "a"))
    assert f"The copy on n1 (Current) will be {fate}" in howbectl(f"{COMMAND} --yes").stderr
    (retired,) = cluster.stored(ReplicatedVolume, "a").status.retired
    assert (retired.failure == records.ROLLED_BACK) == retired.outlived == (fate == "set aside")


def test_a_stale_copy_that_may_have_caught_up_is_set_aside_too():
    record = records.with_link(resyncing_record(), "Open")
    (retired,) = records.promoted_by_hand(record, "n1", EARLIER).status.retired
    assert (retired.node_name, retired.failure, retired.outlived) == ("n2", records.ROLLED_BACK, True)
