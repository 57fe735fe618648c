"""The OpenAPI documents describe what the gateway serves. kubectl and Helm read them in tests/kubernetes."""

import json
import re

import pytest

from h9s.api.facts import exceptions
from h9s.api.kubernetes.documents import to_document
from h9s.gateway.discovery.groups import VERSIONS
from h9s.gateway.discovery.openapi import catalog, documents
from h9s.gateway.request import parse_path
from h9s.gateway.resources import RESOURCES
from tests.unit.gateway.encoding.examples import STORED, each_of, filled

CORE = "io.k8s.api.core.v1."
TYPES = {"string": str, "integer": int, "boolean": bool, "array": list, "object": dict}


@pytest.fixture(scope="module")
def v2():
    return documents.v2(RESOURCES.values())


def schema_of(resource, v2):
    named = [{"group": resource.group, "version": resource.version, "kind": resource.kind}]
    (found,) = (
        each for each in v2["definitions"].values() if each.get("x-kubernetes-group-version-kind") == named
    )
    return found


def problems(value, schema, definitions, path=""):
    if "$ref" in schema:
        schema = definitions[schema["$ref"].rpartition("/")[2]]
    if value is None or "type" not in schema or schema.get("format") == "int-or-string":
        return
    if type(value) is not TYPES[schema["type"]]:
        yield f"{path}: no {schema['type']}"
    elif isinstance(value, list):
        for item in value:
            yield from problems(item, schema["items"], definitions, path)
    elif isinstance(value, dict):
        yield from (f"{path}.{key}: missing" for key in schema.get("required", ()) if key not in value)
        for key, item in value.items():
            if below := schema.get("properties", {}).get(key, schema.get("additionalProperties")):
                yield from problems(item, below, definitions, f"{path}.{key}")
            elif "properties" in schema:
                yield f"{path}.{key}: unknown"


@each_of(STORED)
def test_an_object_with_every_field_fits_its_schema(resource, v2):
    message = filled(resource.stored.message())
    if resource.api_version == "autoscaling/v2beta1":
        # Only the average value goes with every type of metric.
        for metric, part in (
            (message.spec.metrics[0], "target"),
            (message.status.current_metrics[0], "current"),
        ):
            for source in (value for field, value in metric.ListFields() if field.message_type):
                getattr(source, part).ClearField("value")
                getattr(source, part).ClearField("average_utilization")
    document = to_document(message, resource.api_version) | {"odd": 1}
    assert list(problems(document, schema_of(resource, v2), v2["definitions"])) == [".odd: unknown"]


def test_every_kind_and_the_everyday_fields_are_described(v2):
    assert [each.kind for each in RESOURCES.values() if "description" not in schema_of(each, v2)] == []
    everyday = re.compile(
        r"\.v1\.(ObjectMeta|Container|Probe|Volume|(Pod|Service|Deployment|StatefulSet|Job)Spec)$"
    )
    assert [
        f"{name}.{key}"
        for name in filter(everyday.search, v2["definitions"])
        for key, field in v2["definitions"][name]["properties"].items()
        if "description" not in field
    ] == []


def test_descriptions_and_requirements_name_fields_that_exist(v2):
    known = {
        (name.rpartition(".")[2], key)
        for name, schema in v2["definitions"].items()
        for key in schema.get("properties", ())
    }
    texts = catalog.data_file("descriptions")
    for table in (texts["fields"], exceptions.REQUIRED_IN_OPENAPI, exceptions.OPTIONAL_IN_OPENAPI):
        assert {(name, key) for name, keys in table.items() for key in keys} - known == set()
    assert set(texts["common"]) - {key for _, key in known} == set()


def test_fields_say_what_h9s_does_not_do(v2):
    assert "No effect in h9s" in v2["definitions"][CORE + "PodSpec"]["properties"]["hostUsers"]["description"]
    assert "Refused by h9s" in v2["definitions"][CORE + "Volume"]["properties"]["iscsi"]["description"]


def test_lists_say_how_they_are_merged(v2):
    ports = v2["definitions"][CORE + "Container"]["properties"]["ports"]
    assert ports["x-kubernetes-patch-merge-key"] == "containerPort"
    assert ports["x-kubernetes-list-map-keys"] == ["containerPort", "protocol"]
    assert v2["definitions"][CORE + "ContainerPort"]["properties"]["protocol"]["default"] == "TCP"


def test_old_versions_require_less(v2):
    assert v2["definitions"]["io.k8s.api.apps.v1.DeploymentSpec"]["required"] == ["selector", "template"]
    assert v2["definitions"]["io.k8s.api.apps.v1beta1.DeploymentSpec"]["required"] == ["template"]


def test_paths_lead_to_all_resources_and_operations_have_their_own_ids(v2):
    parsed = map(parse_path, v2["paths"])
    assert {path and path.resource for path in parsed} == set(RESOURCES.values())
    ids = re.findall(r'"operationId": "(\w+)"', json.dumps(v2))
    assert len(ids) == len(set(ids))
    assert {"patchAppsV1NamespacedDeploymentScale", "listCoreV1PodForAllNamespaces"} < set(ids)


@pytest.mark.parametrize("path", VERSIONS)
def test_a_document_of_v3_defines_what_it_refers_to(path):
    document = documents.v3(VERSIONS[path])
    referred = re.findall(r'\{"\$ref": "#/components/schemas/([^"]+)"\}', json.dumps(document))
    assert set(referred) == set(document["components"]["schemas"])
