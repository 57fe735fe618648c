"""Which operations are too much for one turn of the event loop."""

import pytest

from h9s._pb import api_pb2, config_pb2, core_pb2
from h9s.apiserver.commit import draft
from h9s.apiserver.commit.transactions import needs_pauses
from h9s.apiserver.commit.weights import HEAVY, weight_of
from h9s.client.operations import create, delete, update
from h9s.errors import InvalidError, TooLargeError
from tests.builders.metadata import meta
from tests.builders.pods import pod
from tests.unit.apiserver.support import OPERATOR, Cluster, CommitPath, Turns, virtual

KEYS = [f"k{number}" for number in range(HEAVY + 1)]


def test_many_parts_are_heavy_however_short_and_one_long_text_is_not():
    view = CommitPath().machine.view()
    empty_containers = core_pb2.Pod(spec=core_pb2.PodSpec(containers=[core_pb2.Container()] * len(KEYS)))
    for heavy in (
        empty_containers,
        pod(finalizers=KEYS),
        pod(finalizers=[key.ljust(40, "a") for key in KEYS]),
    ):
        assert weight_of(create(heavy), view) > HEAVY
    text = config_pb2.ConfigMap(metadata=meta("a", "default"), data={"a": "a" * 50_000})
    assert weight_of(create(text), view) < HEAVY


def test_a_small_operation_on_a_heavy_object_is_heavy():
    world = CommitPath()
    stored = world.commit_one(create(pod(finalizers=KEYS)))
    for operation in (update(pod()), delete(stored)):
        assert weight_of(operation, world.machine.view()) > HEAVY
    assert weight_of(update(pod("other")), world.machine.view()) < HEAVY


def test_an_operation_without_sense_is_light():
    assert weight_of(api_pb2.Operation(), CommitPath().machine.view()) == 0


def test_a_controllers_batch_of_small_pods_needs_no_pause():
    batch, view = [create(pod("", generate_name="web-"))] * 100, CommitPath().machine.view()
    assert not needs_pauses(batch, [weight_of(each, view) for each in batch], has_calls=False)


@virtual
async def test_light_operations_that_add_up_are_built_in_several_turns():
    cluster = await Cluster.with_default_namespace()

    async def turns_for(prefix, finalizers):
        with Turns() as turns:
            await cluster.commit(*(create(pod(f"{prefix}{n}", finalizers=finalizers)) for n in range(24)))
        return turns.number

    assert await turns_for("a", KEYS[:2000]) >= await turns_for("b", []) + 5


def test_an_error_names_the_first_of_thousands_of_problems():
    with pytest.raises(InvalidError, match=f"; and {len(KEYS) - 200} more$") as caught:
        CommitPath().commit(create(pod(finalizers=[f"-{key}" for key in KEYS])))
    assert len(caught.value.field_errors) == 200


def test_too_many_parts_are_refused_before_they_are_validated():
    empty_containers = pod()
    empty_containers.spec.containers.extend([core_pb2.Container()] * 100_000)
    world = CommitPath("default")
    world.commit(create(pod()))
    for write in (create, update):
        with pytest.raises(TooLargeError, match="may have 100000 objects in it at most"):
            world.commit(write(empty_containers))


def test_a_stored_object_with_too_many_parts_can_be_changed_but_not_grow(monkeypatch):
    monkeypatch.setattr(draft, "MAX_PARTS", 10)
    world, large = CommitPath("default"), core_pb2.PodTemplate(metadata=meta("a", "default"))
    variables = large.template.spec.containers.add(name="a", image="a").env
    variables.extend(core_pb2.EnvVar(name=key) for key in KEYS[:10])
    with pytest.raises(TooLargeError):
        world.commit(create(large))
    stored = world.commit_one(create(large), caller=OPERATOR)
    stored.template.spec.containers[0].image = "b"
    stored = world.commit_one(update(stored))
    stored.template.spec.containers[0].env.add(name="more")
    with pytest.raises(TooLargeError):
        world.commit(update(stored))
