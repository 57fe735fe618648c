"""What `howbectl undo` writes for a pod that was debugged."""

from h9s._pb import core_pb2
from h9s.api.patch.undo import new_from_old, restore_fields
from tests.unit.api.sample_objects import complete


def pod(*, debugged):
    result = complete(
        "kind: Pod\nmetadata: {name: a, namespace: b}\nspec: {containers: [{name: c, image: i}]}"
    )
    assert isinstance(result, core_pb2.Pod)
    if debugged:
        result.spec.ephemeral_containers.add(name="debugger", image="i")
    return result


def test_a_deleted_pod_returns_without_its_ephemeral_containers():
    assert new_from_old(pod(debugged=True), existing_owners=()).spec == pod(debugged=False).spec


def test_a_pod_that_exists_keeps_them():
    current = pod(debugged=True)
    current.metadata.labels["later"] = "yes"
    restore_fields(current, pod(debugged=False))
    assert current == pod(debugged=True)


def test_the_record_of_a_replicated_volume_is_never_undone(howbectl):
    result = howbectl("undo replicatedvolume pv --to-revision 1")
    assert (result.exit_code, "is never undone" in result.stderr) == (1, True)
