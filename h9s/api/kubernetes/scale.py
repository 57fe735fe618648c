"""The Scale of a workload, built-in or custom. It is the document of the subresource `scale`."""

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

    `version` is the version of a custom workload, and None for a built-in one. Raises InvalidError for bad
    fields of a custom object.
    """
    if version is not None:
        wanted, observed, selector = custom.scale_of(version, workload)
    else:
        wanted = workload.spec.replicas
        observed = workload.status.replicas
        selector = str(Selector.from_spec(workload.spec.selector))
    status: dict[str, Any] = {"replicas": observed}
    if selector:
        status["selector"] = selector
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": scale_metadata(metadata),
        "spec": {"replicas": wanted} if wanted else {},
        "status": status,
    }


def scale_metadata(metadata: dict[str, Any]) -> dict[str, Any]:
    """Return the part that a Scale shares with its workload."""
    return {name: metadata[name] for name in _METADATA if name in metadata}
