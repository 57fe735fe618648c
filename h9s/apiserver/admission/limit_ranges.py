"""LimitRange: default requests and limits of containers, and their minimum and maximum. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, MutableMapping, Sequence
from fractions import Fraction

from h9s._pb import config_pb2, core_pb2, volumes_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.rules import pod_resources
from h9s.api.scheduling import quotas
from h9s.api.workloads import pods
from h9s.api.workloads.pods import resource_limits, resource_requests
from h9s.syntax import quantity
from h9s.syntax.quantity import ResourceList, parse_resource_list

LIMIT_RANGE = kind_of(config_pb2.LimitRange)
CONTAINER, POD, CLAIM = "Container", "Pod", "PersistentVolumeClaim"

LimitRanges = Sequence[config_pb2.LimitRange]


def set_resource_defaults(pod: core_pb2.Pod, ranges: LimitRanges) -> bool:
    """Set the requests and limits that the containers of a valid pod leave open, and its QoS class, in place.

    The first range that has a default wins. Return whether anything changed, in which case the pod must be
    validated again.
    """
    before = len(_resource_names(pod))
    fill(pod, ranges)
    changed = len(_resource_names(pod)) != before
    if changed:
        pod_resources.set_defaults(pod.spec)
        pod.status.qos_class = pods.qos_class(pod)
    return changed


def fill(pod: core_pb2.Pod, ranges: LimitRanges) -> None:
    """Set the requests and limits that the containers leave open, in place. Unlike `set_resource_defaults`,
    change nothing else."""
    for item in _items(ranges, CONTAINER):
        for container in (*pod.spec.containers, *pod.spec.init_containers):
            resources = container.resources
            _fill(resources.limits, item.default)
            _fill(resources.requests, item.default_request)


def _resource_names(pod: core_pb2.Pod) -> list[str]:
    return [
        name
        for container in (*pod.spec.containers, *pod.spec.init_containers)
        for name in (*container.resources.limits, *container.resources.requests)
    ]


def _fill(amounts: MutableMapping[str, str], given: Mapping[str, str]) -> None:
    for name in given:
        if name not in amounts:
            amounts[name] = given[name]


def violations(message: ApiObject, ranges: LimitRanges) -> list[str]:
    """Return how a valid pod or claim violates the limits."""
    if isinstance(message, core_pb2.Pod):
        return _violations_of_pod(message, ranges)
    # The claim of a host folder uses none of the cluster's storage, so no limit applies to it.
    if isinstance(message, volumes_pb2.PersistentVolumeClaim) and not quotas.is_free(message):
        requests = parse_resource_list(message.spec.resources.requests)
        return [
            violation
            for item in _items(ranges, CLAIM)
            for violation in (
                *_below_minimum(CLAIM, parse_resource_list(item.min), requests, {}),
                *_above_maximum(CLAIM, parse_resource_list(item.max), requests, requests),
            )
        ]
    return []


def _violations_of_pod(pod: core_pb2.Pod, ranges: LimitRanges) -> list[str]:
    found: list[str] = []
    for item in _items(ranges, CONTAINER):
        for container in (*pod.spec.init_containers, *pod.spec.containers):
            resources = container.resources
            found += _violations(
                item, parse_resource_list(resources.requests), parse_resource_list(resources.limits)
            )
    for item in _items(ranges, POD):
        found += _violations(item, resource_requests(pod), resource_limits(pod))
    return list(dict.fromkeys(found))


def _items(ranges: LimitRanges, wanted: str) -> Iterable[config_pb2.LimitRangeItem]:
    return (item for found in ranges for item in found.spec.limits if item.type == wanted)


def _violations(item: config_pb2.LimitRangeItem, requests: ResourceList, limits: ResourceList) -> list[str]:
    return [
        *_below_minimum(item.type, parse_resource_list(item.min), requests, limits),
        *_above_maximum(item.type, parse_resource_list(item.max), requests, limits),
        *_above_ratio(item.type, item.max_limit_request_ratio, requests, limits),
    ]


def _below_minimum(
    of: str, least: ResourceList, requests: ResourceList, limits: ResourceList
) -> Iterable[str]:
    for name, bound in least.items():
        rule = f"minimum {name} usage per {of} is {quantity.format_amount(name, bound)}"
        if name not in requests:
            yield f"{rule}, but no request is given"
        elif requests[name] < bound:
            yield f"{rule}, but the request is {quantity.format_amount(name, requests[name])}"
        if name in limits and limits[name] < bound:
            yield f"{rule}, but the limit is {quantity.format_amount(name, limits[name])}"


def _above_maximum(
    of: str, most: ResourceList, requests: ResourceList, limits: ResourceList
) -> Iterable[str]:
    """Yield a violation for each amount above `most`. A claim has only requests, so its caller passes the
    same object as `requests` and as `limits`."""
    for name, bound in most.items():
        rule = f"maximum {name} usage per {of} is {quantity.format_amount(name, bound)}"
        if name not in limits:
            yield f"{rule}, but no limit is given"
        elif limits[name] > bound:
            what = "request" if limits is requests else "limit"
            yield f"{rule}, but the {what} is {quantity.format_amount(name, limits[name])}"
        if limits is not requests and requests.get(name, Fraction(0)) > bound:
            yield f"{rule}, but the request is {quantity.format_amount(name, requests[name])}"


def _above_ratio(
    of: str, ratios: Mapping[str, str], requests: ResourceList, limits: ResourceList
) -> Iterable[str]:
    for name, text in ratios.items():
        rule = f"maximum ratio of {name} limit to request per {of} is {text}"
        request = requests.get(name, Fraction(0))
        limit = limits.get(name, Fraction(0))
        if not request or not limit:
            yield f"{rule}, but no {'limit' if request else 'request'} is given"
        elif limit / request > quantity.parse(text):
            yield f"{rule}, but the ratio is {float(limit / request):g}"
