"""Custom objects and their definitions in the write path."""

import asyncio

import pytest

from h9s.api.custom_resources import schema_validation
from h9s.api.custom_resources.custom_kinds import CLEANUP_FINALIZER, content_of, set_content
from h9s.api.kinds import is_unknown_kind
from h9s.client.operations import create, delete, update, update_owners, update_status
from h9s.errors import AdmissionError, ForbiddenError, InvalidError
from tests.builders.metadata import copy_of, namespace
from tests.unit.apiserver.commit.extended import definition, extended_cluster, spec_of, version, widget
from tests.unit.apiserver.support import virtual

RULE = {"type": "string", "x-kubernetes-validations": [{"rule": "self == oldSelf", "message": "is fixed"}]}
BY_WEBHOOK = {
    "strategy": "Webhook",
    "webhook": {"clientConfig": {"url": "https://convert.test"}, "conversionReviewVersions": ["v1"]},
}


@virtual
async def test_a_definition_and_its_objects_are_created_in_one_commit():
    cluster, _ = await extended_cluster()
    request = cluster.request(create(definition()), create(widget(spec={"odd": 1}, status={"ready": True})))
    response = await cluster.send(request)
    assert [(each.operation, each.message) for each in response.warnings] == [(1, 'unknown field "spec.odd"')]
    stored = cluster.get(widget())
    assert content_of(stored) == {"spec": {"size": 1}}
    assert (stored.plural, stored.metadata.generation) == ("widgets", 1)
    conditions = cluster.get(definition()).status.conditions
    assert {(each.type, each.status) for each in conditions} >= {("Established", "True")}


@virtual
async def test_an_invalid_object_leaves_its_definition_uncreated_too():
    cluster, _ = await extended_cluster()
    with pytest.raises(InvalidError, match=r"spec\.size.*less than or equal to 10") as refusal:
        await cluster.commit(create(definition()), create(widget(spec={"size": 11})))
    assert refusal.value.operation == 1
    assert cluster.get(definition()) is None


@virtual
async def test_objects_need_a_definition_and_a_served_version():
    cluster, _ = await extended_cluster()
    with pytest.raises(InvalidError) as refusal:
        await cluster.commit(create(widget()))
    assert is_unknown_kind(refusal.value)
    await cluster.commit(create(definition()))
    with pytest.raises(InvalidError, match=r"example\.com/v2 Widget is not served: write example\.com/v1"):
        await cluster.commit(create(widget(api_version="example.com/v2")))
    with pytest.raises(InvalidError, match=r'unknown field "spec\.odd"'):
        await cluster.send(cluster.request(create(widget(spec={"odd": 1})), strict=True))


@virtual
async def test_spec_and_status_are_written_apart_and_only_the_spec_counts_as_a_generation():
    cluster, _ = await extended_cluster()
    await cluster.commit(create(definition()), create(widget(spec={})))
    reported = await cluster.commit_one(update_status(widget(spec={"size": 5}, status={"ready": True})))
    assert content_of(reported) == {"spec": {"size": 1}, "status": {"ready": True}}
    assert reported.metadata.generation == 1
    changed = await cluster.commit_one(update(widget(spec={"size": 2}, status={"ready": False})))
    assert content_of(changed) == {"spec": {"size": 2}, "status": {"ready": True}}
    assert changed.metadata.generation == 2
    again = await cluster.commit_one(update(changed))
    assert again.metadata.resource_version == changed.metadata.resource_version


@pytest.mark.parametrize(("subresources", "generation"), [({}, 2), ({"status": {}}, 1)])
@virtual
async def test_the_status_counts_for_the_generation_only_without_its_subresource(subresources, generation):
    cluster, _ = await extended_cluster()
    declared = version(free={"x-kubernetes-preserve-unknown-fields": True}) | {"subresources": subresources}
    await cluster.commit(create(definition(declared)), create(widget(spec={"free": 1})))
    changed = await cluster.commit_one(update(widget(spec={"free": 1}, status={"ready": True})))
    assert changed.metadata.generation == generation
    changed = await cluster.commit_one(update(widget(spec={"free": True}, status={"ready": True})))
    assert changed.metadata.generation == generation + 1


@virtual
async def test_a_transition_rule_sees_the_stored_object():
    cluster, _ = await extended_cluster()
    await cluster.commit(create(definition(version(colour=RULE))), create(widget(spec={"colour": "red"})))
    await cluster.commit(update(widget(spec={"colour": "red", "size": 3})))
    with pytest.raises(InvalidError, match="is fixed"):
        await cluster.commit(update(widget(spec={"colour": "blue"})))


@virtual
async def test_a_rule_that_does_not_compile_refuses_the_definition():
    cluster, _ = await extended_cluster()
    broken = {"type": "string", "x-kubernetes-validations": [{"rule": "self =="}]}
    with pytest.raises(InvalidError, match="x-kubernetes-validations"):
        await cluster.commit(create(definition(version(colour=broken))))


@virtual
async def test_a_rule_over_budget_is_refused_but_a_stored_one_works_on(monkeypatch):
    cluster, _ = await extended_cluster()
    rule = {"rule": "self.all(a, self.exists_one(b, a == b))", "message": "has one twice"}
    tags = {"type": "array", "items": {"type": "string"}, "x-kubernetes-validations": [rule]}
    with pytest.raises(InvalidError, match="estimated rule cost exceeds budget"):
        await cluster.commit(create(definition(version(tags=tags))))
    with monkeypatch.context() as patch:
        patch.setattr(schema_validation, "MAX_TURNS", 10**20)
        await cluster.commit(create(definition(version(tags=tags))))
    await cluster.commit(update(definition(version(tags=tags, colour=RULE))))
    with pytest.raises(InvalidError, match="has one twice"):
        await cluster.commit(create(widget(spec={"tags": ["a", "a"]})))


@virtual
async def test_a_scale_path_that_the_schema_prunes_gets_a_warning():
    cluster, _ = await extended_cluster()

    def scaled(path):
        paths = {"specReplicasPath": path, "statusReplicasPath": ".status.size"}
        declared = version(free={"x-kubernetes-preserve-unknown-fields": True})
        return definition(declared | {"subresources": {"scale": paths}})

    async def warnings(operation, *, strict=False):
        response = await cluster.send(cluster.request(operation, strict=strict))
        return [f"{each.path}: {each.message}" for each in response.warnings]

    with pytest.raises(InvalidError, match="scaling changes nothing"):
        await warnings(create(scaled(".spec.nope")), strict=True)
    assert await warnings(create(scaled(".spec.nope"))) == [
        "spec.versions[0].subresources.scale.specReplicasPath: "
        'the schema has no field ".spec.nope", so scaling changes nothing'
    ]
    assert await warnings(update(scaled(".spec.size"))) == []
    assert await warnings(update(scaled(".spec.free.any.size"))) == []
    assert len(await warnings(update(scaled(".spec.size.below")))) == 1


@virtual
async def test_of_two_definitions_of_one_kind_at_the_same_time_one_is_refused():
    cluster, _ = await extended_cluster()
    await cluster.commit(create(namespace("kube-system")))
    both = (cluster.commit(create(definition(plural=plural))) for plural in ("widgets", "gadgets"))
    outcomes = await asyncio.gather(*both, return_exceptions=True)
    assert sorted(type(each).__name__ for each in outcomes) == ["InvalidError", "list"]


@virtual
async def test_objects_are_checked_in_their_version_and_stored_in_the_storage_version():
    cluster, webhooks = await extended_cluster()

    def convert(obj, api_version):
        old, new = ("colour", "paint") if api_version.endswith("v2") else ("paint", "colour")
        spec, converted = spec_of(obj), copy_of(obj)
        set_content(converted, {"spec": {"size": spec["size"], new: spec[old]}})
        converted.api_version = api_version
        return converted

    webhooks.converting = convert
    versions = version(colour={"type": "string"}), version("v2", storage=False, paint=RULE)
    await cluster.commit(create(definition(*versions, conversion=BY_WEBHOOK)))
    stored = await cluster.commit_one(create(widget(api_version="example.com/v2", spec={"paint": "red"})))
    assert (stored.api_version, spec_of(stored)) == ("example.com/v1", {"size": 1, "colour": "red"})
    with pytest.raises(InvalidError, match="is fixed"):
        await cluster.commit(update(widget(api_version="example.com/v2", spec={"paint": "blue"})))


@virtual
async def test_an_object_is_released_while_its_conversion_webhook_is_gone():
    cluster, webhooks = await extended_cluster()

    def fail(*_):
        raise AdmissionError("the webhook is gone")

    webhooks.converting = fail
    held = widget(spec={})
    held.metadata.finalizers.append("example.com/hold")
    await cluster.commit(create(definition()), create(held))
    await cluster.commit(update(definition(version(storage=False), version("v2"), conversion=BY_WEBHOOK)))
    await cluster.commit(delete(held))
    with pytest.raises(AdmissionError, match="the webhook is gone"):
        await cluster.commit(update(copy_of(held)))
    await cluster.commit(update_owners(widget()))
    assert cluster.get(held) is None


@virtual
async def test_a_deleted_definition_takes_no_new_objects_and_waits_for_its_finalizer():
    cluster, _ = await extended_cluster()
    await cluster.commit(create(definition()), create(widget()))
    deleted = await cluster.commit_one(delete(definition()))
    assert list(deleted.metadata.finalizers) == [CLEANUP_FINALIZER]
    with pytest.raises(ForbiddenError, match="their definition is being deleted"):
        await cluster.commit(create(widget("b")))
    await cluster.commit(delete(widget()), update_owners(definition()))
    assert cluster.get(definition()) is None
