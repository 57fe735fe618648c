"""Judges a node whose paths to other machines are bad."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.core_pb2 import Node
from h9s._pb.meta_pb2 import Condition
from h9s.api.cluster import components
from h9s.api.network import paths
from h9s.diagnosis.verdict import State, Subject, Verdict, condition

_STATES = {
    paths.PACKET_LOSS: State.PACKET_LOSS,
    paths.LARGE_PACKETS_LOST: State.WRONG_MTU,
    paths.DEAF: State.DEAF,
}


def repair_step(node: str, *, is_mtu: bool, machine: str) -> str:
    """Return what to do about the bad network of a machine. `machine` is how the text refers to it, and
    `node` is the name of its node, or "" if it has none."""
    if is_mtu:
        step = f"give the network interface of {machine} and its switch port the same MTU"
    else:
        step = f"check the cable, the switch port and the network interface of {machine}"
    return f"{step}; if that takes a while, move its pods away with `howbectl drain {node}`" if node else step


def of_impaired_paths(node: str, found: Condition) -> Verdict:
    """Return the verdict on a node's condition `PATHS_IMPAIRED`."""
    step = repair_step(node, is_mtu=found.reason == paths.LARGE_PACKETS_LOST, machine=node)
    return Verdict("warning", _STATES.get(found.reason, "Bad network"), found.message, step)


def of_lost_paths(node: Node) -> Verdict | None:
    """Return the verdict on a node that is not ready, if its paths are the cause. Otherwise return None."""
    impaired = condition(node, paths.PATHS_IMPAIRED, "True")
    ready = condition(node, components.READY)
    if impaired is None or ready is None:
        return None
    verdict = of_impaired_paths(node.metadata.name, impaired)._replace(level="error")
    if ready.reason == components.BAD_NETWORK:
        outlook = f"It counts as lost until its paths have been good for {paths.RECOVERY_SECONDS:g} s"
        return verdict._replace(cause=f"{verdict.cause}. {outlook}")
    if ready.reason in (components.NODE_SILENT, components.HOWBELET_UNRESPONSIVE):
        return verdict._replace(cause=f"its heartbeats do not arrive, and before that: {verdict.cause}")
    return None


def unexplained_servers(
    servers: Sequence[tuple[Subject, Verdict]], others: Sequence[tuple[Subject, Verdict]]
) -> list[tuple[Subject, Verdict]]:
    """Return the verdicts on servers, without the warnings about those whose node is lost for its paths. Such
    a server does not answer, but it is neither off nor hung."""
    lost = set()
    for subject, verdict in others:
        if subject.kind == "Node" and verdict.level == "error" and verdict.state in _STATES.values():
            lost.add(subject.name)
    return [(subject, each) for subject, each in servers if subject.name not in lost or each.level == "error"]
