"""ResourceQuota: how much of a quota an object uses, and which objects a quota counts.

Amounts are fractions that are rounded up to whole billionths, so that adding and subtracting them is exact.
A parameter `hard` has the names of the resources that a quota limits, which are the keys of its `spec.hard`.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping
from fractions import Fraction

from h9s._pb import config_pb2, core_pb2, services_pb2, volumes_pb2
from h9s.api import conditions
from h9s.api.kinds import KINDS, ApiObject, Kind, is_custom_group, kind_of
from h9s.api.volumes import host_folders, storage
from h9s.api.workloads import pods, resize
from h9s.api.workloads.pods import resource_limits, resource_requests
from h9s.syntax import names, quantity
from h9s.syntax.quantity import ResourceList, parse_resource_list

TERMINATING, NOT_TERMINATING = "Terminating", "NotTerminating"
BEST_EFFORT, NOT_BEST_EFFORT = "BestEffort", "NotBestEffort"
PRIORITY_CLASS, CROSS_NAMESPACE_AFFINITY = "PriorityClass", "CrossNamespacePodAffinity"
SCOPES = (
    TERMINATING,
    NOT_TERMINATING,
    BEST_EFFORT,
    NOT_BEST_EFFORT,
    PRIORITY_CLASS,
    CROSS_NAMESPACE_AFFINITY,
)

_BILLION = 10**9
_POD = kind_of(core_pb2.Pod)
_CLAIM = kind_of(volumes_pb2.PersistentVolumeClaim)
_COMPUTE = ("cpu", "memory", "ephemeral-storage")
_STORAGE_CLASS = ".storageclass.storage.k8s.io/"
#: Kinds that a quota can also count by their plain plural, such as `secrets` for `count/secrets`.
_BY_PLURAL = frozenset(
    {
        "configmaps",
        "persistentvolumeclaims",
        "replicationcontrollers",
        "resourcequotas",
        "secrets",
        "services",
    }
)
_COUNTS = frozenset({"pods", "services.loadbalancers", "services.nodeports", *_BY_PLURAL})


def usage(message: ApiObject) -> ResourceList:
    """Return how much the object uses of every resource that quotas may limit."""
    if is_free(message):
        return {}
    kind = kind_of(message)
    used: ResourceList = {count_resource(kind): Fraction(1)}
    if kind.plural in _BY_PLURAL and not kind.group:
        used[kind.plural] = Fraction(1)
    if isinstance(message, core_pb2.Pod):
        used |= _usage_of_pod(message)
    elif isinstance(message, volumes_pb2.PersistentVolumeClaim):
        used |= _usage_of_claim(message)
    elif isinstance(message, services_pb2.Service):
        used |= _usage_of_service(message)
    return {name: _rounded_up(amount) for name, amount in used.items() if amount}


def is_free(message: ApiObject | None) -> bool:
    """Return whether the object is the claim of a host folder that is still on its machine, which uses none
    of the cluster's storage."""
    return isinstance(message, volumes_pb2.PersistentVolumeClaim) and host_folders.is_tie(message)


def charged(quota: config_pb2.ResourceQuota, message: ApiObject | None) -> ResourceList:
    """Return how much of the quota the object uses; nothing if it is not in the quota's scopes."""
    if message is None or not in_scope(quota, message):
        return {}
    hard = quota.spec.hard
    return {name: amount for name, amount in usage(message).items() if name in hard}


def missing(quota: config_pb2.ResourceQuota, message: ApiObject) -> list[str]:
    """Return the requests and limits that the object must set because the quota limits them, with the
    containers that lack them. As in Kubernetes, a pod that sets `spec.resources` lacks none."""
    if not isinstance(message, core_pb2.Pod) or not in_scope(quota, message):
        return []
    if pods.has_own_resources(message.spec):
        return []
    lacking = []
    for name in sorted(quota.spec.hard):
        part, _, resource = name.partition(".")
        if part not in ("requests", "limits"):
            part = "requests"
            resource = name
        if resource not in _COMPUTE:
            continue
        containers_without = []
        for container in (*message.spec.init_containers, *message.spec.containers):
            amounts = container.resources.limits if part == "limits" else container.resources.requests
            if resource not in amounts:
                containers_without.append(container.name)
        if containers_without:
            lacking.append(f"{name} of {', '.join(containers_without)}")
    return lacking


def in_scope(quota: config_pb2.ResourceQuota, message: ApiObject) -> bool:
    """Return whether the quota counts such objects. A quota with scopes only counts pods."""
    selected = quota.spec.scope_selector.match_expressions
    if not quota.spec.scopes and not selected:
        return True
    if not isinstance(message, core_pb2.Pod):
        return False
    return all(_has_scope(message, scope) for scope in quota.spec.scopes) and all(
        _meets(message, requirement) for requirement in selected
    )


def counted_kinds(hard: Iterable[str]) -> list[Kind]:
    """Return the built-in kinds whose objects can use these resources."""
    return [kind for kind in KINDS if kind.namespaced and any(_concerns(kind, name) for name in hard)]


def counted_custom_kinds(hard: Collection[str], custom_kinds: Iterable[Kind]) -> list[Kind]:
    """Return the custom kinds whose count is among these resources. Their objects use nothing else."""
    return [kind for kind in custom_kinds if kind.namespaced and count_resource(kind) in hard]


def count_resource(kind: Kind) -> str:
    """Return the resource that counts a kind's objects, such as `count/deployments.apps`."""
    return f"count/{kind.resource}"


def is_count(resource: str) -> bool:
    """Return whether the resource is a number of objects, which must be whole."""
    return resource in _COUNTS or resource.startswith("count/") or resource.endswith("persistentvolumeclaims")


def is_of_pods(resource: str) -> bool:
    """Return whether the resource is one that pods use."""
    return _concerns(_POD, resource)


def is_known(resource: str) -> bool:
    """Return whether a quota can limit the resource. A custom kind need not be defined yet."""
    if resource.startswith("count/"):
        plural, _, group = resource.removeprefix("count/").partition(".")
        if is_custom_group(group):
            return not (names.dns_label_problem(plural) or names.dns_subdomain_problem(group))
        return any(kind.namespaced and count_resource(kind) == resource for kind in KINDS)
    return any(_concerns(kind, resource) for kind in KINDS if kind.namespaced)


def texts(held: Mapping[str, Fraction]) -> dict[str, str]:
    """Return amounts as they are written in a status."""
    return {name: quantity.format_amount(name, amount) for name, amount in held.items()}


def _rounded_up(amount: Fraction) -> Fraction:
    """Round an amount up to whole billionths."""
    if not _BILLION % amount.denominator:
        return amount
    return Fraction(math.ceil(amount * _BILLION), _BILLION)


def _concerns(kind: Kind, resource: str) -> bool:
    """Return whether objects of the kind can use this resource of a quota."""
    if resource == count_resource(kind):
        return True
    if kind is _CLAIM:
        return resource in ("persistentvolumeclaims", "requests.storage") or _STORAGE_CLASS in resource
    if kind is _POD:
        return resource == "pods" or _is_compute(resource)
    if kind.plural == "services" and resource.startswith("services."):
        return resource in _COUNTS
    return not kind.group and kind.plural == resource and resource in _BY_PLURAL


def _is_compute(resource: str) -> bool:
    """Return whether a quota's resource limits the requests or limits of pods, such as `limits.cpu`."""
    part, _, rest = resource.partition(".")
    if part in ("requests", "limits") and rest:
        return rest in _COMPUTE or rest.startswith("hugepages-") or ("/" in rest and part == "requests")
    return resource in _COMPUTE or resource.startswith("hugepages-")


def _is_leaving(pod: core_pb2.Pod) -> bool:
    """Return whether the pod is on its way out.

    An eviction writes its condition before it deletes the pod.
    """
    return not pods.is_active(pod) or conditions.is_true(pod.status.conditions, "DisruptionTarget")


def _usage_of_pod(pod: core_pb2.Pod) -> ResourceList:
    # A pod that was evicted from a lost node stays until the node is back. It does not count, because its
    # replacement needs its share of the quota.
    if pods.is_terminal(pod) or (pod.status.reason == pods.NODE_LOST and _is_leaving(pod)):
        return {}
    used: ResourceList = {"pods": Fraction(1)}
    # During a resize, the larger of the old and the new amounts counts.
    pod = resize.at_its_largest(pod)
    for name, amount in resource_requests(pod).items():
        used[f"requests.{name}"] = amount
        # A quota may write `cpu` for `requests.cpu`, but not for a resource with a domain.
        if "/" not in name:
            used[name] = amount
    for name, amount in resource_limits(pod).items():
        used[f"limits.{name}"] = amount
    return used


def _usage_of_claim(claim: volumes_pb2.PersistentVolumeClaim) -> ResourceList:
    size = parse_resource_list(claim.spec.resources.requests).get("storage", Fraction(0))
    used: ResourceList = {"requests.storage": size}
    if name := storage.class_of(claim):
        used[f"{name}{_STORAGE_CLASS}requests.storage"] = size
        used[f"{name}{_STORAGE_CLASS}persistentvolumeclaims"] = Fraction(1)
    return used


def _usage_of_service(service: services_pb2.Service) -> ResourceList:
    spec = service.spec
    if spec.type not in ("LoadBalancer", "NodePort"):
        return {}
    is_load_balancer = spec.type == "LoadBalancer"
    declines_node_ports = (
        spec.HasField("allocate_load_balancer_node_ports") and not spec.allocate_load_balancer_node_ports
    )
    has_node_ports = not (is_load_balancer and declines_node_ports)
    ports = len(spec.ports) if has_node_ports else sum(port.node_port != 0 for port in spec.ports)
    return {
        "services.loadbalancers": Fraction(1 if is_load_balancer else 0),
        "services.nodeports": Fraction(ports),
    }


def _has_scope(pod: core_pb2.Pod, scope: str) -> bool:
    if scope in (TERMINATING, NOT_TERMINATING):
        return pod.spec.HasField("active_deadline_seconds") is (scope == TERMINATING)
    if scope in (BEST_EFFORT, NOT_BEST_EFFORT):
        return (pods.qos_class(pod) == "BestEffort") is (scope == BEST_EFFORT)
    if scope == PRIORITY_CLASS:
        return bool(pod.spec.priority_class_name)
    return scope == CROSS_NAMESPACE_AFFINITY and _has_cross_namespace_affinity(pod)


def _meets(pod: core_pb2.Pod, requirement: config_pb2.ScopedResourceSelectorRequirement) -> bool:
    if requirement.scope_name != PRIORITY_CLASS:
        return _has_scope(pod, requirement.scope_name) is (requirement.operator != "DoesNotExist")
    name = pod.spec.priority_class_name
    match requirement.operator:
        case "In":
            return name in requirement.values
        case "NotIn":
            return name not in requirement.values
        case "DoesNotExist":
            return not name
    return bool(name)


def _has_cross_namespace_affinity(pod: core_pb2.Pod) -> bool:
    affinity = pod.spec.affinity
    for part in (affinity.pod_affinity, affinity.pod_anti_affinity):
        terms = [
            *part.required_during_scheduling_ignored_during_execution,
            *(w.pod_affinity_term for w in part.preferred_during_scheduling_ignored_during_execution),
        ]
        if any(term.namespaces or term.HasField("namespace_selector") for term in terms):
            return True
    return False
