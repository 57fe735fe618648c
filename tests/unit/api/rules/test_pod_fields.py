"""Every field of a pod is judged as Kubernetes judges it."""

import pytest

from h9s.api.defaults import set_defaults
from h9s.api.validation import validate_create, validate_update
from tests.unit.api.sample_objects import complete


def pod_manifest(spec: str = "", container: str = "") -> str:
    more = f", {container}" if container else ""
    fields = f"{spec}, " if spec else ""
    return (
        "{kind: Pod, metadata: {name: a, namespace: b}, spec: {"
        f"{fields}containers: [{{name: c, image: i{more}}}]" + "}}"
    )


def errors(text: str) -> list[str]:
    return [str(error) for error in validate_create(complete(text))]


VALID_SPECS = [
    "volumes: [{name: v}]",
    "volumes: [{name: v, hostPath: {path: /var/log, type: Directory}}]",
    "volumes: [{name: v, emptyDir: {medium: Memory, sizeLimit: 1Gi}}]",
    "volumes: [{name: v, configMap: {name: m, items: [{key: a, path: b/c, mode: 256}]}}]",
    "volumes: [{name: v, projected: {sources: [{secret: {name: s}}, {serviceAccountToken: {path: t}}]}}]",
    "volumes: [{name: v, downwardAPI: {items: [{path: l, fieldRef: {fieldPath: metadata.labels}}]}}]",
    "tolerations: [{key: k, operator: Exists, effect: NoExecute, tolerationSeconds: 10}, {operator: Exists}]",
    "initContainers: [{name: s, image: i, restartPolicy: Always, readinessProbe: {exec: {command: [a]}}}]",
    "dnsPolicy: None, dnsConfig: {nameservers: [1.1.1.1], searches: [a.b], options: [{name: ndots}]}",
    "hostAliases: [{ip: 10.0.0.1, hostnames: [a.example]}]",
    "securityContext: {runAsUser: 1000, fsGroup: 2000, sysctls: [{name: net.core.somaxconn, value: '1'}]}",
    "os: {name: linux}, schedulingGates: [{name: example.com/a}], subdomain: s, hostname: h",
    "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}}",
    "topologySpreadConstraints: [{maxSkew: 1, topologyKey: z, whenUnsatisfiable: ScheduleAnyway}]",
]


@pytest.mark.parametrize("spec", VALID_SPECS)
def test_valid_objects_are_accepted(spec):
    assert errors(pod_manifest(spec)) == []


@pytest.mark.parametrize(
    ("spec", "error"),
    [
        ("volumes: [{name: v}, {name: v}]", "volumes[1].name: duplicate value: 'v'"),
        (
            "volumes: [{name: v, emptyDir: {}, hostPath: {path: /}}]",
            "volumes[0]: only one of emptyDir, hostP",
        ),
        ("volumes: [{name: v, hostPath: {path: /a/../b}}]", "hostPath.path: '/a/../b' must not contain '..'"),
        (
            "volumes: [{name: v, hostPath: {path: /a, type: Folder}}]",
            "hostPath.type: unsupported value: 'Folder': supported values:",
        ),
        ("volumes: [{name: v, secret: {}}]", "volumes[0].secret.secretName: required"),
        (
            "volumes: [{name: v, configMap: {name: c, defaultUser: -2}}]",
            "configMap.defaultUser: must be between 0",
        ),
        (
            "volumes: [{name: v, secret: {secretName: s, items: [{key: k, path: p, user: -1}]}}]",
            "items[0].user: must be between 0",
        ),
        ("volumes: [{name: v, emptyDir: {mode: -1}}]", "emptyDir.mode: must be between 0"),
        (
            "volumes: [{name: v, secret: {secretName: s, defaultMode: 1000}}]",
            "secret.defaultMode: 1000 must be a file mode",
        ),
        ("volumes: [{name: v, configMap: {name: m, items: [{key: a, path: /b}]}}]", "'/b' must be relative"),
        ("volumes: [{name: v, persistentVolumeClaim: {}}]", "persistentVolumeClaim.claimName: required"),
        (
            "volumes: [{name: v, projected: {sources: [{secret: {name: s}, configMap: {name: c}}]}}]",
            "sources[0]: only one of configMap, secret may be set",
        ),
        ("tolerations: [{value: x}]", "tolerations[0].operator: must be Exists where there is no key"),
        ("tolerations: [{key: k, tolerationSeconds: 1}]", "tolerations[0].effect: must be NoExecute"),
        ("tolerations: [{key: k, operator: Exists, value: x}]", "tolerations[0].value: must be empty"),
        ("initContainers: [{name: c, image: i}]", "containers[0].name: duplicate value: 'c'"),
        (
            "initContainers: [{name: s, image: i, startupProbe: {exec: {command: [a]}}}]",
            "initContainers[0].startupProbe: may only be set for init containers with restartPolicy Always",
        ),
        ("dnsPolicy: None", "dnsConfig.nameservers: required with dnsPolicy None"),
        ("dnsPolicy: Elsewhere", "dnsPolicy: unsupported value: 'Elsewhere': supported values: ClusterFirst"),
        ("hostAliases: [{ip: here}]", "hostAliases[0].ip: 'here' is not an IP address"),
        ("activeDeadlineSeconds: 0", "activeDeadlineSeconds: must be between 1 and"),
        ("hostPID: true, shareProcessNamespace: true", "shareProcessNamespace: may not be set"),
        ("securityContext: {runAsUser: -1}", "securityContext.runAsUser: must be between 0"),
        ("securityContext: {seccompProfile: {type: Localhost}}", "localhostProfile: required with Localhost"),
        (
            "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution:"
            " {nodeSelectorTerms: []}}}",
            "nodeSelectorTerms: required",
        ),
        (
            "affinity: {podAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 0,"
            " podAffinityTerm: {topologyKey: z}}]}}",
            "weight: must be between 1 and 100, inclusive, not 0",
        ),
        ("topologySpreadConstraints: [{maxSkew: 1, topologyKey: z}]", "whenUnsatisfiable: required: one of"),
        ("schedulingGates: [{name: a}], nodeName: n", "nodeName: may not be set together with scheduling"),
    ],
)
def test_errors_of_a_pod_are_reported_with_their_path(spec, error):
    (found,) = errors(pod_manifest(spec))
    assert found.startswith("spec.")
    assert error in found


@pytest.mark.parametrize(
    "container",
    [
        "resources: {limits: {example.com/gpu: 1, ephemeral-storage: 1Gi}}",
        "envFrom: [{prefix: P_, configMapRef: {name: m}}, {secretRef: {name: s, optional: true}}]",
        "env: [{name: A, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m}}}]",
        "env: [{name: 'Logging:LogLevel:Default', value: Debug}, {name: 1ST, value: a}]",
        "livenessProbe: {tcpSocket: {port: http}, initialDelaySeconds: 3}",
        "lifecycle: {preStop: {sleep: {seconds: 3}}, stopSignal: SIGUSR1}",
        "securityContext: {capabilities: {drop: [ALL]}, allowPrivilegeEscalation: false}",
        "restartPolicy: Never,"
        " restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [4]}}]",
        "ports: [{containerPort: 53, protocol: SCTP}]",
    ],
)
def test_valid_containers_are_accepted(container):
    assert errors(pod_manifest(container=container)) == []


@pytest.mark.parametrize(
    ("container", "error"),
    [
        ("volumeMounts: [{name: v, mountPath: /x}]", "volumeMounts[0].name: the pod has no volume 'v'"),
        ("livenessProbe: {}", "livenessProbe: required: one of exec, httpGet, tcpSocket, grpc"),
        ("livenessProbe: {exec: {command: [a]}, grpc: {port: 1}}", "livenessProbe: only one of exec, grpc"),
        ("livenessProbe: {httpGet: {port: 70000}}", "httpGet.port: 70000 is not a valid port number"),
        ("livenessProbe: {tcpSocket: {port: 1}, successThreshold: 2}", "successThreshold: must be 1"),
        (
            "readinessProbe: {tcpSocket: {port: 1}, periodSeconds: -1}",
            "periodSeconds: must be greater than or equal to 0",
        ),
        ("lifecycle: {postStart: {}}", "lifecycle.postStart: required: one of exec"),
        ("lifecycle: {stopSignal: SIGNOTHING}", "lifecycle.stopSignal: 'SIGNOTHING' is not a signal"),
        ("envFrom: [{}]", "envFrom[0]: required: one of configMapRef, secretRef"),
        ("env: [{name: A, valueFrom: {configMapKeyRef: {name: m}}}]", "configMapKeyRef.key: required"),
        (
            "env: [{name: A, valueFrom: {resourceFieldRef: {resource: cpu}}}]",
            "unsupported value: 'cpu': supported values: limits.cpu",
        ),
        ("resources: {limits: {example.com/gpu: 0.5}}", "limits[example.com/gpu]: must be a whole number"),
        (
            "resources: {requests: {example.com/gpu: 1}}",
            "requests[example.com/gpu]: must be equal to the limit",
        ),
        (
            "securityContext: {privileged: true, allowPrivilegeEscalation: false}",
            "cannot be false where priv",
        ),
        (
            "restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [4]}}]",
            "restartPolicy: required with restartPolicyRules",
        ),
        (
            "terminationMessagePolicy: Never",
            "terminationMessagePolicy: unsupported value: 'Never': supported values:",
        ),
    ],
)
def test_errors_of_a_container_are_reported_with_their_path(container, error):
    (found,) = errors(pod_manifest(container=container))
    assert found.startswith("spec.containers[0].")
    assert error in found


@pytest.mark.parametrize("name", ["SIGIOT", "SIGRTMIN+15", "SIGRTMAX-14"])
def test_a_stop_signal_may_be_an_alias_or_a_real_time_one(name):
    assert errors(pod_manifest("os: {name: linux}", f"lifecycle: {{stopSignal: {name}}}")) == []


def test_mounts_are_of_the_pods_volumes_and_no_two_at_one_place():
    mounts = "volumeMounts: [{name: v, mountPath: /x}, {name: v, mountPath: /x, subPath: ../y}]"
    found = errors(pod_manifest("volumes: [{name: v}]", mounts))
    assert [error.partition("volumeMounts[1].")[2] for error in found] == [
        "mountPath: duplicate value: '/x'",
        "subPath: '../y' must not contain '..'",
    ]


def test_in_the_hosts_network_ports_are_the_hosts():
    assert errors(pod_manifest("hostNetwork: true", "ports: [{containerPort: 80}]")) == []
    (found,) = errors(pod_manifest("hostNetwork: true", "ports: [{containerPort: 80, hostPort: 8080}]"))
    assert "hostPort: must be the containerPort" in found


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("initContainers: [{name: s, image: a}]", "initContainers: [{name: s, image: b}]"),
        ("activeDeadlineSeconds: 9", "activeDeadlineSeconds: 8"),
        ("priority: 1", "activeDeadlineSeconds: 8, priority: 1"),
        ("tolerations: [{key: a}]", "tolerations: [{key: b}, {key: a}]"),
        ("schedulingGates: [{name: a}, {name: b}]", "schedulingGates: [{name: b}]"),
        ("schedulingGates: [{name: a}], nodeSelector: {a: b}", "nodeSelector: {a: b, c: d}"),
    ],
)
def test_what_may_change_in_a_pod(before, after):
    old, new = complete(pod_manifest(before)), complete(pod_manifest(after))
    assert validate_update(new, old) == []
    assert validate_update(old, new) != [] or "image" in before


def test_a_pod_that_an_older_version_stored_can_be_updated():
    old = complete(pod_manifest())
    for field in ("dns_policy", "scheduler_name", "enable_service_links"):
        old.spec.ClearField(field)
    old.spec.containers[0].ClearField("termination_message_path")
    new = complete(pod_manifest())
    new.CopyFrom(old)
    new.spec.node_name = "n1"
    set_defaults(new)
    assert validate_update(new, old) == []


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("serial", "is h9s.io/serial"),
        ("gpu", "a GPU is nvidia.com/gpu"),
        ("memroy", "did you mean 'memory'?"),
    ],
)
def test_a_resource_without_a_domain_gets_advice(name, advice):
    (error,) = errors(pod_manifest(container=f"resources: {{limits: {{{name}: 1}}}}"))
    assert error.endswith(advice)
