"""Converts HorizontalPodAutoscalers between autoscaling/v2 and the versions before it, in place.

Values for which an old version has no field are kept as JSON in annotations, under Kubernetes' names.
A conversion leaves malformed parts as they are, so that `json_mapping` reports them afterwards.

The *source* of a metric is the field that describes it, such as `resource` in
`{"type": "Resource", "resource": {...}}`. Its *amounts* are `averageUtilization`, `averageValue` and `value`.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, NamedTuple

Document = dict[str, Any]


class _Side(NamedTuple):
    """The wanted or the measured side of an autoscaler.

    Both have the same structure under different names.
    """

    #: The top-level field, and the field in it that lists the metrics.
    part: str
    metrics: str
    #: The field of a metric's source that has its amounts. In old versions, their names begin with this word.
    amounts: str
    #: The annotation in which v1 keeps the metrics, without its prefix.
    annotation: str


_SIDES = (
    _Side("spec", "metrics", "target", "metrics"),
    _Side("status", "currentMetrics", "current", "current-metrics"),
)
_ANNOTATION_PREFIX = "autoscaling.alpha.kubernetes.io/"
_SOURCES = ("resource", "containerResource", "pods", "object", "external")
#: The first amount that a target has decides its type.
_TARGET_TYPES = {"averageUtilization": "Utilization", "averageValue": "AverageValue", "value": "Value"}


def read_v2beta1(document: Document) -> None:
    """Change autoscaling/v2beta1 into v2."""
    _from_annotation(document, "behavior", "spec", "behavior", dict)
    for side, name, source in _sources(document):
        if name == "object" and "describedObject" not in source and "target" in source:
            source["describedObject"] = source.pop("target")
        for group, old_names in _old_names(side, name).items():
            values = {}
            for new_name, old_name in old_names.items():
                value = source.pop(old_name, None)
                if value is not None:
                    values[new_name] = value
            if len(values) > 1 and values.get("value") == "0":
                # Go clients cannot leave `value` out, so they send "0" beside the amount that they mean.
                del values["value"]
            if values and group == "target":
                first_amount = next(iter(values))
                values = {"type": _TARGET_TYPES[first_amount], **values}
            if values:
                source[group] = values


def write_v2beta1(document: Document) -> None:
    """Change autoscaling/v2 into v2beta1."""
    _to_annotation(document, "behavior", "spec", "behavior")
    for condition in _map(document.get("status")).get("conditions") or ():
        condition.pop("observedGeneration", None)
    for side, name, source in _sources(document):
        for group, old_names in _old_names(side, name).items():
            values = source.pop(group, {})
            source.update({old: values[new] for new, old in old_names.items() if new in values})
        if "describedObject" in source:
            source["target"] = source.pop("describedObject")


def read_v1(document: Document) -> None:
    """Change autoscaling/v1, which has fields for cpu only, into v2."""
    _from_annotation(document, "conditions", "status", "conditions", list)
    for side in _SIDES:
        _from_annotation(document, side.annotation, side.part, side.metrics, list)
        part = _map(document.get(side.part))
        percentage = part.pop(f"{side.amounts}CPUUtilizationPercentage", None)
        if percentage is None:
            continue
        metrics = part.setdefault(side.metrics, [])
        if isinstance(metrics, list) and _cpu_metric(metrics, side) is None:
            resource = {"name": "cpu", f"{side.amounts}AverageUtilization": percentage}
            metrics.append({"type": "Resource", "resource": resource})
    read_v2beta1(document)


def write_v1(document: Document) -> None:
    """Change autoscaling/v2 into v1."""
    write_v2beta1(document)
    _to_annotation(document, "conditions", "status", "conditions")
    for side in _SIDES:
        part = document.get(side.part, {})
        if (cpu := _cpu_metric(part.get(side.metrics, []), side)) is not None:
            percentage = cpu["resource"][f"{side.amounts}AverageUtilization"]
            part[f"{side.amounts}CPUUtilizationPercentage"] = percentage
            # A measurement has an amount besides the percentage, so it stays in the annotation.
            if side.part == "spec":
                part[side.metrics].remove(cpu)
        _to_annotation(document, side.annotation, side.part, side.metrics)


def _cpu_metric(metrics: list[Any], side: _Side) -> Any:
    for metric in metrics:
        resource = _map(_map(metric).get("resource"))
        if resource.get("name") == "cpu" and f"{side.amounts}AverageUtilization" in resource:
            return metric
    return None


def _sources(document: Document) -> Iterator[tuple[_Side, str, Document]]:
    """Yield the source of each metric, with its side and its field name, such as `resource`."""
    for side in _SIDES:
        metrics = _map(document.get(side.part)).get(side.metrics)
        if isinstance(metrics, list):
            for metric in metrics:
                for name in _SOURCES:
                    if source := _map(_map(metric).get(name)):
                        yield side, name, source


def _old_names(side: _Side, source: str) -> dict[str, dict[str, str]]:
    """Return the names that fields had in v2beta1, where they were in the metric's source itself.

    v2 groups these fields in objects. For example, `result["metric"]["name"]` is "metricName", because v2's
    `metric.name` was called so.
    """
    return {
        "metric": {
            "name": "metricName",
            "selector": "metricSelector" if source == "external" else "selector",
        },
        side.amounts: {
            "averageUtilization": f"{side.amounts}AverageUtilization",
            "averageValue": "averageValue" if source == "object" else f"{side.amounts}AverageValue",
            "value": f"{side.amounts}Value",
        },
    }


def _to_annotation(document: Document, annotation: str, part: str, name: str) -> None:
    """Move `document[part][name]` into an annotation as JSON. An empty value is only removed."""
    if value := document.get(part, {}).pop(name, None):
        annotations = document.setdefault("metadata", {}).setdefault("annotations", {})
        annotations[_ANNOTATION_PREFIX + annotation] = json.dumps(value, separators=(",", ":"))


def _from_annotation(document: Document, annotation: str, part: str, name: str, expected: type) -> None:
    """Move the JSON in an annotation to `document[part][name]`, if it has the `expected` type."""
    annotations = _map(_map(document.get("metadata")).get("annotations"))
    text = annotations.get(_ANNOTATION_PREFIX + annotation)
    if not isinstance(text, str):
        return
    try:
        value = json.loads(text, object_hook=_uncapitalized if name == "behavior" else None)
    except (ValueError, RecursionError):
        # Kubernetes accepts such an object too. The annotation stays, without effect.
        return
    if isinstance(value, expected):
        del annotations[_ANNOTATION_PREFIX + annotation]
        _map(document.setdefault(part, {}))[name] = value


def _uncapitalized(value: Document) -> Document:
    """Return a behavior with its keys uncapitalized.

    Kubernetes writes them with capitals, and reads both forms.
    """
    return {key[:1].lower() + key[1:]: item for key, item in value.items()}


def _map(value: Any) -> Document:
    return value if isinstance(value, dict) else {}
