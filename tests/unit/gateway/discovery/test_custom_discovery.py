"""What discovery and OpenAPI say about custom kinds, and about groups that are served elsewhere."""

import json

import yaml

from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.custom_resources.custom_kinds import DEFINITION
from h9s.api.kubernetes.documents import from_document
from h9s.gateway.custom.resources import resources_of
from h9s.gateway.discovery.groups import Groups, RemoteVersion
from h9s.gateway.discovery.openapi import documents, gnostic, v2_parts
from h9s.gateway.resources import RESOURCES

PRESERVING = {"type": "object", "x-kubernetes-preserve-unknown-fields": True, "description": "Anything."}
TEXT = {"type": "string"}


def resource(schema=PRESERVING, *, group="example.com", kind="Widget"):
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    spec = {"group": group, "names": {"kind": kind, "plural": "things"}, "versions": [version]}
    definition = from_document({"spec": spec}, DEFINITION).message
    assert isinstance(definition, CustomResourceDefinition)
    (only,) = resources_of(definition).values()
    return only


def published(schema):
    """In v2 and in v3."""
    both = (
        documents.v2([resource(schema)])["definitions"],
        documents.v3([resource(schema)])["components"]["schemas"],
    )
    return [each["com.example.v1.Widget"] for each in both]


def test_v2_has_no_type_for_what_old_clients_would_refuse():
    fields = {
        "open": PRESERVING | {"properties": {"a": TEXT}},
        "null": {"type": "array", "items": TEXT, "nullable": True},
        "either": {"x-kubernetes-int-or-string": True, "anyOf": [{"type": "integer"}, TEXT]},
        "plain": {"type": "string", "default": "a", "maxLength": 3},
    }
    v2, v3 = published({"type": "object", "properties": fields, "required": ["null", "plain"]})
    assert {name: v2["properties"][name] for name in fields} == {
        "open": {"x-kubernetes-preserve-unknown-fields": True, "description": "Anything."},
        "null": {},
        "either": {"x-kubernetes-int-or-string": True},
        "plain": {"type": "string", "maxLength": 3},
    }
    assert (v2["required"], v3["required"]) == (["plain"], ["null", "plain"])
    assert {name: v3["properties"][name] for name in fields} == fields


def test_objects_get_the_fields_that_all_have_unless_v2_would_then_forbid_others():
    head = {"apiVersion", "kind", "metadata"}
    v2, v3 = published(PRESERVING)
    assert (set(v2), set(v3["properties"])) == ({"type", "x-kubernetes-group-version-kind"}, head)
    inner = {"type": "object", "x-kubernetes-embedded-resource": True, "properties": {"a": TEXT}}
    for schema in published({"type": "object", "properties": {"inner": inner}}):
        assert set(schema["properties"]["inner"]["properties"]) == {*head, "a"}


def test_a_custom_kind_cannot_replace_the_schema_of_a_built_in_one():
    built_in = v2_parts.part_of([RESOURCES["v1", "pods"]], as_json=True)
    twin = resource(group="core.api.k8s.io", kind="Pod")
    parts = [built_in, v2_parts.part_of([twin], as_json=True, without=built_in.names)]
    document = json.loads(v2_parts.join(parts, as_json=True))
    assert "/apis/core.api.k8s.io/v1/things" in document["paths"]
    assert "spec" in document["definitions"]["io.k8s.api.core.v1.Pod"]["properties"]


def test_values_in_protobuf_are_yaml_whatever_their_characters():
    encoded = gnostic.encode_definitions({"a": {"enum": ["ü\x7f\x85"]}})
    assert yaml.safe_load(encoded[encoded.index(b'"') :]) == "ü\x7f\x85"


def test_a_resource_with_only_subresources_has_an_empty_kind():
    entries = [{"name": "pods/requests", "kind": "MetricValueList", "namespaced": True, "verbs": ["get"]}]
    groups = Groups((), (RemoteVersion("custom.metrics.k8s.io", "v1", 100, 10, entries),))
    (pods,) = groups.aggregated("v2", core=False)["items"][-1]["versions"][0]["resources"]
    assert (pods["responseKind"]["kind"], pods["subresources"][0]["subresource"]) == ("", "requests")


def test_groups_and_versions_are_in_the_order_of_their_priorities():
    entries = [{"name": "flunders", "kind": "Flunder", "namespaced": True, "verbs": ["get"]}]
    remote = (
        RemoteVersion("z.example.com", "v1alpha1", 2000, 200, entries),
        RemoteVersion("z.example.com", "v1", 100, 10),
        RemoteVersion("a.example.com", "v1", 100, 10),
        RemoteVersion("metrics.k8s.io", "v1beta1", 100, 100, entries),
    )
    items = Groups((resource(),), remote).aggregated("v2", core=False)["items"]
    groups = {each["metadata"]["name"]: each["versions"] for each in items}
    assert list(groups)[-4:] == ["metrics.k8s.io", "z.example.com", "example.com", "a.example.com"]
    versions = [(each["version"], each["freshness"]) for each in groups["z.example.com"]]
    assert versions == [("v1alpha1", "Current"), ("v1", "Stale")]
    assert [each["resource"] for each in groups["metrics.k8s.io"][0]["resources"]] == ["flunders"]
