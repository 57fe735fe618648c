"""What a howbelet keeps of its pods for a start without the control plane."""

from __future__ import annotations

from collections.abc import Callable

from h9s.kubelet.pods.desired_pods import PodCheckpoint
from tests.unit.kubelet.world import assigned_pod


def test_a_pod_is_saved_with_its_status(tmp_path):
    pod = assigned_pod()
    pod.status.phase = "Running"
    pod.status.start_time.seconds = 5
    pod.status.container_statuses.add(name="main").state.terminated.exit_code = 3
    PodCheckpoint(tmp_path / "pods").save(pod)
    (kept,) = PodCheckpoint(tmp_path / "pods").load()
    assert (kept.spec, kept.metadata.uid) == (pod.spec, pod.metadata.uid)
    assert kept.status == pod.status


def test_a_pod_that_has_not_started_is_not_kept_as_one_that_has(tmp_path):
    checkpoint = PodCheckpoint(tmp_path)
    checkpoint.save(assigned_pod())
    (kept,) = checkpoint.load()
    assert not kept.status.HasField("start_time")


def test_a_damaged_file_loses_only_its_own_pod(tmp_path):
    checkpoint = PodCheckpoint(tmp_path)
    for uid in ("a", "b", "c"):
        checkpoint.save(assigned_pod(uid=uid))
    (tmp_path / "a.pod").write_bytes(b"\xff\xff")
    checkpoint.remove("b")
    checkpoint.remove("b")
    assert [pod.metadata.uid for pod in checkpoint.load()] == ["c"]


def test_of_several_versions_the_last_is_kept_also_where_it_is_shorter(tmp_path):
    checkpoint, pod = PodCheckpoint(tmp_path), assigned_pod()
    for message in ("", "it cannot be started", "it runs"):
        pod.status.message = message
        checkpoint.save(pod)
        (kept,) = PodCheckpoint(tmp_path).load()
        assert kept.status.message == message


def test_a_file_that_a_power_loss_has_emptied_is_no_pod(tmp_path):
    (tmp_path / "a.pod").touch()
    assert PodCheckpoint(tmp_path).load() == []


def test_the_last_version_stays_whole_while_the_next_one_is_written(tmp_path):
    """Else a power loss leaves half of each."""
    checkpoint, pod = PodCheckpoint(tmp_path), assigned_pod()
    checkpoint.save(pod)
    (path,) = tmp_path.iterdir()
    content = path.read_bytes()
    with path.open("rb") as last:
        pod.status.message = "longer"
        checkpoint.save(pod)
        assert last.read() == content
    assert [each.name for each in tmp_path.iterdir()] == [path.name]


def test_saving_does_not_block(tmp_path):
    writes: list[Callable[[], None]] = []
    checkpoint = PodCheckpoint(tmp_path, run=writes.append)
    checkpoint.save(assigned_pod(uid="a"))
    checkpoint.save(assigned_pod(uid="b"))
    checkpoint.remove("a")
    assert checkpoint.load() == []
    for write in writes:
        write()
    assert [pod.metadata.uid for pod in checkpoint.load()] == ["b"]
