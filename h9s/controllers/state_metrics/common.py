"""What the metrics of several kinds have in common. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

from h9s._pb import meta_pb2
from h9s.monitoring.exposition import Exposition, Samples
from h9s.syntax import quantity

STATUSES = ("true", "false", "unknown")


def begin(out: Exposition, kind: str, metadata: meta_pb2.ObjectMeta, *, label: str = "") -> Samples:
    """Add the metrics that every object has, and return the `Samples` to which its other metrics are added.

    `kind` is spelled as in the names of the metrics. `label` is the name of the label with the object's name,
    and defaults to `kind`.
    """
    namespace = {"namespace": metadata.namespace} if metadata.namespace else {}
    samples = out.of(**namespace, **{label or kind: metadata.name})
    add_existence(samples, kind, metadata)
    return samples


def add_existence(samples: Samples, kind: str, metadata: meta_pb2.ObjectMeta) -> None:
    """Add when the object was created, and the metric by which dashboards count objects."""
    samples.add(
        f"kube_{kind}_created", "When the object was created.", moment(metadata, "creation_timestamp")
    )
    samples.add(f"kube_{kind}_labels", "Always 1. The object's own labels are not exported.", 1)


def add_owners(samples: Samples, name: str, metadata: meta_pb2.ObjectMeta) -> None:
    """Add one sample for each owner, or one with empty labels if there is none."""
    owners = {(each.kind, each.name): flag(each.controller) for each in metadata.owner_references}
    for (kind, owner), controls in (owners or {("", ""): ""}).items():
        samples.add(
            name, "The object's owners.", 1, owner_kind=kind, owner_name=owner, owner_is_controller=controls
        )


def add_conditions(
    samples: Samples, name: str, conditions: Iterable[meta_pb2.Condition], *, with_reason: bool = False
) -> None:
    """Add three samples for each condition, one for each of `STATUSES`."""
    for kind, condition in {each.type: each for each in conditions}.items():
        labels = {"condition": kind} | ({"reason": condition.reason} if with_reason else {})
        samples.of(**labels).add_choice(
            name, "The object's status conditions.", "status", STATUSES, condition.status.lower()
        )


def statuses(conditions: Iterable[meta_pb2.Condition]) -> dict[str, str]:
    """Return one of `STATUSES` for each type of condition."""
    return {condition.type: condition.status.lower() for condition in conditions}


def add_resources(samples: Samples, name: str, description: str, resources: Mapping[str, str]) -> None:
    """Add one sample for each resource, in cores, bytes or pieces."""
    for resource, text in resources.items():
        label, unit = _resource_and_unit(resource)
        samples.add(name, description, amount(text), resource=label, unit=unit)


@lru_cache(maxsize=64)
def _resource_and_unit(resource: str) -> tuple[str, str]:
    is_bytes = resource in ("memory", "storage", "ephemeral-storage") or resource.startswith("hugepages-")
    if resource == "cpu":
        unit = "core"
    elif is_bytes:
        unit = "byte"
    else:
        unit = "integer"
    return re.sub(r"[^a-zA-Z0-9_]", "_", resource), unit


@lru_cache(maxsize=256)
def amount(text: str) -> float | None:
    """Return the value of a quantity; None for "". Raises InvalidError."""
    if not text:
        return None
    exact = quantity.parse(text)
    return exact.numerator if exact.denominator == 1 else float(exact)


def moment(message: Any, field: str) -> int | None:
    """Return a time stamp in seconds since 1970; None if it is not set."""
    return getattr(message, field).seconds if message.HasField(field) else None


def optional(message: Any, field: str) -> int | None:
    """Return an optional number; None if it is not set."""
    return getattr(message, field) if message.HasField(field) else None


def flag(value: bool) -> str:
    """Format a truth value for a label."""
    return "true" if value else "false"
