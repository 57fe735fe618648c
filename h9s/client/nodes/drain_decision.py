"""Decides what the drain of a node has to do next. Pure.

`howbectl drain`, the web page's drain in the gateway, and a round of reboots all ask `decide_drain`. Each
reads the state and carries the decision out with its own permissions, so drains do not know of each other.

A drain evicts the pods, then waits until the replicated volumes have switched over, and at last removes the
node's drain guard. It is refused if the node was uncordoned, if its options do not allow to evict a pod, or
if the node has the last usable copy of a volume.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.network.paths import is_behind_bad_paths
from h9s.api.nodes.drain_guards import is_drain_guard
from h9s.api.volumes import storage
from h9s.api.volumes.last_copies import claims_of, kept_on, last_on
from h9s.client.nodes.drain_selection import DrainOptions, select_pods


class Copies(NamedTuple):
    """The replicated volumes that have a copy on a node."""

    #: The volumes that can do without the node.
    spared: Sequence[ReplicatedVolume] = ()
    #: The volumes whose last usable copy is on the node.
    last: Sequence[ReplicatedVolume] = ()
    #: A warning if the user may not read the volumes or the nodes, so that nothing was checked.
    warning: str = ""


@dataclass(frozen=True)
class DrainState:
    """A node during its drain, with all its pods and copies."""

    node: Node
    pods: Sequence[Pod]
    copies: Copies


@dataclass(frozen=True)
class DrainStep:
    """What a drain has to do now. The node is drained if there is nothing to refuse, evict or await."""

    #: Why the drain cannot go on.
    refusal: str = ""
    #: Whether that can pass by itself, as when the other copy of a volume catches up.
    may_pass: bool = False
    #: The pods that have yet to leave, including those that are stopping.
    leaving: Sequence[Pod] = ()
    #: The claims whose volumes have yet to switch over, as a text for a message.
    switching: str = ""
    #: Once the node is drained: its drain guard, which has to be removed.
    guard: Pod | None = None
    warnings: Sequence[str] = ()

    @property
    def is_drained(self) -> bool:
        """Whether the machine may be turned off."""
        return not (self.refusal or self.leaving or self.switching)


def copies_on(name: str, records: Iterable[ReplicatedVolume], nodes: Iterable[Node]) -> Copies:
    """Return those of the cluster's replicated volumes that have a copy on this node."""
    kept = kept_on(records, name)
    last = last_on(kept, name, nodes)
    return Copies([each for each in kept if each not in last], last)


def decide_drain(state: DrainState, uids: Collection[str], options: DrainOptions) -> DrainStep:
    """Return the next step of a drain that has cordoned its node.

    `uids` names the pods that the drain is about. It leaves out those that came after the cordon, because
    they tolerate it, and so would their replacements.
    """
    name, copies = state.node.metadata.name, state.copies
    if not state.node.spec.unschedulable and not options.dry_run:
        return DrainStep(refusal=f"somebody has uncordoned {name} during its drain")
    chosen = select_pods([pod for pod in state.pods if pod.metadata.uid in uids], options)
    if chosen.errors:
        return DrainStep(refusal=f"cannot drain node {name!r}: it has " + "; it has ".join(chosen.errors))
    if copies.last and not options.allow_last_copy:
        return DrainStep(refusal=_last_copy_refusal(name, copies, options), may_pass=True)

    warnings = [copies.warning, *chosen.warnings] if copies.warning else list(chosen.warnings)
    leaving = chosen.pods_to_evict
    if leaving and is_behind_bad_paths(state.node):
        # A drain is the advice for such a node, so it must end although the node reports nothing.
        warnings.append(f"the network of {name} is bad, so the drain does not wait for its pods to stop")
        leaving = tuple(pod for pod in leaving if not _is_left_stopping(pod, state.node))
    if leaving:
        return DrainStep(leaving=leaving, warnings=warnings)
    for records, fate in ((copies.spared, "have one copy"), (copies.last, "cannot be used")):
        if records:
            warnings.append(f"while {name} is off, these claims {fate}: {claims_of(records)}")
    if switching := _claims_switching_over(state):
        return DrainStep(switching=switching, warnings=warnings)
    # If the volumes could not be checked, the guard stays, and holds up other drains.
    guard = None if copies.warning else next(filter(is_drain_guard, state.pods), None)
    return DrainStep(guard=guard, warnings=warnings)


def _is_left_stopping(pod: Pod, node: Node) -> bool:
    """Return whether the pod is deleted, on a node that may never report its end."""
    return pod.metadata.HasField("deletion_timestamp") and is_behind_bad_paths(node)


def _last_copy_refusal(name: str, copies: Copies, options: DrainOptions) -> str:
    advice = "see `howbectl volume ls -A`"
    if options.last_copy_option:
        advice += f"; {options.last_copy_option} stops their pods"
    return (
        f"cannot drain node {name!r}: no other node that is ready and not cordoned has a current copy of "
        f"the claims {claims_of(copies.last)} ({advice})"
    )


def _claims_switching_over(state: DrainState) -> str:
    """Return the claims whose volumes can do without the node and are used by no pod there, but still have
    their primary on it."""
    used: set[tuple[str, str]] = set()
    for pod in state.pods:
        if not _is_left_stopping(pod, state.node):
            used.update((pod.metadata.namespace, claim) for claim in storage.claim_names(pod))
    return claims_of(
        each
        for each in state.copies.spared
        if each.status.primary == state.node.metadata.name
        and (each.spec.claim_namespace, each.spec.claim_name) not in used
    )
