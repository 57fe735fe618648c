"""An object loses nothing on its way through an old API version, as JSON or as protobuf."""

import json

import pytest

from h9s.api.kinds import kind_of
from h9s.api.kubernetes.documents import from_document, to_document
from h9s.api.manifests.codec import load_manifests
from h9s.errors import InvalidError
from h9s.gateway.encoding import protobuf
from tests.unit.gateway.encoding.examples import STORED, each_of, filled

AUTOSCALER = """
kind: HorizontalPodAutoscaler
spec:
  scaleTargetRef: {kind: Deployment, name: web}
  maxReplicas: 5
  behavior: {scaleDown: {stabilizationWindowSeconds: 0}}
  metrics:
  - {type: Pods, pods: {metric: {name: p}, target: {type: AverageValue, averageValue: 1k}}}
  - type: Object
    object: {describedObject: {kind: Service, name: s}, metric: {name: o}, target: {type: Value, value: 2}}
  - type: External
    external: {metric: {name: e, selector: {matchLabels: {a: b}}}, target: {type: Value, value: 3}}
  - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}
status:
  conditions: [{type: AbleToScale, status: "True"}]
  currentMetrics:
  - {type: Resource, resource: {name: cpu, current: {averageUtilization: 7, averageValue: 7m}}}
"""


def through(api_version, manifest):
    [message] = load_manifests(manifest)
    document = to_document(message, api_version)
    for sent in (document, protobuf.decode(protobuf.encode(document))):
        assert from_document(sent, kind_of(message)) == (message, [])
    return document


def test_autoscaling_v1_has_all_but_cpu_in_annotations():
    document = through("autoscaling/v1", AUTOSCALER)
    assert document["spec"]["targetCPUUtilizationPercentage"] == 50
    assert document["status"]["currentCPUUtilizationPercentage"] == 7
    others = json.loads(document["metadata"]["annotations"]["autoscaling.alpha.kubernetes.io/metrics"])
    assert [metric["type"] for metric in others] == ["Pods", "Object", "External"]


def test_autoscaling_v2beta1_has_flat_metrics():
    metrics = through("autoscaling/v2beta1", AUTOSCALER)["spec"]["metrics"]
    assert metrics[0]["pods"] == {"metricName": "p", "targetAverageValue": "1k"}


@pytest.mark.parametrize("api_version", ["extensions/v1beta1", "networking.k8s.io/v1beta1"])
def test_ingress_backends_are_flat(api_version):
    manifest = """
    kind: Ingress
    spec:
      defaultBackend: {service: {name: a, port: {name: http}}}
      rules: [{http: {paths: [{pathType: Exact, backend: {service: {name: b, port: {number: 80}}}}]}}]
    """
    spec = through(api_version, manifest)["spec"]
    assert spec["backend"] == {"serviceName": "a", "servicePort": "http"}
    assert spec["rules"][0]["http"]["paths"][0]["backend"] == {"serviceName": "b", "servicePort": 80}


def test_node_and_zone_of_an_endpoint_are_its_topology():
    manifest = "{kind: EndpointSlice, endpoints: [{nodeName: n1, zone: z, deprecatedTopology: {a: b}}]}"
    [endpoint] = through("discovery.k8s.io/v1beta1", manifest)["endpoints"]
    assert endpoint["topology"] == {
        "a": "b",
        "kubernetes.io/hostname": "n1",
        "topology.kubernetes.io/zone": "z",
    }


def test_a_budget_for_all_pods_stays_one():
    selector = through("policy/v1beta1", "{kind: PodDisruptionBudget, spec: {selector: {}}}")["spec"][
        "selector"
    ]
    assert selector["matchExpressions"][0]["operator"] == "DoesNotExist"


def replacements(value, wrong):
    """Copies of a JSON value, each with one of its parts replaced."""
    yield wrong
    if isinstance(value, dict):
        for key, item in value.items():
            yield from ({**value, key: each} for each in replacements(item, wrong))
    elif isinstance(value, list):
        yield from ([each] for each in replacements(value[0], wrong))


RESHAPED = ("autoscaling/v1", "discovery.k8s.io/v1beta1", "networking.k8s.io/v1beta1", "policy/v1beta1")


@each_of([each for each in STORED if each.api_version in RESHAPED])
def test_a_value_of_the_wrong_type_is_refused_wherever_it_stands(resource):
    document = to_document(filled(resource.stored.message()), resource.api_version)
    del document["kind"], document["apiVersion"]
    for wrong in ([[1]], -1.5e300):
        for changed in list(replacements(document, wrong))[1:]:
            # fieldsV1 holds any JSON.
            if f'"f:spec": {json.dumps(wrong)}' not in json.dumps(changed):
                with pytest.raises(InvalidError):
                    from_document({**changed, "apiVersion": resource.api_version}, resource.stored)
