"""What commands say and leave behind after Ctrl-C."""

from __future__ import annotations

import asyncio
import re
import signal
from collections.abc import Iterator

import click
import pytest
from click.testing import _NamedTextIOWrapper

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.cluster_backups_pb2 import BackupTarget, BackupTargetSpec, ClusterBackup, ClusterBackupSpec
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s._pb.sync_pb2 import Sync, SyncSpec
from h9s.api.scheduling import rebalancing
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.stacks.stopped_services import is_stopped
from h9s.cli.commands import backup as backup_commands
from h9s.cli.commands.backup import restore as restore_command
from tests.builders.nodes import reported_node
from tests.builders.pods import reported_pod
from tests.builders.replicated_volumes import connected_record, stale_record
from tests.builders.volumes import bound_claim
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster, Until
from tests.unit.cli.stored_volumes import ends, store, stored

INTERRUPTED = 130


def interrupt() -> None:
    """Press Ctrl-C. Unlike a KeyboardInterrupt, the signal cancels only the command's own task, so that its
    cleanup runs as it does in a terminal."""
    signal.raise_signal(signal.SIGINT)


@pytest.fixture(autouse=True)
def _usual_ctrl_c() -> Iterator[None]:
    """A shell makes its background jobs ignore the signal."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.fixture(autouse=True)
def _target_with_a_backup(cluster: FakeCluster, tmp_path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The target `away` has the password `old`, and the complete backup `sunday`."""

    async def is_supported(_client: object) -> None:
        pass

    monkeypatch.setattr(restore_command, "require_supported_server", is_supported)
    target = BackupTarget(metadata=ObjectMeta(name="away"), spec=BackupTargetSpec(url="/mnt/away"))
    target.status.phase, target.status.server = "Ready", "r1"
    secret = Secret(metadata=ObjectMeta(name="backup-target-away", namespace="h9s-system"))
    secret.data["password"] = b"old"
    backup = ClusterBackup(metadata=ObjectMeta(name="sunday"), spec=ClusterBackupSpec(target_name="away"))
    backup.status.phase, backup.status.snapshot = "Complete", "4d15f29e"
    for each in (target, secret, backup):
        cluster.put(each)
    (tmp_path / "pw").write_text("new\n")


def passwords(cluster: FakeCluster) -> dict[str, bytes]:
    return {each.metadata.name: each.data["password"] for each in stored(cluster, "Secret")}


def advice(message: str, purpose: str) -> str:
    """Return the arguments of the command that a message advises for this purpose."""
    found = re.search(f"{purpose} it with `howbectl ([^`]+)`", message)
    assert found, message
    return found[1]


def test_a_backup_goes_on_and_the_same_command_waits_for_it_again(cluster: FakeCluster, howbectl: Howbectl):
    cluster.while_watched(interrupt)
    first = howbectl("backup create monday --target away")
    assert first.exit_code == INTERRUPTED
    assert "interrupted; the backup goes on" in first.stderr
    assert advice(first.stderr, "cancel") == "backup rm monday"

    def complete() -> None:
        backup = cluster.stored(ClusterBackup, "monday")
        backup.status.phase, backup.status.snapshot = "Complete", "5e26a30f"
        cluster.put(backup)

    cluster.while_watched(complete)
    second = howbectl(advice(first.stderr, "wait for"))
    assert (second.exit_code, second.lines[0]) == (0, "backup monday on away: Complete")
    assert "already under way" in second.stderr


def test_a_finished_backup_keeps_its_name(howbectl: Howbectl):
    result = howbectl("backup create sunday")
    assert result.exit_code == 1
    assert "backup sunday already exists: see `howbectl backup describe sunday`" in result.stderr


def test_a_trial_restore_goes_on(cluster: FakeCluster, howbectl: Howbectl):
    cluster.while_watched(interrupt)
    assert "the trial restore goes on" in howbectl("backup verify sunday").stderr
    assert cluster.stored(ClusterBackup, "sunday").spec.trial == 1


def test_the_removal_of_a_backup_goes_on(cluster: FakeCluster, howbectl: Howbectl, monkeypatch):
    async def interrupted_wait(*_: object) -> None:
        interrupt()
        await asyncio.Event().wait()

    monkeypatch.setattr(backup_commands, "_until_removed", interrupted_wait)
    assert "the removal goes on" in howbectl("backup rm sunday --force").stderr
    assert cluster.stored(ClusterBackup, "sunday").spec.remove


def test_a_restore_that_is_being_planned_is_deleted(cluster: FakeCluster, howbectl: Howbectl):
    cluster.while_watched(interrupt)
    assert "nothing was changed" in howbectl("backup restore sunday -n shop").stderr
    assert not stored(cluster, "BackupRestore")


def test_a_restore_is_deleted_at_its_question(cluster: FakeCluster, howbectl: Howbectl, monkeypatch):
    def interrupted_question(_question: str) -> bool:
        assert stored(cluster, "BackupRestore")
        raise click.Abort

    monkeypatch.setattr(_NamedTextIOWrapper, "isatty", lambda _: True)
    monkeypatch.setattr(click, "confirm", interrupted_question)
    ends(cluster, "BackupRestore", phase="Planned")
    result = howbectl("backup restore sunday -n shop --replace")
    assert result.exit_code == INTERRUPTED
    assert "nothing was changed" in result.stderr
    assert not stored(cluster, "BackupRestore")


def test_a_confirmed_restore_goes_on_until_it_is_deleted(cluster: FakeCluster, howbectl: Howbectl):
    ends(cluster, "BackupRestore", phase="Planned")
    cluster.while_watched(Until(lambda: stored(cluster, "BackupRestore")[0].spec.confirmed), interrupt)
    said = howbectl("backup restore sunday -n shop").stderr
    assert "interrupted; the restore goes on" in said
    assert howbectl(advice(said, "cancel")).exit_code == 0
    assert not stored(cluster, "BackupRestore")


def test_a_target_that_is_being_tested_is_not_added(cluster: FakeCluster, howbectl: Howbectl):
    cluster.while_watched(interrupt)
    assert "the target is not added" in howbectl("backup target add nas /mnt/nas --password-file pw").stderr
    assert [each.metadata.name for each in stored(cluster, "BackupTarget")] == ["away"]
    assert passwords(cluster) == {"backup-target-away": b"old"}


def test_a_target_keeps_its_keys_and_gets_the_new_settings(cluster: FakeCluster, howbectl: Howbectl):
    cluster.while_watched(interrupt)
    assert "the old keys stay" in howbectl("backup target set away --password-file pw --keep-daily 9").stderr
    assert passwords(cluster) == {"backup-target-away": b"old"}
    assert cluster.stored(BackupTarget, "away").spec.keep_daily == 9


@pytest.mark.parametrize(
    ("line", "kind"),
    [
        ("snapshot data monday", "ClaimSnapshot"),
        ("snapshot --all monday", "SnapshotGroup"),
        ("restore sunday data", "ClaimRestore"),
        ("restore --all sunday", "GroupRestore"),
        ("copy data other", "ClaimRestore"),
    ],
)
def test_work_on_volumes_goes_on_until_it_is_deleted(cluster: FakeCluster, howbectl: Howbectl, line, kind):
    cluster.put(bound_claim("data", "local-path"))
    cluster.put(SnapshotGroup(metadata=ObjectMeta(name="sunday", namespace="default")))
    before = len(stored(cluster, kind))
    cluster.while_watched(interrupt)
    result = howbectl(f"volume {line}")
    assert result.exit_code == INTERRUPTED
    assert len(stored(cluster, kind)) == before + 1
    assert howbectl(advice(result.stderr, "follow").removesuffix(" --watch")).exit_code == 0
    assert howbectl(advice(result.stderr, "cancel")).exit_code == 0
    assert len(stored(cluster, kind)) == before


def test_a_cancelled_move_is_not_said_to_go_on(cluster: FakeCluster, howbectl: Howbectl):
    cluster.while_watched(interrupt)
    said = howbectl("volume move data --node n2").stderr
    assert "the move is cancelled" in said
    assert "goes on" not in said


@pytest.mark.parametrize(
    ("record", "ready", "line", "work"),
    [
        (connected_record(), "n1 n2", "compare db", "comparison"),
        (stale_record(), "n2", "promote db --yes", "promotion"),
    ],
)
def test_work_on_a_replicated_volume_goes_on(cluster, howbectl, record, ready, line, work):
    store(cluster, record, ready)
    cluster.while_watched(interrupt)
    said = howbectl(f"volume {line}").stderr
    assert (
        f"the {work} goes on, and cannot be cancelled: see `howbectl volume describe db -n default`" in said
    )


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("delete pod a", "the deletion goes on"),
        ("drain n1 --force", "n1 stays cordoned"),
        ("drain n0 n1 n2 --force", "`howbectl uncordon n0 n1` to undo it"),
    ],
)
def test_waiting_for_a_pod_to_go(cluster: FakeCluster, howbectl: Howbectl, monkeypatch, line, said):
    async def interrupted_wait(*_: object, **__: object) -> None:
        interrupt()
        await asyncio.Event().wait()

    monkeypatch.setattr(f"h9s.cli.commands.{line.split()[0]}.wait_until_deleted", interrupted_wait)
    for name in ("n0", "n1", "n2"):
        cluster.put(reported_node(name))
    pod = reported_pod("a")
    pod.spec.node_name = "n1"
    cluster.put(pod)
    result = howbectl(line)
    assert (result.exit_code, said in result.stderr) == (INTERRUPTED, True)
    assert cluster.stored(Node, "n1").spec.unschedulable == line.startswith("drain")


def test_the_move_of_a_pod_goes_on(cluster: FakeCluster, howbectl: Howbectl):
    pod = reported_pod("a")
    pod.metadata.uid = "uid-a"
    cluster.put(rebalancing.marked_to_move(pod))
    cluster.while_watched(interrupt)
    result = howbectl("rebalance")
    assert result.exit_code == INTERRUPTED
    assert "the move of pod/a in default goes on, but this command starts no other" in result.stderr
    assert rebalancing.is_moving(cluster.stored(Pod, "a"))


def test_the_run_of_a_sync_goes_on(cluster: FakeCluster, howbectl: Howbectl):
    spec = SyncSpec(url="https://git.example.org/home.git", service_account="default:deployer")
    cluster.put(Sync(metadata=ObjectMeta(name="home", generation=1), spec=spec))
    cluster.while_watched(interrupt)
    result = howbectl("sync now home")
    assert result.exit_code == INTERRUPTED
    assert "the run goes on: see `howbectl sync ls home`" in result.stderr
    assert cluster.stored(Sync, "home").spec.HasField("request")


@pytest.mark.parametrize("verb", ["stop", "rm"])
def test_a_stack_that_is_ending_goes_on_ending(cluster: FakeCluster, howbectl: Howbectl, verb):
    howbectl("stack deploy -d -c - shop", stdin="services: {web: {image: nginx}}")
    pod = reported_pod("web-1")
    pod.metadata.namespace = "shop"
    pod.metadata.owner_references.add(kind="ReplicaSet", name="web", uid="web")
    pod.metadata.labels.update({STACK_LABEL: "shop", SERVICE_LABEL: "web"})
    cluster.put(pod)
    cluster.while_watched(interrupt)
    result = howbectl(f"stack {verb} shop --yes")
    assert result.exit_code == INTERRUPTED
    assert "what has begun goes on, and the rest is not done" in result.stderr
    web = cluster.stored(Deployment, "web", "shop")
    assert is_stopped(web) if verb == "stop" else web is None
