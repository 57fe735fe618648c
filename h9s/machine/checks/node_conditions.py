"""Judges the conditions of this machine's node by their names, so that new ones need no change here. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from h9s._pb import core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.components import INGRESS_CONTROLLER_READY, LIVENESS, READY, SERVICE_PROXY_READY
from h9s.diagnosis.verdict import Verdict, fault, warning

#: The reason of a condition that the node is about to decide.
_PROBING = "Probing"


def node_findings(node: core_pb2.Node, *, has_ingress: bool) -> Iterator[Verdict]:
    """One for each bad condition. `has_ingress`: howbe-ingress is to run here."""
    name = node.metadata.name
    for condition in node.status.conditions:
        # That of an ingress controller outlasts it.
        if _is_bad(condition) and (has_ingress or condition.type != INGRESS_CONTROLLER_READY):
            yield (warning if not condition.type.endswith(("Ready", "Unavailable")) else fault)(
                f"{condition.type} is {condition.status}: {condition.message or condition.reason}",
                f"`howbectl describe node {name}` and `journalctl -u h9s` say more",
            )


def missing_from_node(node: core_pb2.Node, *, has_ingress: bool, awaits_proxies: bool = True) -> str:
    """What keeps a node that has just started from serving, or "". Without `awaits_proxies`, nothing needs
    to be known of howbe-proxy and howbe-ingress."""
    if findings := [one.cause for one in node_findings(node, has_ingress=has_ingress) if not one.is_warning]:
        return f"its node, where {'; '.join(findings)}"
    proxies = [SERVICE_PROXY_READY, *([INGRESS_CONTROLLER_READY] if has_ingress else [])]
    expected = [READY, *(proxies if awaits_proxies else [])]
    absent: list[str] = [kind for kind in expected if not conditions.is_true(node.status.conditions, kind)]
    absent += [one.type for one in node.status.conditions if one.reason == _PROBING]
    return f"its node to report {', '.join(absent)}" if absent else ""


def _is_bad(condition: meta_pb2.Condition) -> bool:
    if not condition.type.endswith("Ready"):
        return condition.status == "True"
    # Where the apiservers judge, Unknown means silence; where the node does, that it has not tried yet.
    return condition.status == "False" or (condition.status != "True" and condition.type in LIVENESS)
