"""Converts manifests between old API versions and the current ones. Pure.

It works on manifests as they are written, and leaves malformed parts for `json_mapping` to report. Where an
old version had other defaults than the current one, they are written out.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from h9s.api.manifests import autoscaler_versions
from h9s.api.manifests.source_positions import Mark, MarkedDict

Document = dict[str, Any]
_Edit = Callable[[Document], None]

_TOPOLOGY_LABELS = {"nodeName": "kubernetes.io/hostname", "zone": "topology.kubernetes.io/zone"}


class Conversion(NamedTuple):
    """A manifest in a version of today. `warning` names the version that it had before, or is ""."""

    document: Document
    warning: str = ""


def convert(document: Document) -> Conversion:
    """Return the manifest as it would be written today; the one that is given is not changed."""
    name = document.get("kind")
    version = document.get("apiVersion")
    if not isinstance(name, str) or not isinstance(version, str):
        return Conversion(document)
    conversion = _CONVERSIONS.get((version, name))
    if conversion is None:
        return Conversion(document)
    today, change = conversion
    converted = copy.deepcopy(document)
    _set(converted, "apiVersion", today)
    if change is not None:
        change.read(converted)
    return Conversion(converted, f"{version} {name} is an old version: read as {today}")


def write_as(document: Document, old_version: str) -> None:
    """Change a well-formed document of today into one of an old version, in place. `convert` undoes it."""
    _, change = _CONVERSIONS[old_version, document["kind"]]
    document["apiVersion"] = old_version
    if change is not None and change.write is not None:
        change.write(document)


def _default_selector(spec: Document) -> None:
    """Set a missing selector to the template's labels, as old versions did, and drop the fields that are
    gone."""
    metadata = _map(_map(spec.get("template")).get("metadata"))
    labels = metadata.get("labels")
    if spec.get("selector") is None and isinstance(labels, dict):
        _set(spec, "selector", {"matchLabels": dict(labels)})
    for dropped in ("rollbackTo", "templateGeneration"):
        spec.pop(dropped, None)


def _default_to_on_delete(spec: Document) -> None:
    """Convert a spec as `_default_selector` does, and set a missing update strategy to OnDelete.

    In the old version, pods were only replaced once somebody deleted them.
    """
    _default_selector(spec)
    if spec.get("updateStrategy") in (None, {}):
        _set(spec, "updateStrategy", {"type": "OnDelete"})


def _read_budget(spec: Document) -> None:
    """Convert the selector of a disruption budget.

    An empty one used to choose no pods, as a missing one does today.
    """
    selector = spec.get("selector")
    if isinstance(selector, dict) and not any(selector.values()):
        del spec["selector"]
    elif selector == _all_pods():
        spec["selector"] = {}


def _write_budget(spec: Document) -> None:
    """Reverse `_read_budget`: in the old version, an empty selector would choose no pods."""
    if spec.get("selector") == {}:
        spec["selector"] = _all_pods()


def _all_pods() -> Document:
    """Return how Kubernetes writes the selector of all pods in policy/v1beta1."""
    key = "pdb.kubernetes.io/deprecated-v1beta1-empty-selector-match"
    return {"matchExpressions": [{"key": key, "operator": "DoesNotExist"}]}


def _read_endpoint_slice(document: Document) -> None:
    """Move each endpoint's zone and node out of its topology, where the old version had them."""
    endpoints = document.get("endpoints")
    if not isinstance(endpoints, list):
        return
    for endpoint in endpoints:
        if "topology" not in _map(endpoint):
            continue
        _set(endpoint, "deprecatedTopology", endpoint.pop("topology"))
        topology = _map(endpoint["deprecatedTopology"])
        for name, label in _TOPOLOGY_LABELS.items():
            if label in topology and endpoint.get(name) in (None, topology[label]):
                _set(endpoint, name, topology.pop(label))


def _write_endpoint_slice(document: Document) -> None:
    for endpoint in document.get("endpoints", ()):
        topology = {label: endpoint[name] for name, label in _TOPOLOGY_LABELS.items() if name in endpoint}
        topology |= endpoint.pop("deprecatedTopology", {})
        endpoint.pop("zone", None)
        if topology:
            endpoint["topology"] = topology


def _read_ingress(spec: Document) -> None:
    if "backend" in spec:
        _set(spec, "defaultBackend", _ingress_backend(spec.pop("backend")))
    for path in _ingress_paths(spec):
        if "backend" in path:
            _set(path, "backend", _ingress_backend(path["backend"]))
        if path.get("pathType") is None:
            _set(path, "pathType", "ImplementationSpecific")


def _ingress_paths(spec: Document) -> Iterator[Document]:
    rules = spec.get("rules")
    if not isinstance(rules, list):
        return
    for rule in rules:
        paths = _map(_map(rule).get("http")).get("paths")
        if isinstance(paths, list):
            for path in paths:
                if isinstance(path, dict):
                    yield path


def _ingress_backend(backend: Any) -> Any:
    if not isinstance(backend, dict) or not backend.keys() & {"serviceName", "servicePort"}:
        return backend
    converted = _like(backend)
    for key, value in backend.items():
        if key not in ("serviceName", "servicePort"):
            _set(converted, key, value)
    port = backend.get("servicePort")
    if not port and not backend.get("serviceName"):
        # Go clients send port 0 for a backend that is not a service.
        return converted
    service: Document = {"name": backend.get("serviceName")}
    if port is not None:
        service["port"] = {"name": port} if isinstance(port, str) else {"number": port}
    _set(converted, "service", service)
    return converted


def _write_ingress(spec: Document) -> None:
    if "defaultBackend" in spec:
        spec["backend"] = spec.pop("defaultBackend")
    for holder in (spec, *_ingress_paths(spec)):
        backend = holder.get("backend", {})
        if (service := backend.pop("service", None)) is not None:
            port = service.get("port", {})
            backend["serviceName"] = service.get("name", "")
            backend["servicePort"] = port.get("name") or port.get("number", 0)


def _like(mapping: Document) -> Document:
    """Return an empty mapping that has the same position in the text as this one."""
    return MarkedDict(mapping.line) if isinstance(mapping, MarkedDict) else {}


def _set(mapping: Document, key: str, value: Any) -> None:
    """Set a key. In a mapping from a text, a new key gets the mapping's line, for error messages."""
    mapping[key] = value
    if isinstance(mapping, MarkedDict) and key not in mapping.marks:
        mapping.marks[key] = Mark(mapping.line, "")


def _map(value: Any) -> Document:
    return value if isinstance(value, dict) else {}


def _in_spec(edit: _Edit) -> _Edit:
    return lambda document: edit(_map(document.get("spec")))


class _Change(NamedTuple):
    """`read` turns an old document into a current one. `write` does the reverse, and is None if a current
    document needs no change for the old version."""

    read: _Edit
    write: _Edit | None = None


_DEFAULT_SELECTOR = _Change(_in_spec(_default_selector))
_ON_DELETE = _Change(_in_spec(_default_to_on_delete))
_AUTOSCALER_V1 = _Change(autoscaler_versions.read_v1, autoscaler_versions.write_v1)
_AUTOSCALER_V2BETA1 = _Change(autoscaler_versions.read_v2beta1, autoscaler_versions.write_v2beta1)
_BUDGET = _Change(_in_spec(_read_budget), _in_spec(_write_budget))
_ENDPOINT_SLICE = _Change(_read_endpoint_slice, _write_endpoint_slice)
_INGRESS = _Change(_in_spec(_read_ingress), _in_spec(_write_ingress))
#: Maps an old apiVersion and a kind to the current apiVersion, and to the change of fields if there is one.
_CONVERSIONS: dict[tuple[str, str], tuple[str, _Change | None]] = {
    ("apps/v1beta1", "Deployment"): ("apps/v1", _DEFAULT_SELECTOR),
    ("apps/v1beta1", "StatefulSet"): ("apps/v1", _ON_DELETE),
    ("apps/v1beta2", "DaemonSet"): ("apps/v1", None),
    ("apps/v1beta2", "Deployment"): ("apps/v1", None),
    ("apps/v1beta2", "ReplicaSet"): ("apps/v1", None),
    ("apps/v1beta2", "StatefulSet"): ("apps/v1", None),
    ("autoscaling/v1", "HorizontalPodAutoscaler"): ("autoscaling/v2", _AUTOSCALER_V1),
    ("autoscaling/v2beta1", "HorizontalPodAutoscaler"): ("autoscaling/v2", _AUTOSCALER_V2BETA1),
    ("autoscaling/v2beta2", "HorizontalPodAutoscaler"): ("autoscaling/v2", None),
    ("batch/v1beta1", "CronJob"): ("batch/v1", None),
    ("coordination.k8s.io/v1beta1", "Lease"): ("coordination.k8s.io/v1", None),
    ("discovery.k8s.io/v1beta1", "EndpointSlice"): ("discovery.k8s.io/v1", _ENDPOINT_SLICE),
    ("extensions/v1beta1", "DaemonSet"): ("apps/v1", _ON_DELETE),
    ("extensions/v1beta1", "Deployment"): ("apps/v1", _DEFAULT_SELECTOR),
    ("extensions/v1beta1", "Ingress"): ("networking.k8s.io/v1", _INGRESS),
    ("extensions/v1beta1", "NetworkPolicy"): ("networking.k8s.io/v1", None),
    ("extensions/v1beta1", "ReplicaSet"): ("apps/v1", _DEFAULT_SELECTOR),
    ("networking.k8s.io/v1beta1", "Ingress"): ("networking.k8s.io/v1", _INGRESS),
    ("networking.k8s.io/v1beta1", "IngressClass"): ("networking.k8s.io/v1", None),
    ("node.k8s.io/v1beta1", "RuntimeClass"): ("node.k8s.io/v1", None),
    ("policy/v1beta1", "PodDisruptionBudget"): ("policy/v1", _BUDGET),
    ("rbac.authorization.k8s.io/v1beta1", "ClusterRole"): ("rbac.authorization.k8s.io/v1", None),
    ("rbac.authorization.k8s.io/v1beta1", "ClusterRoleBinding"): ("rbac.authorization.k8s.io/v1", None),
    ("rbac.authorization.k8s.io/v1beta1", "Role"): ("rbac.authorization.k8s.io/v1", None),
    ("rbac.authorization.k8s.io/v1beta1", "RoleBinding"): ("rbac.authorization.k8s.io/v1", None),
    ("scheduling.k8s.io/v1beta1", "PriorityClass"): ("scheduling.k8s.io/v1", None),
    ("storage.k8s.io/v1beta1", "StorageClass"): ("storage.k8s.io/v1", None),
}
#: Each conversion as its old version, its kind and its current version.
CONVERTED = tuple(sorted((version, kind, today) for (version, kind), (today, _) in _CONVERSIONS.items()))
