"""The rules of the kinds beside pods: what each refuses, and that it accepts what is proper."""

import pytest

from h9s.api.validation import validate_create, validate_update
from tests.unit.api.sample_objects import complete

META = "metadata: {name: a, namespace: b}"
POD_TEMPLATE = "template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: i}]}}"
JOB_TEMPLATE = "template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}"
SELECTOR = "selector: {matchLabels: {app: a}}"

VALID = {
    "StatefulSet": f"spec: {{serviceName: s, {SELECTOR}, {POD_TEMPLATE}}}",
    "DaemonSet": f"spec: {{{SELECTOR}, {POD_TEMPLATE}}}",
    "ReplicationController": f"spec: {{{POD_TEMPLATE}}}",
    "Job": f"spec: {{{JOB_TEMPLATE}}}",
    "CronJob": f"spec: {{schedule: '*/5 * * * *', jobTemplate: {{spec: {{{JOB_TEMPLATE}}}}}}}",
    "PodDisruptionBudget": f"spec: {{minAvailable: 50%, {SELECTOR}}}",
    "HorizontalPodAutoscaler": "spec: {maxReplicas: 3, scaleTargetRef: {kind: Deployment, name: web}}",
    "Service": "spec: {ports: [{port: 80}]}",
    "Ingress": "spec: {defaultBackend: {service: {name: s, port: {number: 80}}}}",
    "NetworkPolicy": "spec: {podSelector: {}, ingress: [{from: [{podSelector: {}}]}]}",
    "ConfigMap": "data: {a.conf: x}",
    "Secret": "data: {token: YQ==}",
    "LimitRange": "spec: {limits: [{type: Container, max: {cpu: 2}, default: {cpu: 1}}]}",
    "ResourceQuota": "spec: {hard: {pods: 3, requests.cpu: 1}}",
    "PersistentVolumeClaim": "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}",
    "EndpointSlice": "{addressType: IPv4, endpoints: [{addresses: [10.0.0.1]}]}",
    "Endpoints": "subsets: [{addresses: [{ip: 10.0.0.1}], ports: [{port: 1}]}]",
    "ServiceAccount": "imagePullSecrets: [{name: s}]",
}


def text(kind: str, body: str) -> str:
    return f"{{kind: {kind}, {META}, {body.removeprefix('{').removesuffix('}') if body[0] == '{' else body}}}"


def errors(kind: str, body: str) -> list[str]:
    return [str(error) for error in validate_create(complete(text(kind, body)))]


@pytest.mark.parametrize("kind", VALID)
def test_valid_objects_are_accepted(kind):
    assert errors(kind, VALID[kind]) == []


@pytest.mark.parametrize(
    ("kind", "old", "new", "error"),
    [
        (
            "StatefulSet",
            "serviceName: s",
            "podManagementPolicy: Any",
            "unsupported value: 'Any': supported values: OrderedReady, Parallel",
        ),
        ("StatefulSet", "serviceName: s", "volumeClaimTemplates: [{}]", "[0].metadata.name: required"),
        (
            "StatefulSet",
            "serviceName: s",
            "updateStrategy: {type: Recreate}",
            "updateStrategy.type: unsupported value: 'Recreate'",
        ),
        ("StatefulSet", "app: a}}, t", "app: b}}, t", "labels: do not match spec.selector"),
        (
            "DaemonSet",
            "selector:",
            "updateStrategy: {rollingUpdate: {maxUnavailable: 0}}, selector:",
            "maxUnavailable: cannot be 0 when maxSurge is 0 too",
        ),
        (
            "DaemonSet",
            "selector:",
            "updateStrategy: {rollingUpdate: {maxUnavailable: 1, maxSurge: 1}}, selector:",
            "maxSurge: must be 0 unless maxUnavailable is 0",
        ),
        ("DaemonSet", "spec: {con", "spec: {activeDeadlineSeconds: 1, con", "must run indefinitely"),
        ("ReplicationController", "template:", "selector: {x: y}, template:", "do not match spec.selector"),
        ("Job", "restartPolicy: Never, ", "", "restartPolicy: required: OnFailure or Never"),
        (
            "Job",
            "template:",
            "completionMode: Indexed, parallelism: 1, template:",
            "spec.completions: required",
        ),
        (
            "Job",
            "template:",
            "backoffLimit: -1, template:",
            "spec.backoffLimit: must be greater than or equal to 0",
        ),
        (
            "Job",
            "template:",
            "manualSelector: true, template:",
            "spec.selector: required with manualSelector",
        ),
        ("Job", "template:", "maxFailedIndexes: 1, template:", "may only be set with backoffLimitPerIndex"),
        (
            "Job",
            "template:",
            "podFailurePolicy: {rules: [{action: FailJob, onExitCodes: {operator: In, values: [0]}}]},"
            " template:",
            "values: must not contain 0",
        ),
        (
            "Job",
            "template:",
            "successPolicy: {rules: [{}]}, template:",
            "successPolicy: may only be set with completionMode Indexed",
        ),
        ("CronJob", "'*/5 * * * *'", "'never'", "spec.schedule: schedule 'never': expected five fields"),
        ("CronJob", "schedule:", "timeZone: Mars/Base, schedule:", "spec.timeZone: time zone 'Mars/Base'"),
        (
            "CronJob",
            "schedule:",
            "concurrencyPolicy: Maybe, schedule:",
            "concurrencyPolicy: unsupported value: 'Maybe'",
        ),
        (
            "PodDisruptionBudget",
            "minAvailable",
            "maxUnavailable: 1, minAvailable",
            "may not be set together",
        ),
        ("HorizontalPodAutoscaler", "maxReplicas: 3", "minReplicas: 1", "spec.maxReplicas: required"),
        (
            "HorizontalPodAutoscaler",
            "Replicas: 3",
            "Replicas: 3, minReplicas: 4",
            "is less than minReplicas, 4",
        ),
        (
            "HorizontalPodAutoscaler",
            "maxReplicas: 3",
            "maxReplicas: 3, metrics: [{type: Resource, pods: {metric: {name: m}}}]",
            "spec.metrics[0].resource: required with type Resource",
        ),
        ("Service", "ports: [{port: 80}]", "clusterIP: ''", "spec.ports: required"),
        ("Service", "{port: 80}]", "{port: 80, name: a}, {port: 81}]", "spec.ports[1].name: required"),
        ("Service", "port: 80", "port: 80, nodePort: 30000", "nodePort: may not be set with type ClusterIP"),
        ("Service", "ports:", "clusterIP: here, ports:", "spec.clusterIP: 'here' is not an IP address"),
        ("Service", "ports:", "externalIPs: [127.0.0.1], ports:", "[0]: '127.0.0.1' is a loopback address"),
        ("Service", "ports:", "externalIPs: [169.254.169.254], ports:", "is a link-local address"),
        ("Service", "ports:", "externalIPs: [224.0.0.1], ports:", "'224.0.0.1' is a multicast address"),
        ("Service", "ports:", "externalIPs: [0.0.0.0], ports:", "'0.0.0.0' is the unspecified address"),
        (
            "Service",
            "ports:",
            "externalTrafficPolicy: Local, ports:",
            "Policy: may not be set with type Clu",
        ),
        ("Ingress", "defaultBackend:", "tls: [{hosts: ['']}], defaultBackend:", "a host cannot be empty"),
        ("Ingress", "number: 80", "number: 80, name: http", "port: one of name and number is required"),
        (
            "Ingress",
            "defaultBackend:",
            "rules: [{http: {paths: [{path: /, backend: {service: {name: s, port: {number: 1}}}}]}}],"
            " defaultBackend:",
            "paths[0].pathType: required",
        ),
        (
            "NetworkPolicy",
            "from: [{podSelector: {}}]",
            "from: [{}]",
            "from[0]: required: selectors or an ipB",
        ),
        (
            "NetworkPolicy",
            "podSelector: {}}]",
            "ipBlock: {cidr: here}}]",
            "'here' is not a CIDR block",
        ),
        *(
            (
                "NetworkPolicy",
                "podSelector: {}}]",
                f"ipBlock: {{cidr: 10.0.0.0/8, except: [10.1.0.0/16, {block}]}}}}]",
                f"from[0].ipBlock.except[1]: {block} is not inside 10.0.0.0/8",
            )
            for block in ("11.0.0.0/16", "10.0.0.0/8", "0.0.0.0/0", "fd00::/64")
        ),
        ("ConfigMap", "a.conf", "a/conf", "data[a/conf]: 'a/conf' is not a key"),
        ("Secret", "data:", "type: kubernetes.io/tls, data:", "data[tls.crt]: required with type kubern"),
        ("LimitRange", "default: {cpu: 1}", "default: {cpu: 3}", "default[cpu]: 3 is more than max, 2"),
        ("ResourceQuota", "pods: 3", "pods: many", "spec.hard[pods]: 'many' is not a quantity"),
        (
            "PersistentVolumeClaim",
            "ReadWriteOnce",
            "Write",
            "accessModes[0]: unsupported value: 'Write': supported values: ReadWriteOnce",
        ),
        ("PersistentVolumeClaim", "storage: 1Gi", "storage: 0", "requests[storage]: must be more than 0"),
        ("EndpointSlice", "10.0.0.1", "''", "addresses[0]: required"),
        ("EndpointSlice", "10.0.0.1", "'2001:db8::1'", "addresses[0]: '2001:db8::1' is not of IPv4"),
        ("EndpointSlice", "IPv4", "IPv6", "addresses[0]: '10.0.0.1' is not of IPv6"),
        ("EndpointSlice", "10.0.0.1", "here", "addresses[0]: 'here' is not an IP address"),
        ("EndpointSlice", "10.0.0.1", "fe80::1%eth0", "addresses[0]: 'fe80::1%eth0' is not an IP address"),
    ],
)
def test_errors_are_reported_with_their_path(kind, old, new, error):
    body = VALID[kind]
    assert old in body
    found = errors(kind, body.replace(old, new, 1))
    assert any(error in each for each in found), found


def test_a_volume_has_one_source_and_a_local_one_a_node():
    body = "spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /a}}"

    def errors_of(spec):
        volume = complete(f"{{kind: PersistentVolume, metadata: {{name: v}}, {spec}}}")
        return [str(error) for error in validate_create(volume)]

    assert errors_of(body) == []
    (both,) = errors_of(body.replace("hostPath", "local: {path: /a}, nodeAffinity: {}, hostPath"))[:1]
    assert both == "spec: only one of hostPath, local may be set"
    assert errors_of(body.replace("hostPath", "local")) == [
        "spec.nodeAffinity.required: required with local: it names the volume's node"
    ]


@pytest.mark.parametrize(
    ("kind", "old", "new", "changed"),
    [
        ("StatefulSet", "serviceName: s", "serviceName: t", "spec.serviceName"),
        ("StatefulSet", "serviceName: s", "serviceName: s, replicas: 3", None),
        ("DaemonSet", "app: a", "app: b", "spec.selector"),
        ("Job", "template:", "parallelism: 3, template:", "spec.completions"),
        ("Job", "template:", "parallelism: 3, completions: 1, template:", None),
        ("Job", "image: i", "image: j", "spec.template"),
        ("ConfigMap", "x}", "x}, immutable: true", None),
        ("Secret", "data:", "type: other, data:", "type"),
        ("PersistentVolumeClaim", "storage: 1Gi", "storage: 2Gi", None),
        ("PersistentVolumeClaim", "storage: 1Gi", "storage: 1Mi", "spec.resources.requests[storage]"),
        ("PersistentVolumeClaim", "accessModes", "storageClassName: fast, accessModes", None),
        ("PersistentVolumeClaim", "ReadWriteOnce", "ReadWriteMany", "spec.accessModes"),
    ],
)
def test_what_may_change_and_what_may_not(kind, old, new, changed):
    before = complete(text(kind, VALID[kind]))
    after = complete(text(kind, VALID[kind].replace(old, new)))
    found = [error.path for error in validate_update(after, before)]
    assert found == ([] if changed is None else [changed])


@pytest.mark.parametrize("kind", ["ConfigMap", "Secret"])
def test_an_immutable_one_stays_as_it_is(kind):
    body = VALID[kind].replace("data:", "immutable: true, data:")
    before, after = (
        complete(text(kind, body)),
        complete(text(kind, body.replace("data: {", "data: {z: YQ==, "))),
    )
    (found,) = validate_update(after, before)
    assert found.path == "data"
    after = complete(text(kind, body))
    after.metadata.labels["a"] = "b"
    assert validate_update(after, before) == []


def test_the_apiserver_generates_a_jobs_selector():
    job = complete("{kind: Job, metadata: {name: a, namespace: b, uid: u}, " + VALID["Job"] + "}")
    assert validate_create(job) == []
    job.spec.selector.match_labels["batch.kubernetes.io/controller-uid"] = "other"
    assert {error.path for error in validate_create(job)} == {
        "spec.selector",
        "spec.template.metadata.labels",
    }
