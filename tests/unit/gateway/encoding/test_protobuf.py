"""Kubernetes' protobuf. Each .pb file and its .json file are one object from kube-apiserver 1.20."""

import json
import random
from pathlib import Path

import pytest

from h9s.api.kinds import find_kind
from h9s.api.kubernetes.documents import from_document, to_document
from h9s.errors import InvalidError
from h9s.gateway.encoding import protobuf
from h9s.gateway.resources import RESOURCES
from tests.unit.gateway.encoding.examples import STANDARD, each_of, filled

RECORDED = Path(__file__).with_name("deployment.pb").read_bytes()
RECORDED_JSON = json.loads(Path(__file__).with_name("deployment.json").read_bytes())
DEPLOYMENT = find_kind("Deployment")


def test_both_encodings_of_kubernetes_give_the_same_object():
    decoded = from_document(protobuf.decode(RECORDED), DEPLOYMENT)
    assert decoded == from_document(RECORDED_JSON, DEPLOYMENT)
    assert decoded.unknown == []
    written = to_document(decoded.message, "apps/v1")
    assert (written["metadata"], written["status"]) == (RECORDED_JSON["metadata"], RECORDED_JSON["status"])


@pytest.mark.parametrize("name", ["api_service", "definition", "webhooks"])
def test_so_do_those_of_the_kinds_that_extend_the_api(name):
    body, text = (Path(__file__).with_name(f"{name}.{each}").read_bytes() for each in ("pb", "json"))
    document = json.loads(text)
    kind = find_kind(document["kind"])
    decoded = from_document(protobuf.decode(body), kind)
    assert decoded == from_document(document, kind)
    assert to_document(decoded.message, kind.api_version) == document
    assert from_document(protobuf.decode(protobuf.encode(document)), kind) == decoded


def test_every_resource_of_kubernetes_is_in_the_table():
    missing = {
        each.group for each in RESOURCES.values() if not protobuf.supports(each.api_version, each.kind)
    }
    assert missing == {"h9s.io"}, "run scripts/kubernetes-protobuf"


# v2beta1 cannot hold a metric with every kind of target at once. test_old_versions.py has valid ones.
@each_of([each for each in STANDARD if each.api_version != "autoscaling/v2beta1"])
def test_kubernetes_has_every_field_that_is_written(resource):
    document = to_document(filled(resource.stored.message()), resource.api_version)
    encoded = protobuf.encode(document)
    # In Kubernetes' protobuf, an object inside another one has no fields for its kind.
    for template in document.get("spec", {}).get("volumeClaimTemplates", ()):
        del template["apiVersion"], template["kind"]
    assert protobuf.decode(encoded) == document
    head = {"apiVersion": resource.api_version, "kind": f"{resource.kind}List", "metadata": {"continue": "c"}}
    item = {name: value for name, value in document.items() if name not in ("apiVersion", "kind")}
    listed = {**head, "items": [item] * 2}
    assert protobuf.decode(protobuf.encode(listed)) == listed


@pytest.mark.parametrize(
    ("api_version", "kind", "fields"),
    [
        ("h9s.io/v1", "DeleteOptions", {"gracePeriodSeconds": 0, "preconditions": {"uid": "u"}}),
        ("v1", "Status", {"code": 422, "details": {"causes": [{"reason": "r", "field": "f"}]}}),
        ("v1", "Binding", {"target": {"name": "n1"}}),
        ("v1", "PersistentVolumeClaim", {"spec": {"storageClassName": ""}}),
        ("autoscaling/v1", "Scale", {"spec": {"replicas": 0}, "status": {"selector": "a=b"}}),
        ("policy/v1beta1", "Eviction", {"deleteOptions": {"dryRun": ["All"]}}),
        ("authentication.k8s.io/v1", "SelfSubjectReview", {"status": {"userInfo": {"extra": {"a": ["b"]}}}}),
        ("metrics.k8s.io/v1beta1", "NodeMetrics", {"window": "10.5s", "usage": {"cpu": "5m"}}),
        ("meta.k8s.io/v1", "PartialObjectMetadataList", {"items": [{"metadata": {"name": "a"}}]}),
    ],
)
def test_other_bodies_survive(api_version, kind, fields):
    document = {"apiVersion": api_version, "kind": kind, **fields}
    assert protobuf.decode(protobuf.encode(document)) == document


def test_a_watch_event_has_a_length_and_an_envelope_around_its_object_only():
    frame = protobuf.encode_watch_event("ADDED", {"apiVersion": "v1", "kind": "Pod"})
    assert frame == b"\0\0\0\x1c\n\x05ADDED\x12\x13\n\x11k8s\0\n\x09\n\x02v1\x12\x03Pod\x12\0"


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        (b"{}", "does not start with"),
        (RECORDED[:200], "not valid protobuf"),
        (RECORDED.replace(b"web", b"w\xffb"), "utf-8"),
        (RECORDED.replace(b"Deployment", b"Employment"), "'Employment' of 'apps/v1' has no protobuf"),
    ],
    ids=["json", "truncated", "not-text", "unknown-kind"],
)
def test_a_broken_body_is_refused_with_its_cause(body, cause):
    with pytest.raises(InvalidError, match=cause):
        protobuf.decode(body)


def test_damaged_bytes_raise_no_other_error():
    chance, refused = random.Random(1), 0
    for _ in range(500):
        body = bytearray(RECORDED)
        body[chance.randrange(len(body))] = chance.randrange(256)
        try:
            from_document(protobuf.decode(bytes(body)), DEPLOYMENT)
        except InvalidError:
            refused += 1
    assert refused > 100
