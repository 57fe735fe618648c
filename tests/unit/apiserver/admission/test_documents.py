"""What a patch can do to a stored object."""

import json

import pytest

from h9s._pb import extensions_pb2
from h9s.api import defaults, resource_versions
from h9s.api.kinds import kind_of
from h9s.apiserver.admission.dynamic.documents import Shown, patched, render
from h9s.errors import InvalidError
from tests.builders.metadata import meta
from tests.builders.pods import pod
from tests.builders.workloads import replica_set


def shown(obj, subresource="", declared=None):
    kind = kind_of(obj)
    return Shown(kind.type_url, obj.SerializeToString(), kind.api_version, subresource, declared)


def after(obj, changes, **options):
    operations = [{"op": "add", "path": path, "value": value} for path, value in changes.items()]
    value = patched(shown(obj, **options), json.dumps(operations).encode())
    return None if value is None else type(obj).FromString(value)


def stored_pod():
    """With details that its JSON does not show."""
    made = pod()
    defaults.set_defaults(made)
    made.metadata.uid, made.metadata.resource_version = "u1", "7"
    made.metadata.creation_timestamp.FromNanoseconds(1_500_000_001)
    made.spec.containers[0].resources.SetInParent()
    return made


def widget(content=b'{"spec":{"size":2}}'):
    return extensions_pb2.CustomObject(
        metadata=meta("w", "default"),
        api_version="example.com/v1",
        kind="Widget",
        plural="widgets",
        content=content,
    )


def test_the_resource_version_is_that_of_the_rest_api():
    version = json.loads(render(shown(stored_pod())))["metadata"]["resourceVersion"]
    assert version == str(resource_versions.of_object(7, "default", "web"))


def test_a_patch_changes_only_what_it_names():
    expected = stored_pod()
    expected.metadata.labels["a"] = "b"
    assert after(stored_pod(), {"/metadata/labels": {"a": "b"}}) == expected
    assert after(widget(), {"/spec/size": 3}) == widget(b'{"spec":{"size":3}}')


@pytest.mark.parametrize(
    "changes",
    [
        {"/spec/containers/0/image": "busybox:1"},
        {"/spec/madeUp": 1},
        {"/spec/restartPolicy": None},
        {"/metadata/uid": "u2", "/metadata/resourceVersion": "1", "/metadata/generation": 5},
        {"/metadata/deletionTimestamp": "2030-01-01T00:00:00Z"},
    ],
)
def test_patches_without_effect(changes):
    assert after(stored_pod(), changes) is None


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"/kind": "Secret"}, "kind cannot be changed"),
        ({"/apiVersion": "v2"}, "apiVersion cannot be changed"),
        ({"/metadata/namespace": "kube-system"}, "metadata.namespace cannot be changed"),
        ({"/metadata": []}, "metadata.name cannot be changed"),
        ({"/spec/containers": 1}, "spec.containers"),
        ({"/no/such/path": 1}, "no such path"),
    ],
)
def test_patches_that_do_not_fit(changes, words):
    with pytest.raises(InvalidError, match=words):
        after(stored_pod(), changes)


def test_a_patch_of_a_subresource_changes_only_its_field():
    assert after(
        replica_set(), {"/spec/replicas": 0, "/status/replicas": 4}, subresource="scale"
    ) == replica_set(replicas=0)
    assert after(pod(node="n1"), {"/target/name": "n2"}, subresource="binding") == pod(node="n2")
    with pytest.raises(InvalidError, match="must be an integer"):
        after(replica_set(), {"/spec/replicas": 2**31}, subresource="scale")


def test_the_scale_of_a_custom_object():
    version = extensions_pb2.CustomResourceDefinitionVersion()
    version.subresources.scale.spec_replicas_path = ".spec.size"
    declared = version.SerializeToString()
    assert json.loads(render(shown(widget(), "scale", declared)))["spec"] == {"replicas": 2}
    scaled = after(widget(), {"/spec/replicas": 5}, subresource="scale", declared=declared)
    assert scaled == widget(b'{"spec":{"size":5}}')
