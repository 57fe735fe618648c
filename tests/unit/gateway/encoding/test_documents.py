"""Documents have what Kubernetes' clients expect, and what those clients send is understood."""

import json
from types import SimpleNamespace

import kubernetes.client
import kubernetes_asyncio.client
import pytest
from lightkube import codecs

from h9s._pb import apps_pb2, coordination_pb2, core_pb2, meta_pb2
from h9s.api.facts import exceptions
from h9s.api.kinds import find_kind
from h9s.api.kubernetes.documents import (
    from_document,
    item_text,
    keep_unchanged,
    stored_field_selector,
    to_document,
)
from h9s.api.workloads.pod_templates import revision_data, template_of_revision
from h9s.errors import InvalidError
from tests.unit.gateway.encoding.examples import STANDARD, STORED, each_of, filled

EVENTS = "events.k8s.io/v1"
CURRENT = [each for each in STANDARD if "beta" not in each.version]


def read(kind, **document):
    return from_document(document, find_kind(kind)).message


def stored_pod(**container):
    return core_pb2.Pod(spec=core_pb2.PodSpec(containers=[core_pb2.Container(**container)]))


@each_of(CURRENT)
async def test_typed_clients_find_every_field_that_they_require(resource):
    prefix = {"v1": "Core", EVENTS: "Events"}[resource.api_version] if resource.kind == "Event" else ""
    model = f"{prefix}{resource.version.upper()}{resource.kind}"
    top_only = resource.stored.message(metadata={"creation_timestamp": {"seconds": 1}})
    for message in (top_only, filled(resource.stored.message(), scalars=False)):
        message.metadata.name = "a"
        text = json.dumps(to_document(message, resource.api_version))
        assert codecs.from_dict(json.loads(text)).to_dict()["metadata"]["name"] == "a"
        with kubernetes.client.ApiClient() as client:
            assert client.deserialize(text, model, "application/json").metadata.name == "a"
        async with kubernetes_asyncio.client.ApiClient() as client:
            assert client.deserialize(SimpleNamespace(data=text), model).metadata.name == "a"


@each_of(STORED)
def test_writing_back_what_was_read_changes_only_what_the_client_changed(resource):
    make = resource.stored.message
    for live in (make(), filled(make(), scalars=False), filled(make())):
        document = to_document(live, resource.api_version)
        document["metadata"]["name"] = "changed"
        new, unknown = from_document(document, resource.stored)
        keep_unchanged(new, live, resource.api_version)
        live.metadata.name = "changed"
        assert unknown == []
        assert new.SerializeToString(deterministic=True) == live.SerializeToString(deterministic=True)


@each_of(STORED)
def test_an_item_of_a_list_is_the_document_also_when_its_parts_are_remembered(resource):
    make = resource.stored.message
    for message in (filled(make()), filled(make(), scalars=False), make(), filled(make())):
        document = to_document(message, resource.api_version)
        del document["kind"], document["apiVersion"]
        assert json.loads(item_text(message, resource.api_version)) == document


def test_a_changed_container_keeps_what_the_document_did_not_show():
    live = stored_pod(name="a", image="old", resources={})
    new = read("Pod", spec={"containers": [{"name": "b"}, {"name": "a", "image": "new"}]})
    keep_unchanged(new, live, "v1")
    assert [each.HasField("resources") for each in new.spec.containers] == [False, True]
    assert new.spec.containers[1].image == "new"


def test_the_rules_name_fields_that_exist():
    for table in (exceptions.ALSO_WRITTEN, exceptions.EMBEDDED, exceptions.ZERO_IS_UNSET):
        for message, names in table.items():
            descriptor = core_pb2.DESCRIPTOR.pool.FindMessageTypeByName(f"h9s.v1.{message}")
            assert set(names) <= {field.json_name for field in descriptor.fields}, message


def test_times_have_no_fraction_or_six_digits():
    lease = filled(coordination_pb2.Lease())
    lease.spec.acquire_time.nanos = 0
    lease.metadata.deletion_timestamp.seconds = 2**60
    document = to_document(lease, "coordination.k8s.io/v1")
    assert document["metadata"]["creationTimestamp"] == "2023-11-14T22:13:20Z"
    assert document["metadata"]["deletionTimestamp"] == "9999-12-31T23:59:59Z"
    assert document["spec"]["acquireTime"] == "2023-11-14T22:13:20.000000Z"
    assert document["spec"]["renewTime"] == "2023-11-14T22:13:20.123456Z"


def test_the_zero_values_of_go_clients_mean_unset():
    container = {"name": "a", "resources": {"claims": []}, "livenessProbe": {"periodSeconds": 0}}
    pod = read("Pod", metadata={"creationTimestamp": None}, spec={"containers": [container]}, status={})
    assert pod == stored_pod(name="a", liveness_probe={})
    assert not read("Service", spec={"ports": [{"targetPort": 0}]}).spec.ports[0].HasField("target_port")
    assert read("Deployment", spec={"replicas": 0}).spec.HasField("replicas")
    assert read("ConfigMap", data={"open": None}).data == {"open": ""}


def test_unknown_fields_are_reported_and_are_no_error():
    document = {"metadata": {"selfLink": "/a"}, "spec": {"containers": [{"imag": "a"}], "foo": None}}
    assert from_document(document, find_kind("Pod")).unknown == ["spec.containers[0].imag", "spec.foo"]


@pytest.mark.parametrize(
    ("spec", "cause"),
    [
        ({"hostNetwork": "yes"}, "spec.hostNetwork: expected true or false"),
        ({"priority": True}, "spec.priority: expected an integer"),
        ({"priority": 2**40}, "spec.priority: .* out of range"),
        ({"volumes": [{"iscsi": {}}]}, "iscsi: h9s does not support it"),
        ({"containers": [{"resources": {"limits": {"cpu": "much"}}}]}, r"limits\[cpu\]: 'much' is not a"),
    ],
)
def test_a_bad_value_is_named(spec, cause):
    with pytest.raises(InvalidError, match=cause):
        read("Pod", spec=spec)


def test_a_document_that_is_too_deep_is_refused():
    deep: dict[str, object] = {}
    for _ in range(2000):
        deep = {"a": deep}
    with pytest.raises(InvalidError, match="too deeply"):
        read("Ingress", apiVersion="extensions/v1beta1", spec=deep)


def test_a_revision_has_the_bytes_that_kubernetes_computes_for_its_template():
    template = core_pb2.PodTemplateSpec(spec=stored_pod(name="a", image="b").spec)
    data = to_document(apps_pb2.ControllerRevision(data=revision_data(template)), "apps/v1")["data"]
    assert json.dumps(data["spec"]["template"], separators=(",", ":")) == (
        '{"$patch":"replace","metadata":{"creationTimestamp":null},'
        '"spec":{"containers":[{"image":"b","name":"a","resources":{}}],"securityContext":{}}}'
    )
    assert template_of_revision(read("ControllerRevision", data=data)).spec.containers[0].image == "b"


def test_an_idle_autoscaler_shows_a_utilization_of_zero():
    autoscaler = read(
        "hpa",
        spec={"metrics": [{"resource": {"name": "cpu", "target": {"averageUtilization": 50}}}]},
        status={"currentMetrics": [{"resource": {"name": "cpu", "current": {"averageValue": "0"}}}]},
    )
    assert to_document(autoscaler, "autoscaling/v1")["status"]["currentCPUUtilizationPercentage"] == 0


def test_events_have_other_names_in_their_own_group():
    document = {"apiVersion": EVENTS, "note": "hello", "regarding": {"name": "a"}, "count": 3}
    event, unknown = from_document(document, find_kind("Event"))
    assert event == core_pb2.Event(message="hello", involved_object=meta_pb2.ObjectReference(name="a"))
    assert unknown == ["count"]
    selector = r"regarding.name=note\,note,reportingController!=regarding"
    stored = r"involvedObject.name=note\,note,reportingComponent!=regarding"
    assert stored_field_selector(EVENTS, "Event", selector) == stored
    assert stored_field_selector("v1", "Event", selector) == selector


def test_events_are_selected_by_the_names_of_kubernetes_programs():
    selector = "source=kubelet,reason=kubelet,source!=default-scheduler,source.host=kubelet,source==mine"
    stored = "source=howbelet,reason=kubelet,source!=howbe-scheduler,source.host=kubelet,source==mine"
    assert stored_field_selector("v1", "Event", selector) == stored
