"""What a manifest leaves open becomes what Kubernetes would make of it."""

import copy

import pytest
from google.protobuf.json_format import ParseDict
from hypothesis import HealthCheck, given, settings

from h9s._pb import apps_pb2
from h9s.api.defaults import set_defaults
from h9s.api.rules.pod_defaults import default_pull_policy
from tests.unit.api.messages import any_objects
from tests.unit.api.sample_objects import DEPLOYMENT, POD, complete, deployment, load, replica_set, sample_pod


def test_a_pod_restarts_and_gets_thirty_seconds_to_end():
    spec = sample_pod().spec
    assert spec.restart_policy == "Always"
    assert spec.termination_grace_period_seconds == 30
    assert spec.containers[0].ports[0].protocol == "TCP"


def test_a_pod_starts_pending_with_its_quality_of_service():
    status = sample_pod().status
    assert (status.phase, status.qos_class) == ("Pending", "Guaranteed")


def test_what_is_given_stays():
    spec = complete(
        POD.replace("containers:", "restartPolicy: Never\n  terminationGracePeriodSeconds: 0\n  containers:")
        .replace("image:", "imagePullPolicy: Never\n    image:")
        .replace("containerPort: 80", "containerPort: 80, protocol: UDP")
    ).spec
    assert spec.restart_policy == "Never"
    assert spec.termination_grace_period_seconds == 0
    assert spec.containers[0].image_pull_policy == "Never"
    assert spec.containers[0].ports[0].protocol == "UDP"


@pytest.mark.parametrize(
    ("image", "policy"),
    [
        ("nginx", "Always"),
        ("nginx:latest", "Always"),
        ("nginx:1.27", "IfNotPresent"),
        ("registry:5000/nginx", "Always"),
        ("registry:5000/nginx:1.27", "IfNotPresent"),
        ("registry:5000/team/nginx:latest", "Always"),
        ("nginx@sha256:abc", "IfNotPresent"),
        ("nginx:latest@sha256:abc", "Always"),
        ("nginx:1.27@sha256:abc", "IfNotPresent"),
    ],
)
def test_only_the_tag_latest_is_always_pulled(image, policy):
    assert default_pull_policy(image) == policy
    assert complete(POD.replace("nginx:1.27", image)).spec.containers[0].image_pull_policy == policy


def test_requests_default_to_the_limits_in_pods_but_not_in_templates():
    container = complete(
        "{kind: Pod, spec: {containers: [{resources: {limits: {cpu: 2, memory: 1Gi}, requests: {cpu: 1}}}]}}"
    ).spec.containers[0]
    assert dict(container.resources.requests) == {"cpu": "1", "memory": "1Gi"}
    template = complete(
        "{kind: Deployment, spec: {template: {spec: {containers: [{resources: {limits: {cpu: 2}}}]}}}}"
    ).spec.template
    assert not template.spec.containers[0].resources.requests


def test_equal_amounts_are_written_equally():
    resources = "{kind: Pod, spec: {containers: [{resources: {limits: {cpu: '%s', memory: '%s'}}}]}}"
    assert complete(resources % ("0.5", "1024Mi")) == complete(resources % ("500m", "1Gi"))


def test_a_wrong_quantity_is_left_for_validation():
    message = complete("{kind: Pod, spec: {containers: [{resources: {limits: {cpu: lots}}}]}}")
    assert message.spec.containers[0].resources.limits["cpu"] == "lots"


def test_a_field_reference_is_to_version_1():
    env = "[{name: A, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: B}]"
    message = complete(f"{{kind: Pod, spec: {{containers: [{{env: {env}}}]}}}}")
    first, second = message.spec.containers[0].env
    assert first.value_from.field_ref.api_version == "v1"
    assert not second.HasField("value_from")


def test_workloads_have_one_replica_by_default():
    assert complete(DEPLOYMENT.replace("replicas: 3", "")).spec.replicas == 1
    assert complete(DEPLOYMENT.replace("replicas: 3", "replicas: 0")).spec.replicas == 0
    assert replica_set().spec.replicas == 3


def test_a_rolling_update_defaults_to_25_percent():
    spec = deployment().spec
    assert spec.strategy.type == "RollingUpdate"
    assert spec.strategy.rolling_update.max_surge.string_value == "25%"
    assert spec.strategy.rolling_update.max_unavailable.string_value == "25%"
    assert (spec.revision_history_limit, spec.progress_deadline_seconds) == (10, 600)
    assert spec.template.spec.restart_policy == "Always"
    assert spec.template.spec.containers[0].image_pull_policy == "Always"


def test_a_deployment_that_recreates_has_no_rolling_update():
    strategy = complete(DEPLOYMENT.replace("replicas: 3", "strategy: {type: Recreate}")).spec.strategy
    assert strategy.type == "Recreate"
    assert not strategy.HasField("rolling_update")


def test_a_given_surge_of_zero_stays():
    text = DEPLOYMENT.replace("replicas: 3", "strategy: {rollingUpdate: {maxSurge: 0}}")
    rolling_update = complete(text).spec.strategy.rolling_update
    assert rolling_update.max_surge.WhichOneof("value") == "int_value"
    assert rolling_update.max_unavailable.string_value == "25%"


def test_a_workloads_own_labels_are_not_made_up():
    assert not deployment().metadata.labels
    assert not replica_set().metadata.labels


def test_a_namespace_is_active_and_waits_for_its_content():
    namespace = complete(
        "{kind: Namespace, metadata: {name: shop, labels: {kubernetes.io/metadata.name: liar}}}"
    )
    assert list(namespace.spec.finalizers) == ["kubernetes"]
    assert namespace.status.phase == "Active"
    assert namespace.metadata.labels["kubernetes.io/metadata.name"] == "shop"


def test_the_last_finalizer_of_a_namespace_being_deleted_does_not_come_back():
    namespace = load("{kind: Namespace, metadata: {name: shop, deletionTimestamp: 2024-05-01T10:00:00Z}}")
    set_defaults(namespace)
    assert not namespace.spec.finalizers


def test_allocatable_defaults_to_capacity():
    node = complete("{kind: Node, status: {capacity: {cpu: 4, memory: 1024Mi, pods: 110}}}")
    assert dict(node.status.allocatable) == {"cpu": "4", "memory": "1Gi", "pods": "110"}
    assert dict(node.status.capacity) == dict(node.status.allocatable)
    kept = complete("{kind: Node, status: {capacity: {cpu: 4}, allocatable: {cpu: 3}}}")
    assert dict(kept.status.allocatable) == {"cpu": "3"}


@given(any_objects)
@settings(max_examples=100, deadline=None, suppress_health_check=[HealthCheck.too_slow])
def test_defaulting_twice_changes_nothing_more(message):
    set_defaults(message)
    once = copy.deepcopy(message)
    set_defaults(message)
    assert message == once


JOB = """
kind: Job
metadata: {name: pi, namespace: default, uid: u1}
spec: {template: {metadata: {labels: {app: pi}}, spec: {restartPolicy: Never, containers: [{name: c}]}}}
"""


@pytest.fixture
def spec():
    """The spec of a pod that leaves most fields out, with the defaults filled in."""
    return complete("""
kind: Pod
metadata: {name: a}
spec:
  serviceAccount: robot
  hostNetwork: true
  initContainers: [{name: i, image: "i:1", ports: [{containerPort: 1}]}]
  containers:
  - name: c
    image: c
    livenessProbe: {httpGet: {port: 80}, timeoutSeconds: 0}
    lifecycle: {preStop: {httpGet: {port: 80, path: /bye}}}
  volumes:
  - {name: scratch}
  - {name: settings, configMap: {name: s}}
  - {name: key, secret: {secretName: s, defaultMode: 256}}
  - {name: all, projected: {sources: [{serviceAccountToken: {path: t}}]}}
""").spec


def test_a_pod_has_kubernetes_defaults_for_dns_scheduler_and_service_links(spec):
    assert (spec.dns_policy, spec.scheduler_name) == ("ClusterFirst", "default-scheduler")
    assert spec.enable_service_links


def test_the_old_field_for_the_service_account_fills_the_new_one(spec):
    assert spec.service_account_name == "robot"


def test_containers_have_kubernetes_defaults(spec):
    init, container = spec.init_containers[0], spec.containers[0]
    assert (init.image_pull_policy, init.ports[0].host_port) == ("IfNotPresent", 1)
    assert container.termination_message_path == "/dev/termination-log"


def test_probes_and_hooks_have_kubernetes_defaults(spec):
    container = spec.containers[0]
    probe = container.liveness_probe
    assert (probe.timeout_seconds, probe.period_seconds) == (1, 10)
    assert (probe.success_threshold, probe.failure_threshold) == (1, 3)
    assert (probe.http_get.path, probe.http_get.scheme) == ("/", "HTTP")
    assert container.lifecycle.pre_stop.http_get.scheme == "HTTP"


def test_volumes_have_kubernetes_defaults(spec):
    assert spec.volumes[0].HasField("empty_dir")
    assert spec.volumes[1].config_map.default_mode == 0o644
    assert spec.volumes[2].secret.default_mode == 0o400
    assert spec.volumes[3].projected.default_mode == 0o644
    assert spec.volumes[3].projected.sources[0].service_account_token.expiration_seconds == 3600


def test_a_job_runs_once_and_selects_its_own_pods():
    job = complete(JOB)
    spec = job.spec
    assert (spec.parallelism, spec.completions, spec.backoff_limit) == (1, 1, 6)
    assert (spec.completion_mode, spec.pod_replacement_policy) == ("NonIndexed", "TerminatingOrFailed")
    assert dict(spec.selector.match_labels) == {"batch.kubernetes.io/controller-uid": "u1"}
    labels = spec.template.metadata.labels
    assert (labels["controller-uid"], labels["job-name"], labels["app"]) == ("u1", "pi", "pi")
    assert dict(job.metadata.labels) == dict(labels)


def test_a_job_that_works_on_a_queue_has_no_number_of_completions():
    assert not complete(JOB.replace("spec: {t", "spec: {parallelism: 3, t")).spec.HasField("completions")


def test_a_job_with_a_limit_for_each_index_has_none_for_all():
    spec = complete(JOB.replace("spec: {t", "spec: {backoffLimitPerIndex: 1, t")).spec
    assert spec.backoff_limit == 2**31 - 1


def test_a_replication_controller_selects_by_its_templates_labels():
    controller = complete("""
kind: ReplicationController
metadata: {name: web}
spec: {template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: i}]}}}
""")
    assert dict(controller.spec.selector) == dict(controller.metadata.labels) == {"app": "web"}
    assert controller.spec.replicas == 1


def test_sets_roll_their_updates_out():
    stateful = complete("{kind: StatefulSet, metadata: {name: a}, spec: {volumeClaimTemplates: [{}]}}").spec
    assert (stateful.pod_management_policy, stateful.update_strategy.type) == (
        "OrderedReady",
        "RollingUpdate",
    )
    assert stateful.update_strategy.rolling_update.HasField("partition")
    assert stateful.volume_claim_templates[0].spec.volume_mode == "Filesystem"
    assert stateful.persistent_volume_claim_retention_policy.when_deleted == "Retain"
    daemon = complete("{kind: DaemonSet, metadata: {name: a}}").spec.update_strategy.rolling_update
    assert (daemon.max_unavailable.int_value, daemon.max_surge.int_value) == (1, 0)


def test_a_service_leads_to_the_port_of_the_same_number():
    service = complete("{kind: Service, metadata: {name: a}, spec: {ports: [{port: 80}]}}").spec
    assert (service.type, service.session_affinity) == ("ClusterIP", "None")
    assert (service.ports[0].protocol, service.ports[0].target_port.int_value) == ("TCP", 80)


def test_an_autoscaler_keeps_cpu_at_eighty_percent():
    spec = complete("{kind: HorizontalPodAutoscaler, metadata: {name: a}, spec: {behavior: {}}}").spec
    assert spec.min_replicas == 1
    assert spec.metrics[0].resource.target.average_utilization == 80
    assert [policy.type for policy in spec.behavior.scale_up.policies] == ["Pods", "Percent"]
    assert not spec.behavior.scale_down.HasField("stabilization_window_seconds")


def test_a_network_policy_with_egress_rules_is_about_both_directions():
    policy = complete("{kind: NetworkPolicy, metadata: {name: a}, spec: {egress: [{ports: [{port: 53}]}]}}")
    assert list(policy.spec.policy_types) == ["Ingress", "Egress"]
    assert policy.spec.egress[0].ports[0].protocol == "TCP"


def test_a_limit_of_a_namespace_stands_in_for_what_is_open():
    item = complete("""
kind: LimitRange
metadata: {name: a}
spec: {limits: [{type: Container, max: {cpu: 1000m}, min: {memory: 1Mi}}]}
""").spec.limits[0]
    assert (item.default["cpu"], item.default_request["cpu"]) == ("1", "1")
    assert item.default_request["memory"] == "1Mi"


def test_string_data_of_a_secret_becomes_data():
    secret = complete("{kind: Secret, metadata: {name: a}, data: {b: YQ==}, stringData: {a: x, b: y}}")
    assert secret.type == "Opaque"
    assert dict(secret.data) == {"a": b"x", "b": b"y"}
    assert not secret.string_data


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ({}, {"type": "RollingUpdate", "rolling_update": {"partition": 0}}),
        ({"type": "RollingUpdate"}, {"type": "RollingUpdate"}),
        (
            {"type": "RollingUpdate", "rolling_update": {}},
            {"type": "RollingUpdate", "rolling_update": {"partition": 0}},
        ),
        ({"type": "OnDelete", "rolling_update": {"partition": 0}}, {"type": "OnDelete"}),
    ],
)
def test_no_default_keeps_a_stateful_set_from_changing_to_on_delete(given, stored):
    made = ParseDict({"spec": {"update_strategy": given}}, apps_pb2.StatefulSet())
    set_defaults(made)
    assert made.spec.update_strategy == type(made.spec.update_strategy)(**stored)
