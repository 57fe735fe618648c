from pathlib import Path

import pytest

from h9s._pb import core_pb2
from h9s.kubelet.status.termination_messages import sweep
from tests.unit.kubelet.world import NodeWithPod, assigned_pod


def message_file(world):
    (mount,) = [
        mount
        for mount in world.runtime.configs[world.run_of().id].mounts
        if mount.container_path == "/dev/termination-log"
    ]
    return Path(mount.host_path)


def test_the_termination_message_is_reported_and_kept(world):
    world.settle()
    message_file(world).write_text("the database is gone" + "!" * 5000)
    world.runtime.exit(world.run_of().id, 1)
    world.settle()
    message = world.container().last_state.terminated.message
    assert message.startswith("the database is gone!")
    assert len(message) == 4096
    assert not message_file(world).read_bytes()
    world.deliver()
    world.worker = world.new_worker()
    world.settle()
    assert world.container().last_state.terminated.message == message


@pytest.mark.parametrize(
    ("policy", "code", "message"),
    [("FallbackToLogsOnError", 1, "oh no"), ("FallbackToLogsOnError", 0, ""), ("File", 1, "")],
)
def test_the_end_of_its_output_may_be_its_message(policy, code, message):
    made = core_pb2.Container(name="main", image="app:1", termination_message_policy=policy)
    world = NodeWithPod(assigned_pod(made, policy="Never"))
    world.settle()
    world.runtime.write(world.run_of().id, b"oh no")
    world.runtime.exit(world.run_of().id, code)
    world.settle()
    assert world.container().state.terminated.message == message
    world.close()


def test_unread_message_files_are_removed(world):
    world.settle()
    file = message_file(world)
    assert file.exists()
    world.delete()
    assert world.settle().finished
    assert not file.exists()
    for uid in ("kept", "gone"):
        (file.parent / f"{uid}.main.0").touch()
    sweep(file.parent, {"kept"})
    assert [path.name for path in file.parent.iterdir()] == ["kept.main.0"]
