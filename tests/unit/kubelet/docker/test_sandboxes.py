"""Sandboxes of the Docker driver, and those that earlier versions have left, on an engine in memory."""

from dataclasses import replace

import pytest

from h9s.kubelet.docker import labels, old_formats
from h9s.kubelet.runtime.configs import SandboxConfig
from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError, SandboxError
from h9s.kubelet.runtime.observed import State
from tests.unit.kubelet.docker_world import OWNER, POD, Node


@pytest.fixture
def node():
    return Node()


def sandbox(attempt=0, hostname="web"):
    return SandboxConfig(POD, attempt, hostname)


async def test_a_host_name_that_the_kernel_does_not_take_is_refused(node):
    await node.runtime.prepare()
    with pytest.raises(SandboxError, match="70 characters"):
        await node.runtime.create_sandbox(sandbox(hostname="a" * 70))
    assert node.engine.there == {}


async def test_without_one_sandbox_a_pod_still_has_its_other(node):
    await node.runtime.prepare()
    first = await node.runtime.create_sandbox(sandbox(0))
    second = await node.runtime.create_sandbox(sandbox(1))
    await node.runtime.remove_sandbox(first)
    assert [box.id for box in (await node.runtime.observe(POD.uid)).sandboxes] == [second]


async def test_the_image_of_the_sandboxes_is_made_again_when_it_was_cleared_away(node):
    await node.runtime.prepare()
    assert "import_image" not in node.engine.operations
    node.engine.failures["create_sandbox"] = GoneError("No such image: h9s/pause:1")
    box = await node.runtime.create_sandbox(sandbox())
    assert node.engine.operations[-5:] == [
        *("create_sandbox", "import_image", "create_sandbox", "start_sandbox", "inspect")
    ]
    assert list(node.engine.there) == [box]


@pytest.mark.parametrize(
    "refusal", ["Container 1 is not running", "can only kill running containers. 1 is in state exited"]
)
async def test_killing_an_ended_container_is_no_error(node, refusal):
    await node.runtime.prepare()
    box = await node.runtime.create_sandbox(sandbox())
    container = await node.run(box)
    node.engine.failures["kill"] = RuntimeFailureError(refusal)
    await node.runtime.kill_container(container)


def left_by_an_earlier_version(node, name):
    """A sandbox that was made before its pod; `name` is what it is called by now."""
    body = {
        "Hostname": "H9S-0a1b",
        "Labels": {labels.CLUSTER: OWNER.cluster, labels.NODE: OWNER.node, labels.ROLE: "spare-sandbox"},
    }
    box = str(node.engine.create(body, name)["Id"])
    node.engine.start(box)
    return box


async def test_sandboxes_of_an_earlier_version_that_no_pod_has_are_removed(node):
    left_by_an_earlier_version(node, "h9s_SPARE_H9S-0a1b")
    await node.runtime.prepare()
    assert node.engine.there == {}


async def test_a_pod_keeps_its_sandbox_of_an_earlier_version_for_what_runs_in_it(node):
    box = left_by_an_earlier_version(node, f"h9s_POD_web_default_{POD.uid}_2")
    running = await node.run(box)
    node.runtime = node.new_runtime()
    await node.runtime.prepare()
    for seen in (await node.runtime.observe(POD.uid), (await node.runtime.observe_all())[POD.uid]):
        assert seen.identity == POD
        (found,) = seen.sandboxes
        assert (found.id, found.attempt, found.ready, found.is_outdated) == (box, 2, True, True)
        assert [(one.id, one.state) for one in seen.containers] == [(running, State.RUNNING)]
    await node.runtime.remove_sandbox(box)
    assert (await node.runtime.observe(POD.uid)).sandboxes == ()


@pytest.mark.parametrize(("program", "states"), [(".h9s-gate", []), ("nginx", [State.RUNNING])])
async def test_only_a_container_that_still_waits_for_its_host_name_is_removed(
    node, tmp_path, monkeypatch, program, states
):
    (tmp_path / "7").mkdir()
    (tmp_path / "7" / "comm").write_text(f"{program}\n")
    monkeypatch.setattr(old_formats, "PROC", tmp_path)
    box = left_by_an_earlier_version(node, f"h9s_POD_web_default_{POD.uid}_0")
    container = await node.run(box)
    one = node.engine.there[container]
    node.engine.there[container] = replace(
        one, config={**one.config, "Labels": {**one.config["Labels"], "h9s.hostname": "web"}}
    )
    node.runtime = node.new_runtime()
    await node.runtime.prepare()
    node.runtime._cache.invalidate_all()
    assert [one.state for one in (await node.runtime.observe(POD.uid)).containers] == states
