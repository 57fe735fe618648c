"""The Scale of a workload, built-in or custom. `version` is that of a custom one, and else None."""

from __future__ import annotations

from typing import Any

from h9s._pb.extensions_pb2 import CustomResourceDefinitionVersion
from h9s.api.custom_resources import scale as custom
from h9s.api.labels import Selector

_METADATA = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")


def scale_document(
    workload: Any, metadata: dict[str, Any], version: CustomResourceDefinitionVersion | None
) -> dict[str, Any]:
    """Return the Scale of a workload. `metadata` is that of the workload's document.

    Raises InvalidError for bad fields of a custom object.
    """
    if version is not None:
        wanted, observed, selected = custom.scale_of(version, workload)
    else:
        wanted, observed, selector = workload.spec.replicas, workload.status.replicas, workload.spec.selector
        selected = str(Selector.from_spec(selector))
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": scale_metadata(metadata),
        "spec": {"replicas": wanted} if wanted else {},
        "status": {"replicas": observed, **({"selector": selected} if selected else {})},
    }


def scale_metadata(metadata: dict[str, Any]) -> dict[str, Any]:
    """Return the part that a Scale shares with its workload."""
    return {name: metadata[name] for name in _METADATA if name in metadata}
