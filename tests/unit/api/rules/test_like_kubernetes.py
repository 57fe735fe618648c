"""What Kubernetes 1.34 refuses, accepts and warns of, and that stored objects are spared by recent rules."""

import copy
from typing import Any

import pytest
import yaml

from h9s.api.advice import advice_for
from h9s.api.defaults import set_defaults
from h9s.api.manifests.codec import from_dict
from h9s.api.rules.check import RecentError
from h9s.api.validation import validate_create, validate_update

CONTAINER = {"name": "c", "image": "i"}
POD = {"containers": [CONTAINER]}
INDEXED = {
    "completionMode": "Indexed",
    "completions": 3,
    "template": {"spec": POD | {"restartPolicy": "Never"}},
}
SPECS: dict[str, dict[str, Any]] = {
    "Pod": POD,
    "Job": INDEXED,
    "Service": {"ports": [{"port": 80}]},
    "Deployment": {"selector": {"matchLabels": {"a": "b"}}},
}
BACKEND = "backend: {service: {name: s, port: {number: 80}}}"
ITEMS = "[{key: a, path: a/b}, {key: b, path: a.b}, {key: c, path: a}]"
FILE = "{secret: {name: s, items: [{key: a, path: a}]}}"


def made(kind: str, fields: str) -> Any:
    """An object with these fields in its spec; for `Container` and `Template`, in those of a pod and a
    Deployment."""
    spec = yaml.safe_load(f"{{{fields}}}")
    if kind == "Container":
        kind, spec = "Pod", {"containers": [CONTAINER | spec]}
    elif kind == "Template":
        kind, spec = "Deployment", {"template": {"metadata": {"labels": {"a": "b"}}, "spec": POD | spec}}
    content = spec if kind in ("Endpoints", "Secret") else {"spec": SPECS.get(kind, {}) | spec}
    obj = from_dict({"kind": kind, "metadata": {"name": "a", "namespace": "default"}, **content})
    set_defaults(obj)
    return obj


@pytest.mark.parametrize(
    ("kind", "fields", "path"),
    [
        ("Job", "successPolicy: {rules: [{succeededIndexes: 0-3}]}", "succeededIndexes"),
        ("Job", "successPolicy: {rules: [{succeededIndexes: '1,0'}]}", "succeededIndexes"),
        ("Job", "successPolicy: {rules: [{succeededIndexes: '1', succeededCount: 2}]}", "succeededCount"),
        ("Job", "backoffLimitPerIndex: 1, maxFailedIndexes: 4", "maxFailedIndexes"),
        ("Job", "backoffLimitPerIndex: 1, completions: 100001", "maxFailedIndexes"),
        ("Job", "parallelism: 100001", "parallelism"),
        ("Job", "managedBy: me", "managedBy"),
        ("Container", "lifecycle: {preStop: {sleep: {seconds: 31}}}", "sleep"),
        ("Container", "envFrom: [{secretRef: {name: A_b}}]", "secretRef.name"),
        ("Container", "resources: {limits: {hugepages-2Mi: 3Mi, memory: 1Gi}}", "[hugepages-2Mi]"),
        (
            "Container",
            "env: [{name: A, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1Mi}}}]",
            "divisor",
        ),
        (
            "Container",
            "securityContext: {seccompProfile: {type: Localhost, localhostProfile: ../a}}",
            "Profile",
        ),
        ("Pod", f"volumes: [{{name: v, projected: {{sources: [{FILE}, {FILE}]}}}}]", "projected"),
        ("Pod", "schedulingGates: [{name: a}, {name: a}]", "[1].name"),
        ("Service", "trafficDistribution: Near", "trafficDistribution"),
        ("Endpoints", "subsets: [{addresses: [{ip: 169.254.0.1}]}]", "ip"),
        ("Endpoints", "subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 1}, {port: 2}]}]", "[1].name"),
        ("Ingress", f"rules: [{{http: {{paths: [{{path: /a/.., pathType: Exact, {BACKEND}}}]}}}}]", "path"),
        ("ResourceQuota", "scopes: [Terminating, NotTerminating]", "scopes"),
        ("ResourceQuota", "scopes: [BestEffort], hard: {cpu: 1}", "[cpu]"),
        ("LimitRange", "limits: [{type: Pod, max: {storage: 1Gi}}]", "[storage]"),
        ("PodDisruptionBudget", "maxUnavailable: 101%", "maxUnavailable"),
    ],
)
def test_it_is_refused_unless_it_is_stored(kind, fields, path):
    obj = made(kind, fields)
    assert [each.path[-len(path) :] for each in validate_create(obj)] == [path]
    changed = copy.deepcopy(obj)
    changed.metadata.labels["changed"] = "yes"
    assert validate_update(changed, obj) == []
    assert all(isinstance(each, RecentError) for each in validate_create(obj))


def test_an_update_may_keep_an_old_mistake_but_not_add_one():
    sleeper = "{name: c, image: i, lifecycle: {preStop: {sleep: {seconds: 31}}}}"
    old = made("Template", f"containers: [{sleeper}]")
    shifted = made("Template", f"containers: [{{name: d, image: j}}, {sleeper}]")
    assert validate_update(shifted, old) == []
    assert len(validate_update(old, made("Template", ""))) == 1


@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        ("Container", "securityContext: {allowPrivilegeEscalation: false, capabilities: {add: [SYS_ADMIN]}}"),
        ("Container", "resources: {limits: {memory: 1.5Gi, cpu: 100m, ephemeral-storage: 1Gi}}"),
        ("Container", "env: [{name: A, value: a}, {name: A, value: '$(A):b'}]"),
        (
            "Container",
            "env: [{name: A, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: '0'}}}]",
        ),
        ("Container", "ports: [{containerPort: 53}, {containerPort: 53, protocol: UDP}]"),
        ("Pod", "schedulerName: example.com/Mine"),
        ("Job", "successPolicy: {rules: [{succeededIndexes: '0,1-2', succeededCount: 3}]}"),
        ("LimitRange", "limits: []"),
        ("Endpoints", "subsets: [{addresses: [{ip: 127.0.0.1}]}]"),
    ],
)
def test_it_is_accepted_without_a_warning(kind, fields):
    obj = made(kind, fields)
    assert (validate_create(obj), advice_for(obj, None)) == ([], [])


@pytest.mark.parametrize(
    ("kind", "fields", "warning"),
    [
        (
            "Container",
            "resources: {requests: {memory: 100m}}",
            "spec.containers[0].resources.requests[memory]: 100m is not",
        ),
        ("Container", "env: [{name: A}, {name: A, value: b}]", "spec.containers[0].env[1]: it hides"),
        (
            "Container",
            "ports: [{containerPort: 1}, {containerPort: 1}]",
            "spec.containers[0].ports[1]: it is the same",
        ),
        ("Template", "imagePullSecrets: [{}]", "spec.template.spec.imagePullSecrets[0].name: it is empty"),
        (
            "Template",
            "terminationGracePeriodSeconds: -1",
            "spec.template.spec.terminationGracePeriodSeconds: ",
        ),
        ("Template", "nodeSelector: {beta.kubernetes.io/os: linux}", "spec.template.spec.nodeSelector[beta."),
        ("Pod", "volumes: [{name: v, projected: {sources: [{}]}}]", "volume 'v': its source 0 is empty"),
        (
            "Pod",
            f"volumes: [{{name: v, configMap: {{name: m, items: {ITEMS}}}}}]",
            "volume 'v': 'a' and 'a/b' overlap",
        ),
        ("Service", "clusterIP: None, sessionAffinity: ClientIP", "spec.sessionAffinity: it is ignored"),
        (
            "NetworkPolicy",
            "egress: [{to: [{ipBlock: {cidr: 10.0.0.1/8}}]}]",
            "spec.egress[0].to[0].ipBlock.cidr: ",
        ),
        ("Secret", "type: kubernetes.io/tls, stringData: {tls.crt: a, tls.key: b}", "tls: tls.crt is not"),
    ],
)
def test_it_is_accepted_with_a_warning_the_first_time(kind, fields, warning):
    obj = made(kind, fields)
    assert validate_create(obj) == []
    assert [each[: len(warning)] for each in advice_for(obj, None)] == [warning]
    assert advice_for(obj, copy.deepcopy(obj)) == []


def test_an_object_gets_twenty_warnings_at_most():
    assert len(advice_for(made("Container", f"env: [{'{name: A}, ' * 100}]"), None)) == 20


def test_a_pod_gets_one_second_for_a_negative_grace_period():
    assert made("Pod", "terminationGracePeriodSeconds: -5").spec.termination_grace_period_seconds == 1


def test_the_seconds_of_a_toleration_can_change():
    tolerations = "tolerations: [{key: a, effect: NoExecute, tolerationSeconds: 1}]"
    old = made("Pod", tolerations)
    assert validate_update(made("Pod", tolerations.replace("1", "9")), old) == []
    assert validate_update(made("Pod", tolerations.replace("key: a", "key: b")), old) != []


def gated(*keys: str, gates: str = "[{name: a}]") -> Any:
    terms = [{"matchExpressions": [{"key": key, "operator": "Exists"} for key in keys]}]
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
    return made("Pod", f"schedulingGates: {gates}" + f", affinity: {{nodeAffinity: {required}}}" * bool(keys))


def test_a_gated_pod_can_only_narrow_its_nodes():
    assert validate_update(gated("a"), gated()) == validate_update(gated("a", "b"), gated("a")) == []
    for new in (gated(), gated("b"), gated("b", "a")):
        assert [each.path for each in validate_update(new, gated("a"))] == ["spec.affinity"]
    assert validate_update(gated("a", gates="[]"), gated(gates="[]")) != []
