"""The plan of a reboot or a drill. howbectl shows it first, and the cluster makes it again when it acts."""

from __future__ import annotations

import copy
from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from itertools import filterfalse
from typing import TYPE_CHECKING

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.maintenance_pb2 import MaintenanceSpec
from h9s._pb.plans_pb2 import PlanFinding, PlanResponse
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.api.details import Fault
from h9s.api.machines.maintenance import DRILL
from h9s.api.workloads import pods
from h9s.client import operations, previous_release
from h9s.client.nodes.drain_selection import DrainOptions, DrainSelection, select_pods
from h9s.presentation import plans

if TYPE_CHECKING:
    from h9s.client.client import Client


def restart_sequence(cluster: ClusterStatusResponse, nodes: Iterable[Node]) -> list[str]:
    """Return all machines in the order of reboots and upgrades: the servers, with the leader as the last of
    them, and then the workers. Workers that are not ready come last."""
    leader = cluster.leader_id or cluster.replica_id
    servers = sorted((each.id for each in cluster.replicas), key=lambda name: (name == leader, name))
    workers = sorted(
        (not conditions.is_true(node.status.conditions, READY), node.metadata.name)
        for node in nodes
        if node.metadata.name not in servers
    )
    return [*servers, *(name for _, name in workers)]


def drain_options(spec: MaintenanceSpec) -> DrainOptions:
    """Return the options of the drain before a reboot."""
    options = DrainOptions(
        ignore_daemon_sets=True,
        delete_empty_dir_data=spec.delete_empty_dir_data,
        force=spec.force,
        only_durable_data=True,
        last_copy_option="",
    )
    if spec.HasField("not_after"):
        # The reboot window sets `not_after`, so messages must name its setting, and not a command's flag.
        options = replace(options, data_option="the setting rebootWindow.deleteEmptyDirData")
    return options


def evictions_for(spec: MaintenanceSpec, node_pods: Iterable[Pod]) -> DrainSelection:
    """Choose the pods that leave a node before its reboot. Those that have ended stay, with their logs."""
    return select_pods(filterfalse(pods.is_terminal, node_pods), drain_options(spec))


def eviction_refusal(spec: MaintenanceSpec, machine: str, node_pods: Iterable[Pod]) -> str:
    """Return why the options do not allow to evict these pods of a machine, or ""."""
    if spec.action == DRILL:
        return ""
    errors = "; it has ".join(evictions_for(spec, node_pods).errors)
    return f"{machine} has {errors}" if errors else ""


async def plan_absence(
    client: Client, spec: MaintenanceSpec, machine: str, node: Node | None
) -> PlanResponse:
    """Plan the loss of a machine, after its drain if it is to reboot. `node` is None for a server that
    runs no pods."""
    changes = []
    if spec.action != DRILL and node is not None:
        cordoned = copy.deepcopy(node)
        cordoned.spec.unschedulable = True
        node_pods = (await client.list(Pod, field_selector=f"spec.nodeName={machine}")).items
        leaving = evictions_for(spec, node_pods).pods_to_evict
        changes = [operations.update(cordoned), *map(operations.evict, leaving)]
    return await client.plan(changes, without_nodes=[machine])


def predicted(spec: MaintenanceSpec, plan: PlanResponse) -> list[PlanFinding]:
    """Return what users will notice while the machine is away."""
    if spec.action == DRILL:
        return list(plan.losses[0].findings)
    # The drain has moved the pods, so only these findings still apply when the machine goes off.
    off = (each for each in plan.losses[0].findings if each.reason in ("NoMajority", "AddressLost"))
    # A plan evicts all pods at once, but a reboot evicts the pods of a workload one at a time. So a workload
    # with several pods on the machine does not pause, even if the plan says so.
    ending = Counter(plans.title(each.workload) for each in plan.change.pods if each.fate == plans.ENDS)
    drained = (
        it for it in plan.change.findings if it.reason != "Pauses" or ending[plans.title(it.object)] < 2
    )
    return [*drained, *off]


def plan_refusal(spec: MaintenanceSpec, plan: PlanResponse, node: Node | None) -> str:
    """Return why the machine must be left alone, or ""."""
    loss = plan.losses[0]
    machine = loss.nodes[0]
    if spec.action == DRILL and 2 * loss.voters_left <= loss.voters:
        return (
            f"the majority would be lost: without {machine}, {loss.voters_left} of {loss.voters} servers work"
        )
    # A pod that cannot be evicted rules the machine out. A problem of another object does so only if the
    # node was cordoned before, because it then stays cordoned and the problem lasts.
    for each in plans.problems(plan.change):
        if each.object.kind == "Pod":
            if each.reason == "Blocked":
                refusal = f"{machine} cannot be drained: {plans.sentence(each)}"
                fault = each.fault if each.HasField("fault") else previous_release.fault_of_finding(each)
                if fault == Fault.DISRUPTION_BUDGET:
                    refusal += ". Add replicas or relax the budget, which `howbectl get pdb -A` shows"
                return refusal
        elif node is not None and node.spec.unschedulable:
            return (
                f"{machine} would stay cordoned, and then {plans.sentence(each)}. "
                f"Run `howbectl uncordon {machine}` first"
            )
    return ""
