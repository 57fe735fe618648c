"""Judges the conditions of this machine's node, for `h9s doctor` and for the wait after a start. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.cluster.components import INGRESS_CONTROLLER_READY, PROCESS_HUNG, READY, SERVICE_PROXY_READY
from h9s.api.volumes import pools
from h9s.diagnosis.nodes import bad_conditions, of_condition, of_version
from h9s.diagnosis.verdict import Verdict, fault, warning

#: The reason of a condition that the node is about to decide.
_PROBING = "Probing"
_LOOK_CLOSER = "run `howbectl describe node {}` and `journalctl -u h9s` for details"


def node_findings(node: core_pb2.Node, *, has_ingress: bool, memory_users: str = "") -> Iterator[Verdict]:
    """Yield a finding for each bad condition of the node. `has_ingress` says that howbe-ingress is to run
    here. `memory_users` names the largest processes outside pods."""
    for each in bad_conditions(node, has_ingress=has_ingress):
        if each.type in (PROCESS_HUNG, pools.CONDITION):
            # The checks of the processes and of the pools find the same on this machine itself.
            continue
        # The condition of an ingress controller stays on the node after the ingress is turned off.
        if has_ingress or each.type != INGRESS_CONTROLLER_READY:
            step = of_condition(node.metadata.name, each, otherwise=_LOOK_CLOSER).next_step
            # The node copes with pressure by itself, and others may add conditions of their own.
            finding = fault if each.type.endswith(("Ready", "Unavailable")) else warning
            cause = f"{each.type} is {each.status}: {each.message or each.reason}"
            if each.details.outside_pods and memory_users:
                cause += f"; the largest processes there are {memory_users}"
                step = "stop or limit the program that holds the memory; if none does, see `df -t tmpfs`"
            yield finding(cause, step)


def old_node_findings(nodes: Iterable[core_pb2.Node]) -> Iterator[Verdict]:
    """Yield a warning for each node that is older than the previous release."""
    for node in nodes:
        if verdict := of_version(node):
            yield warning(f"{node.metadata.name} is too old: {verdict.cause}", verdict.next_step)


def missing_from_node(node: core_pb2.Node, *, has_ingress: bool, awaits_proxies: bool = True) -> str:
    """Return what keeps a node that has just started from serving, or "". Without `awaits_proxies`, nothing
    needs to be known of howbe-proxy and howbe-ingress."""
    if findings := [one.cause for one in node_findings(node, has_ingress=has_ingress) if not one.is_warning]:
        return f"its node, where {'; '.join(findings)}"
    proxies = [SERVICE_PROXY_READY, *([INGRESS_CONTROLLER_READY] if has_ingress else [])]
    expected = [READY, *(proxies if awaits_proxies else [])]
    absent: list[str] = [kind for kind in expected if not conditions.is_true(node.status.conditions, kind)]
    # A condition that is still being probed may turn out bad, so it is waited for too.
    absent += [one.type for one in node.status.conditions if one.reason == _PROBING]
    return f"its node to report {', '.join(absent)}" if absent else ""
