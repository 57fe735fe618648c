"""What `howbectl undo` writes for a pod that was debugged, or that named its node."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from h9s._pb import core_pb2
from h9s.api.defaults import set_defaults
from h9s.api.kinds import kind_of
from h9s.api.patch.undo import new_from_old, restore_fields
from h9s.client.objects import undo
from h9s.errors import ForbiddenError
from tests.builders.nodes import node
from tests.builders.pods import pod


def stored_pod(*, debugged):
    result = pod("a", "b")
    set_defaults(result)
    if debugged:
        result.spec.ephemeral_containers.add(name="debugger", image="i")
    return result


def test_a_deleted_pod_returns_without_its_ephemeral_containers():
    assert new_from_old(stored_pod(debugged=True), existing_owners=()).spec == stored_pod(debugged=False).spec


def test_a_pod_that_exists_keeps_them():
    current = stored_pod(debugged=True)
    current.metadata.labels["later"] = "yes"
    restore_fields(current, stored_pod(debugged=False))
    assert current == stored_pod(debugged=True)


def test_the_record_of_a_replicated_volume_is_never_undone(howbectl):
    result = howbectl("undo replicatedvolume pv --to-revision 1")
    assert (result.exit_code, "is never undone" in result.stderr) == (1, True)


@pytest.mark.parametrize(
    ("answer", "kept", "remark"),
    [
        (node(ready="True"), "n1", ""),
        (node(ready="Unknown"), "n1", "its node 'n1' is not ready; it starts when that node is back"),
        (None, "", "its node 'n1' no longer exists; it now has no nodeName"),
        (
            ForbiddenError("no"),
            "n1",
            "it runs only if its node 'n1' still exists, and you may not read nodes",
        ),
    ],
)
def test_a_deleted_pod_returns_to_the_node_that_it_named_if_that_exists(monkeypatch, answer, kept, remark):
    old = stored_pod(debugged=False)
    old.spec.node_name, old.created_with_node = "n1", True
    monkeypatch.setattr(undo, "get_object", AsyncMock(return_value=old))
    monkeypatch.setattr(undo, "find_object", AsyncMock(side_effect=[None, answer]))
    commit = AsyncMock()
    (done,) = asyncio.run(undo.undo(AsyncMock(), [undo.ObjectToUndo(kind_of(old), "b", "a")], 1, commit))
    ((write,),) = commit.call_args.args
    assert core_pb2.Pod.FromString(write.object.value).spec.node_name == kept
    assert "".join(done.remarks) == remark
