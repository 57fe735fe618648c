"""What a conversion webhook may do to an object."""

import json
from typing import Any

import pytest

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition, CustomResourceDefinitionSpec
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.apiserver.webhooks.conversion_reviews import conversion_request, converted_objects, renamed
from h9s.apiserver.webhooks.envelope import CallError, Envelope

V2 = "example.com/v2"
ENVELOPE = Envelope("apiextensions.k8s.io/v1", "ConversionReview", "u1")
METADATA: dict[str, Any] = {
    "name": "w",
    "uid": "w1",
    "labels": {"a": "b"},
    "finalizers": ["example.com/keep"],
}


def version(name, **properties):
    raw = json.dumps({"type": "object", "properties": properties}).encode()
    return {"name": name, "schema": {"open_api_v3_schema": {"raw": raw}}}


TEXT = {"type": "string"}
VERSIONS = [version("v1", old=TEXT, both=TEXT | {"default": "d"}), version("v2", new=TEXT, both=TEXT)]
DEFINITION = CustomResourceDefinition(
    spec=CustomResourceDefinitionSpec(group="example.com", versions=VERSIONS)
).SerializeToString()


def widget(api_version="example.com/v1", content=b'{"old":"x"}', **metadata):
    return CustomObject(
        metadata=ObjectMeta(**METADATA | metadata), api_version=api_version, kind="Widget", content=content
    )


GIVEN = DEFINITION, [widget().SerializeToString()], V2


def converted(*objects):
    response = {"uid": "u1", "result": {"status": "Success"}, "convertedObjects": objects}
    answer = json.dumps({"apiVersion": ENVELOPE.api_version, "kind": ENVELOPE.kind, "response": response})
    return [CustomObject.FromString(each) for each in converted_objects(*GIVEN, ENVELOPE, answer.encode())]


def document(**metadata):
    return {"apiVersion": V2, "kind": "Widget", "metadata": METADATA | metadata, "old": "x", "new": "y"}


def test_without_a_webhook_the_version_is_renamed_and_the_rest_pruned():
    assert [CustomObject.FromString(each) for each in renamed(*GIVEN)] == [widget(V2, b'{"both":"d"}')]


def test_the_webhook_sees_the_defaults_of_the_stored_version():
    request = json.loads(conversion_request(*GIVEN))
    assert (request["desiredAPIVersion"], request["objects"][0]["both"]) == (V2, "d")


def test_of_the_metadata_only_labels_and_annotations_change():
    changed = document(labels=None, annotations={"c": "d"}, finalizers=[], generation=9)
    assert converted(changed) == [widget(V2, b'{"new":"y"}', labels={}, annotations={"c": "d"})]


@pytest.mark.parametrize(
    ("objects", "words"),
    [
        ([], "returned 0 objects, expected 1"),
        ([None], "must be an object"),
        ([document() | {"apiVersion": "example.com/v1"}], "apiVersion must be"),
        ([document() | {"kind": "Gadget"}], "kind must be"),
        ([document(name="v")], "metadata.name must be"),
        ([document(namespace="other")], "metadata.namespace must be"),
        ([document(uid=None)], "metadata.uid must be"),
        ([document(labels={"a": 1})], "must be strings"),
        ([document(labels={"no key": ""})], "no key"),
    ],
)
def test_wrong_answers(objects, words):
    with pytest.raises(CallError, match=words):
        converted(*objects)
