"""Columns of Deployments, other kinds that run pods, autoscalers and disruption budgets. Pure."""

from __future__ import annotations

from typing import Any

from h9s._pb import apps_pb2, autoscaling_pb2, meta_pb2, policy_pb2
from h9s.api.objects import controller_of
from h9s.errors import InvalidError
from h9s.presentation.columns.column import (
    AGE,
    NAME,
    NONE,
    UNKNOWN,
    Column,
    container_columns,
    label_text,
    selector_text,
)
from h9s.syntax import int_or_string, quantity

NOT_APPLICABLE = "N/A"
_SELECTOR = Column("Selector", lambda obj: selector_text(obj.spec.selector), wide=True)
_TEMPLATE = container_columns("spec.template")


def int_or_string_field(message: Any, field: str) -> str:
    """Return the number or percentage, or `N/A`."""
    value: meta_pb2.IntOrString = getattr(message, field)
    return int_or_string.text(value) if value.WhichOneof("value") else NOT_APPLICABLE


def reference_text(reference: autoscaling_pb2.CrossVersionObjectReference) -> str:
    """Return the kind and name of a reference, such as `Deployment/web`."""
    return f"{reference.kind}/{reference.name}"


def target_texts(autoscaler: autoscaling_pb2.HorizontalPodAutoscaler) -> list[str]:
    """Return `cpu: 12%/50%` for each metric: the current value and the target."""
    current = {_metric_key(status): status for status in autoscaler.status.current_metrics}
    texts = []
    for metric in autoscaler.spec.metrics:
        source = _source(metric)
        # The metric is not about a resource such as CPU or memory.
        if not source.name:
            texts.append(f"{UNKNOWN}/{metric.type}")
            continue
        name = f"{source.container}/{source.name}" if metric.type == "ContainerResource" else source.name
        status, target = current.get(_metric_key(metric)), source.target
        now = UNKNOWN if status is None else _value_text(_source(status).current, target.type)
        texts.append(f"{name}: {now}/{_value_text(target, target.type)}")
    return texts


def _source(metric: autoscaling_pb2.MetricSpec | autoscaling_pb2.MetricStatus) -> Any:
    return metric.container_resource if metric.type == "ContainerResource" else metric.resource


def _metric_key(metric: autoscaling_pb2.MetricSpec | autoscaling_pb2.MetricStatus) -> tuple[str, str, str]:
    source = _source(metric)
    return metric.type, source.name, getattr(source, "container", "")


def _value_text(value: Any, target_type: str) -> str:
    """Return the text for a metric's target, or for what was measured for it."""
    if target_type == "Utilization":
        return f"{value.average_utilization}%"
    return _shorten_bytes(value.average_value)


def _shorten_bytes(text: str) -> str:
    """Return a plain number of at least one mebibyte in `Mi`, rounded up. Any other text stays as it is."""
    if not text.isdecimal():
        return text
    try:
        count = quantity.byte_count(text)
    except InvalidError:
        return text
    return f"{-(-count // 2**20)}Mi" if count >= 2**20 else text


_REPLICA_SET = (
    NAME,
    Column("Desired", lambda rs: rs.spec.replicas, type="integer"),
    Column("Current", lambda rs: rs.status.replicas, type="integer"),
    Column("Ready", lambda rs: rs.status.ready_replicas, type="integer"),
    AGE,
    *_TEMPLATE,
    _SELECTOR,
)


def _controller(revision: apps_pb2.ControllerRevision) -> str:
    owner = controller_of(revision)
    return f"{owner.kind.lower()}.apps/{owner.name}" if owner is not None else NONE


COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    apps_pb2.Deployment: (
        NAME,
        Column("Ready", lambda d: f"{d.status.ready_replicas}/{d.spec.replicas}"),
        Column("Up-to-date", lambda d: d.status.updated_replicas),
        Column("Available", lambda d: d.status.available_replicas),
        AGE,
        *_TEMPLATE,
        _SELECTOR,
    ),
    apps_pb2.ReplicaSet: _REPLICA_SET,
    apps_pb2.ReplicationController: (
        *_REPLICA_SET[:-1],
        Column("Selector", lambda rc: label_text(rc.spec.selector), wide=True),
    ),
    apps_pb2.StatefulSet: (
        NAME,
        Column("Ready", lambda sts: f"{sts.status.ready_replicas}/{sts.spec.replicas}"),
        AGE,
        *_TEMPLATE,
    ),
    apps_pb2.DaemonSet: (
        NAME,
        Column("Desired", lambda ds: ds.status.desired_number_scheduled, type="integer"),
        Column("Current", lambda ds: ds.status.current_number_scheduled, type="integer"),
        Column("Ready", lambda ds: ds.status.number_ready, type="integer"),
        Column("Up-to-date", lambda ds: ds.status.updated_number_scheduled, type="integer"),
        Column("Available", lambda ds: ds.status.number_available, type="integer"),
        Column("Node Selector", lambda ds: label_text(ds.spec.template.spec.node_selector)),
        AGE,
        *_TEMPLATE,
        _SELECTOR,
    ),
    apps_pb2.ControllerRevision: (
        NAME,
        Column("Controller", _controller),
        Column("Revision", lambda revision: revision.revision),
        AGE,
    ),
    policy_pb2.PodDisruptionBudget: (
        NAME,
        Column("Min Available", lambda budget: int_or_string_field(budget.spec, "min_available")),
        Column("Max Unavailable", lambda budget: int_or_string_field(budget.spec, "max_unavailable")),
        Column("Allowed Disruptions", lambda budget: budget.status.disruptions_allowed, type="integer"),
        AGE,
    ),
    autoscaling_pb2.HorizontalPodAutoscaler: (
        NAME,
        Column("Reference", lambda hpa: reference_text(hpa.spec.scale_target_ref)),
        Column("Targets", lambda hpa: ", ".join(target_texts(hpa)) or NONE),
        Column("MinPods", lambda hpa: str(hpa.spec.min_replicas)),
        Column("MaxPods", lambda hpa: hpa.spec.max_replicas),
        Column("Replicas", lambda hpa: hpa.status.current_replicas),
        AGE,
    ),
}
