"""Warnings about values that several kinds have."""

from __future__ import annotations

import ipaddress
from collections.abc import Hashable, Iterable, Iterator, Sequence

from h9s._pb import core_pb2, placement_pb2, volumes_pb2
from h9s.api.cluster.components import CONTROL_PLANE_LABEL
from h9s.api.rules import check
from h9s.syntax import quantity

#: The most warnings that one object gets.
MAX_WARNINGS = 20
#: Labels of nodes, and those that have replaced them.
_OLD_LABELS = {
    "beta.kubernetes.io/arch": "kubernetes.io/arch",
    "beta.kubernetes.io/instance-type": "node.kubernetes.io/instance-type",
    "beta.kubernetes.io/os": "kubernetes.io/os",
    "failure-domain.beta.kubernetes.io/region": "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone": "topology.kubernetes.io/zone",
    "node-role.kubernetes.io/master": CONTROL_PLANE_LABEL,
}


def repeated(items: Iterable[Hashable]) -> Iterator[tuple[int, int]]:
    """Yield the position of each item that repeats an earlier one, with the position of the first."""
    first: dict[Hashable, int] = {}
    for index, item in enumerate(items):
        if first.setdefault(item, index) != index:
            yield index, first[item]


def fractional_bytes(
    resources: core_pb2.ResourceRequirements | volumes_pb2.VolumeResourceRequirements, path: str
) -> Iterator[str]:
    """Yield a warning for each amount that is not a whole number of bytes, such as `100m`.

    `path` leads to the container or the claim that has the resources.
    """
    is_claim = isinstance(resources, volumes_pb2.VolumeResourceRequirements)
    byte_resources = ("storage",) if is_claim else ("memory", "ephemeral-storage")
    for field, amounts in (("limits", resources.limits), ("requests", resources.requests)):
        for name in byte_resources:
            text = amounts.get(name)
            if not text or check.amount("", text):
                # The amount is missing, or it is invalid and validation reports it.
                continue
            value = quantity.parse(text)
            if value.denominator != 1:
                # So small an amount suggests that `m` was written in place of `Mi`.
                hint = "; m is a thousandth, Mi a mebibyte" if value < 1024 else ""
                yield f"{path}.resources.{field}[{name}]: {text} is not a whole number of bytes{hint}"


def node_label(key: str, path: str, values: Sequence[str] = ()) -> Iterator[str]:
    """Yield warnings about a node label that Kubernetes has replaced, and about values that only other
    clusters give a label."""
    if key == CONTROL_PLANE_LABEL and values and "true" not in values:
        yield (
            f'{path}: h9s gives its servers this label with the value "true", as k3s does; '
            "use that value, or the operator Exists or DoesNotExist"
        )
    if key in _OLD_LABELS:
        yield f"{path}: the label {key} is deprecated; use {_OLD_LABELS[key]}"


def node_selector(selector: placement_pb2.NodeSelector, path: str) -> Iterator[str]:
    """Yield the warnings about the labels in all terms of a node selector."""
    for index, term in enumerate(selector.node_selector_terms):
        for number, requirement in enumerate(term.match_expressions):
            place = f"{path}.nodeSelectorTerms[{index}].matchExpressions[{number}].key"
            yield from node_label(requirement.key, place, requirement.values)


def node_preference(term: placement_pb2.NodeSelectorTerm, path: str) -> Iterator[str]:
    """Yield the warnings about the labels in a preferred term. Its values get none, because the pod is
    placed even if no node has them."""
    for index, requirement in enumerate(term.match_expressions):
        yield from node_label(requirement.key, f"{path}.matchExpressions[{index}].key")


def address(text: str, path: str) -> Iterator[str]:
    """Yield a warning if the text is an IPv6 address that programs would write differently."""
    if ":" in text and check.is_ip_address(text):
        usual = str(ipaddress.ip_address(text))
        if usual != text:
            yield f"{path}: write {text} as {usual}"


def block(text: str, path: str) -> Iterator[str]:
    """Yield a warning if the text is a CIDR block that has bits set beyond its prefix length."""
    # `check.cidr` returns errors, so this skips an invalid block. Validation reports it.
    if text and not check.cidr("", text):
        given = ipaddress.ip_interface(text)
        if given.ip != given.network.network_address:
            yield f"{path}: {text} means all of {given.network}, not only {given.ip}"
