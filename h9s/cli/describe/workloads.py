"""Describes Deployments, other kinds that run pods, autoscalers and disruption budgets."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from h9s._pb import apps_pb2, autoscaling_pb2, core_pb2, policy_pb2, volumes_pb2
from h9s.api.workloads.pods import NODE_LOST, is_on_lost_node, is_terminal, why_lost
from h9s.cli.describe.containers import add_pod_template
from h9s.cli.describe.description import Description, Section, format_time
from h9s.cli.history.rollouts import newest_replica_set
from h9s.presentation.columns.column import NONE, label_text, selector_text
from h9s.presentation.columns.workloads import (
    NOT_APPLICABLE,
    int_or_string_field,
    reference_text,
    target_texts,
)
from h9s.syntax import int_or_string


def describe_deployment(description: Description, deployment: apps_pb2.Deployment) -> None:
    """Add the replicas, the strategy, the pod template and the ReplicaSets."""
    spec, status = deployment.spec, deployment.status
    description.add("Selector", selector_text(spec.selector))
    description.add(
        "Replicas",
        f"{spec.replicas} desired | {status.updated_replicas} updated | {status.replicas} total"
        f" | {status.available_replicas} available | {status.unavailable_replicas} unavailable",
    )
    if spec.paused:
        description.add("Paused", "true")
    description.add("Strategy", _strategy(spec.strategy, rolls=spec.strategy.HasField("rolling_update")))
    description.add("Min Ready Seconds", spec.min_ready_seconds)
    add_pod_template(description, spec.template)
    description.add_conditions(status.conditions)
    newest = newest_replica_set(deployment, description.related.replica_sets)
    old = [each for each in description.related.replica_sets if each is not newest and each.spec.replicas]
    description.add("Old ReplicaSets", ", ".join(map(_replicas_created, old)) or NONE)
    description.add("New ReplicaSet", _replicas_created(newest) if newest is not None else NONE)


def _strategy(
    strategy: apps_pb2.DeploymentStrategy | apps_pb2.DaemonSetUpdateStrategy, *, rolls: bool
) -> str:
    if not rolls:
        return strategy.type
    rolling = strategy.rolling_update
    surge = int_or_string.text(rolling.max_surge)
    unavailable = int_or_string.text(rolling.max_unavailable)
    return f"{strategy.type}, {unavailable} max unavailable, {surge} max surge"


def _replicas_created(replica_set: apps_pb2.ReplicaSet) -> str:
    created = f"{replica_set.status.replicas}/{replica_set.spec.replicas} replicas created"
    return f"{replica_set.metadata.name} ({created})"


def describe_replica_set(
    description: Description, replica_set: apps_pb2.ReplicaSet | apps_pb2.ReplicationController
) -> None:
    """Add the replicas and the pod template."""
    if isinstance(replica_set, apps_pb2.ReplicaSet):
        description.add("Selector", selector_text(replica_set.spec.selector))
    else:
        description.add("Selector", label_text(replica_set.spec.selector))
    description.add(
        "Replicas", f"{replica_set.status.replicas} current / {replica_set.spec.replicas} desired"
    )
    description.add("Pods", pod_phases(description.related.pods))
    add_pod_template(description, replica_set.spec.template)
    description.add_conditions(replica_set.status.conditions)


def pod_phases(pods: Sequence[core_pb2.Pod]) -> str:
    """Return how many pods are in each phase, and how many on lost nodes, whose phase is not known."""
    known = [pod for pod in pods if is_terminal(pod) or not is_on_lost_node(pod)]
    counted = Counter(pod.status.phase or "Pending" for pod in known)
    words = {"Running": "Running", "Pending": "Waiting", "Succeeded": "Succeeded", "Failed": "Failed"}
    lost = f" / {len(pods) - len(known)} {NODE_LOST}" if len(known) < len(pods) else ""
    return " / ".join(f"{counted[phase]} {word}" for phase, word in words.items()) + lost


def describe_stateful_set(description: Description, stateful_set: apps_pb2.StatefulSet) -> None:
    """Add the replicas, the revisions, the pod template and the volume claims."""
    spec, status = stateful_set.spec, stateful_set.status
    description.add("Selector", selector_text(spec.selector))
    description.add("Service Name", spec.service_name or NONE)
    description.add("Replicas", f"{spec.replicas} desired | {status.replicas} total")
    description.add("Update Strategy", _stateful_set_strategy(spec))
    description.add("Pod Management", spec.pod_management_policy)
    description.add("Current Revision", f"{status.current_revision} ({status.current_replicas} pods)")
    description.add("Update Revision", f"{status.update_revision} ({status.updated_replicas} pods)")
    description.add("Pods", pod_phases(description.related.pods))
    if lost := [pod for pod in description.related.pods if is_on_lost_node(pod) and not is_terminal(pod)]:
        description.add_lines("Waits For", (f"{pod.metadata.name}: {why_lost(pod)}" for pod in lost))
    add_pod_template(description, spec.template)
    _add_volume_claims(description, spec)
    description.add_conditions(status.conditions)


def describe_daemon_set(description: Description, daemon_set: apps_pb2.DaemonSet) -> None:
    """Add the number of nodes and the pod template."""
    spec, status = daemon_set.spec, daemon_set.status
    description.add("Selector", selector_text(spec.selector))
    description.add("Node-Selector", label_text(spec.template.spec.node_selector))
    strategy = spec.update_strategy
    description.add("Update Strategy", _strategy(strategy, rolls=strategy.type != "OnDelete"))
    description.add("Desired Number of Nodes Scheduled", status.desired_number_scheduled)
    description.add("Current Number of Nodes Scheduled", status.current_number_scheduled)
    description.add("Number of Nodes Scheduled with Up-to-date Pods", status.updated_number_scheduled)
    description.add("Number of Nodes Scheduled with Available Pods", status.number_available)
    description.add("Number of Nodes Misscheduled", status.number_misscheduled)
    description.add("Pods Status", pod_phases(description.related.pods))
    add_pod_template(description, spec.template)
    description.add_conditions(status.conditions)


def _stateful_set_strategy(spec: apps_pb2.StatefulSetSpec) -> str:
    strategy = spec.update_strategy
    if strategy.type == "OnDelete":
        return strategy.type
    return f"{strategy.type}, partition {strategy.rolling_update.partition}"


def _add_volume_claims(description: Description, spec: apps_pb2.StatefulSetSpec) -> None:
    if not spec.volume_claim_templates:
        return
    section = description.add_section("Volume Claims")
    for template in spec.volume_claim_templates:
        claim = section.add_section(template.metadata.name)
        claim.add("StorageClass", _storage_class(template.spec))
        claim.add("Capacity", template.spec.resources.requests.get("storage") or NONE)
        claim.add("Access Modes", ", ".join(template.spec.access_modes) or NONE)
    policy = spec.persistent_volume_claim_retention_policy
    deleted = policy.when_deleted or "Retain"
    scaled = policy.when_scaled or "Retain"
    description.add("Claim Retention", f"{deleted} when deleted, {scaled} when scaled down")


def _storage_class(spec: volumes_pb2.PersistentVolumeClaimSpec) -> str:
    if not spec.HasField("storage_class_name"):
        return "<default>"
    return spec.storage_class_name or NONE


def describe_disruption_budget(description: Description, budget: policy_pb2.PodDisruptionBudget) -> None:
    """Add the limits, and how many pods may be evicted now."""
    spec, status = budget.spec, budget.status
    for title, field in (("Min Available", "min_available"), ("Max Unavailable", "max_unavailable")):
        if (text := int_or_string_field(spec, field)) != NOT_APPLICABLE:
            description.add(title, text)
    description.add("Selector", selector_text(spec.selector))
    description.add_if_set("Unhealthy Pod Eviction Policy", spec.unhealthy_pod_eviction_policy)
    section = description.add_section("Status")
    section.add("Allowed Disruptions", status.disruptions_allowed)
    section.add("Current", status.current_healthy)
    section.add("Desired", status.desired_healthy)
    section.add("Total", status.expected_pods)
    description.add_conditions(status.conditions)


def describe_autoscaler(
    description: Description, autoscaler: autoscaling_pb2.HorizontalPodAutoscaler
) -> None:
    """Add the metrics, the limits and the scaling behavior."""
    spec, status = autoscaler.spec, autoscaler.status
    description.add("Reference", reference_text(spec.scale_target_ref))
    description.add_lines("Metrics (current / target)", target_texts(autoscaler))
    description.add("Min Replicas", spec.min_replicas)
    description.add("Max Replicas", spec.max_replicas)
    if spec.HasField("behavior"):
        section = description.add_section("Behavior")
        _add_rules(section.add_section("Scale Up"), spec.behavior.scale_up)
        _add_rules(section.add_section("Scale Down"), spec.behavior.scale_down)
    description.add("Pods", f"{status.current_replicas} current / {status.desired_replicas} desired")
    if status.HasField("last_scale_time"):
        description.add("Last Scale Time", format_time(status.last_scale_time))
    description.add_conditions(status.conditions)


def _add_rules(section: Section, rules: autoscaling_pb2.HPAScalingRules) -> None:
    given = rules.HasField("stabilization_window_seconds")
    section.add("Stabilization Window", f"{rules.stabilization_window_seconds}s" if given else "<default>")
    section.add("Select Policy", rules.select_policy or "Max")
    section.add_lines(
        "Policies",
        (f"{policy.type}: {policy.value} in {policy.period_seconds}s" for policy in rules.policies),
    )
