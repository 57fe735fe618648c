"""The metrics of workloads, and of their autoscalers and disruption budgets. Pure."""

from __future__ import annotations

from h9s._pb import apps_pb2, autoscaling_pb2, policy_pb2
from h9s.controllers.state_metrics.common import add_conditions, add_owners, amount, begin, optional
from h9s.monitoring.exposition import Exposition, Samples
from h9s.syntax import int_or_string

_WANTED = "The desired number of pods."
_PRESENT = "The current number of pods."
_READY = "The number of ready pods."
_AVAILABLE = "The number of available pods."
_UNAVAILABLE = "The number of desired pods that are not available."
_UPDATED = "The number of pods that have the latest template."


def _add_generations(samples: Samples, kind: str, generation: int, observed: int) -> None:
    samples.add(f"kube_{kind}_metadata_generation", "The generation of the object's spec.", generation)
    samples.add(
        f"kube_{kind}_status_observed_generation",
        "The generation that the controller last observed.",
        observed,
    )


def add_deployment(out: Exposition, deployment: apps_pb2.Deployment) -> None:
    """Add all metrics of a Deployment."""
    spec, status = deployment.spec, deployment.status
    samples = begin(out, "deployment", deployment.metadata)
    _add_generations(samples, "deployment", deployment.metadata.generation, status.observed_generation)
    add_conditions(samples, "kube_deployment_status_condition", status.conditions, with_reason=True)
    samples.add("kube_deployment_spec_replicas", _WANTED, spec.replicas)
    samples.add("kube_deployment_spec_paused", "Whether the Deployment is paused.", spec.paused)
    samples.add("kube_deployment_status_replicas", _PRESENT, status.replicas)
    samples.add("kube_deployment_status_replicas_ready", _READY, status.ready_replicas)
    samples.add("kube_deployment_status_replicas_available", _AVAILABLE, status.available_replicas)
    samples.add("kube_deployment_status_replicas_unavailable", _UNAVAILABLE, status.unavailable_replicas)
    samples.add("kube_deployment_status_replicas_updated", _UPDATED, status.updated_replicas)
    if spec.strategy.HasField("rolling_update"):
        rolling, prefix = spec.strategy.rolling_update, "kube_deployment_spec_strategy_rollingupdate"
        max_unavailable = int_or_string.resolve(rolling.max_unavailable, spec.replicas, round_up=False)
        max_surge = int_or_string.resolve(rolling.max_surge, spec.replicas, round_up=True)
        samples.add(
            f"{prefix}_max_unavailable",
            "The maximum number of unavailable pods during a rolling update.",
            max_unavailable,
        )
        samples.add(
            f"{prefix}_max_surge", "The maximum number of extra pods during a rolling update.", max_surge
        )


def add_replica_set(out: Exposition, owner: apps_pb2.ReplicaSet | apps_pb2.ReplicationController) -> None:
    """Add all metrics of a ReplicaSet or a ReplicationController."""
    kind = "replicaset" if isinstance(owner, apps_pb2.ReplicaSet) else "replicationcontroller"
    status = owner.status
    samples = begin(out, kind, owner.metadata)
    _add_generations(samples, kind, owner.metadata.generation, status.observed_generation)
    add_owners(samples, f"kube_{kind}_owner", owner.metadata)
    samples.add(f"kube_{kind}_spec_replicas", _WANTED, owner.spec.replicas)
    samples.add(f"kube_{kind}_status_replicas", _PRESENT, status.replicas)
    samples.add(f"kube_{kind}_status_ready_replicas", _READY, status.ready_replicas)
    samples.add(
        f"kube_{kind}_status_fully_labeled_replicas",
        "The number of pods that have all labels of the template.",
        status.fully_labeled_replicas,
    )
    if kind == "replicationcontroller":
        samples.add(f"kube_{kind}_status_available_replicas", _AVAILABLE, status.available_replicas)


def add_stateful_set(out: Exposition, stateful_set: apps_pb2.StatefulSet) -> None:
    """Add all metrics of a StatefulSet."""
    spec, status, prefix = stateful_set.spec, stateful_set.status, "kube_statefulset_status"
    samples = begin(out, "statefulset", stateful_set.metadata)
    _add_generations(samples, "statefulset", stateful_set.metadata.generation, status.observed_generation)
    samples.add("kube_statefulset_replicas", _WANTED, spec.replicas)
    samples.add(
        "kube_statefulset_ordinals_start",
        "The first ordinal of the StatefulSet.",
        optional(spec.ordinals, "start"),
    )
    samples.add(f"{prefix}_replicas", _PRESENT, status.replicas)
    samples.add(f"{prefix}_replicas_ready", _READY, status.ready_replicas)
    samples.add(f"{prefix}_replicas_available", _AVAILABLE, status.available_replicas)
    samples.add(f"{prefix}_replicas_updated", _UPDATED, status.updated_replicas)
    samples.add(
        f"{prefix}_replicas_current", "The number of pods at the current revision.", status.current_replicas
    )
    samples.add(
        f"{prefix}_current_revision", "The revision before an update.", 1, revision=status.current_revision
    )
    samples.add(
        f"{prefix}_update_revision", "The revision after an update.", 1, revision=status.update_revision
    )


def add_daemon_set(out: Exposition, daemon_set: apps_pb2.DaemonSet) -> None:
    """Add all metrics of a DaemonSet."""
    status, prefix = daemon_set.status, "kube_daemonset_status"
    samples = begin(out, "daemonset", daemon_set.metadata)
    _add_generations(samples, "daemonset", daemon_set.metadata.generation, status.observed_generation)
    samples.add(f"{prefix}_desired_number_scheduled", _WANTED, status.desired_number_scheduled)
    samples.add(f"{prefix}_current_number_scheduled", _PRESENT, status.current_number_scheduled)
    samples.add(f"{prefix}_updated_number_scheduled", _UPDATED, status.updated_number_scheduled)
    samples.add(f"{prefix}_number_ready", _READY, status.number_ready)
    samples.add(f"{prefix}_number_available", _AVAILABLE, status.number_available)
    samples.add(f"{prefix}_number_unavailable", _UNAVAILABLE, status.number_unavailable)
    samples.add(
        f"{prefix}_number_misscheduled",
        "The number of pods on nodes where they should not run.",
        status.number_misscheduled,
    )


def add_autoscaler(out: Exposition, autoscaler: autoscaling_pb2.HorizontalPodAutoscaler) -> None:
    """Add all metrics of a HorizontalPodAutoscaler."""
    spec, status, prefix = autoscaler.spec, autoscaler.status, "kube_horizontalpodautoscaler"
    samples = begin(out, "horizontalpodautoscaler", autoscaler.metadata)
    add_conditions(samples, f"{prefix}_status_condition", status.conditions)
    samples.add(
        f"{prefix}_info",
        "The object that the autoscaler scales.",
        1,
        scaletargetref_api_version=spec.scale_target_ref.api_version,
        scaletargetref_kind=spec.scale_target_ref.kind,
        scaletargetref_name=spec.scale_target_ref.name,
    )
    samples.add(
        f"{prefix}_metadata_generation",
        "The generation of the object's spec.",
        autoscaler.metadata.generation,
    )
    samples.add(f"{prefix}_spec_min_replicas", "The minimum number of pods.", optional(spec, "min_replicas"))
    samples.add(f"{prefix}_spec_max_replicas", "The maximum number of pods.", spec.max_replicas)
    samples.add(f"{prefix}_status_current_replicas", _PRESENT, status.current_replicas)
    samples.add(f"{prefix}_status_desired_replicas", _WANTED, status.desired_replicas)
    # Two metrics of the spec may name the same resource, but a series may appear only once. So the targets
    # are first collected by the labels of their series.
    targets: dict[tuple[str, str], float | None] = {}
    for metric in spec.metrics:
        source = metric.resource if metric.HasField("resource") else metric.container_resource
        if source.target.HasField("average_utilization"):
            targets[source.name, "utilization"] = source.target.average_utilization
        else:
            targets[source.name, "average"] = amount(source.target.average_value)
    for (name, kind), value in targets.items():
        samples.add(
            f"{prefix}_spec_target_metric",
            "The autoscaler's target metrics.",
            value,
            metric_name=name,
            metric_target_type=kind,
        )


def add_disruption_budget(out: Exposition, budget: policy_pb2.PodDisruptionBudget) -> None:
    """Add all metrics of a PodDisruptionBudget."""
    status, prefix = budget.status, "kube_poddisruptionbudget_status"
    samples = begin(out, "poddisruptionbudget", budget.metadata)
    samples.add(
        f"{prefix}_observed_generation",
        "The generation that the controller last observed.",
        status.observed_generation,
    )
    samples.add(f"{prefix}_expected_pods", "The number of pods that the budget covers.", status.expected_pods)
    samples.add(f"{prefix}_current_healthy", _READY, status.current_healthy)
    samples.add(
        f"{prefix}_desired_healthy", "The minimum number of pods that must be ready.", status.desired_healthy
    )
    samples.add(
        f"{prefix}_pod_disruptions_allowed",
        "The number of pods that can currently be evicted.",
        status.disruptions_allowed,
    )
