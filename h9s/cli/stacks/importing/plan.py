"""Makes the plan of an import: which projects move, in which groups, and which are refused."""

from __future__ import annotations

import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import CronJob
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import StorageClass
from h9s.api import conditions
from h9s.api.volumes import replication, storage
from h9s.cli.stacks.importing.copying import discard_unused_claims
from h9s.cli.stacks.importing.engine import Engine
from h9s.cli.stacks.importing.host_folders import Replication
from h9s.cli.stacks.importing.project_plan import Planner, ProjectPlan, compare_with_docker
from h9s.cli.stacks.importing.records import Phase, Record
from h9s.cli.stacks.importing.selection import Group, Selection, Wishes
from h9s.client.cluster.backup_targets import why_no_backups
from h9s.client.cluster.releases import require_upgraded_servers
from h9s.client.retry import is_retriable
from h9s.errors import CommandError, H9sError
from h9s.stacks.installation.findings import Circumstances
from h9s.stacks.members import WORKLOAD_KINDS, Stack, list_labelled, plain_name, read_members
from h9s.stacks.ports import claims

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class Plan:
    """All that an import is going to do."""

    groups: Sequence[Group]
    #: The node that this machine is.
    node: str
    #: The projects that were asked for, or all if none was, that have moved earlier.
    moved: Sequence[str]
    warnings: Sequence[str]


async def make_plan(client: Client, engine: Engine, records: Mapping[str, Record], wishes: Wishes) -> Plan:
    """Return the plan. Raises H9sError if this machine cannot import anything, or an option is wrong."""
    await require_upgraded_servers(client, "stack import")
    nodes = (await client.list(Node)).items
    own_nodes = _own_nodes(nodes)
    classes = (await client.list(StorageClass)).items
    selection = Selection(await engine.containers(), records, await _removed(client, records), wishes)
    planner = Planner(
        client,
        engine,
        own_nodes,
        selection.containers,
        await _replication(client, classes, own_nodes[0], wishes),
        wishes.replace_volumes,
        wishes.timeout,
    )
    default_class = storage.default_class(classes) or StorageClass()
    circumstances = Circumstances(
        has_replicated_storage=default_class.provisioner == replication.PROVISIONER,
        with_loaded_images=[each.name for each in selection.found.values()],
        copied_files=selection.files_to_copy(),
    )

    for plan in selection.plans.values():
        if plan.refusals:
            continue
        with _refusing(plan):
            await compare_with_docker(plan, engine)
    checked = selection.check(circumstances)
    found_groups = selection.in_groups(checked)

    has_proxy = False
    for plan in (plan for group in found_groups for plan in group.plans):
        if plan.refusals:
            continue
        with _refusing(plan):
            stack = Stack(plan.found.name, plain_name(plan.found.name))
            if not wishes.dry_run:
                plan.warnings += await discard_unused_claims(client, stack, wishes.timeout)
            await planner.try_out(plan, stack, checked[plan.name], has_proxy=has_proxy)
            has_proxy = has_proxy or plan.conversion.record.proxy.runs

    selection.add_verdicts(found_groups, circumstances)
    warnings = []
    if len(nodes) == 1:
        warnings.append("the cluster has only this machine, so no stack survives it until you add others")
    if any(_publishes_ports(plan) for group in found_groups if group.can_move for plan in group.plans):
        warnings.append(
            "published ports answer at the addresses of all nodes, but no longer at 127.0.0.1, unless the"
            " files publish them there. A program of this machine that calls localhost needs another address"
        )
    return Plan(found_groups, own_nodes[0].metadata.name, selection.moved, warnings)


async def _removed(client: Client, records: Mapping[str, Record]) -> set[str]:
    """Return the imported projects whose stacks have been removed since."""
    moved = [each for each in records.values() if each.phase is Phase.MOVED]
    return {each.project for each in moved if not await read_members(client, each.deployed, WORKLOAD_KINDS)}


def _publishes_ports(plan: ProjectPlan) -> bool:
    return any(isinstance(each, Service) and claims(each) for each in plan.conversion.objects)


@contextmanager
def _refusing(plan: ProjectPlan) -> Iterator[None]:
    """Turn an error of the block into a refusal of the project. If the cluster is down, no plan is made."""
    try:
        yield
    except H9sError as error:
        if is_retriable(error):
            raise
        plan.refusals.append(error.message)


def _own_nodes(nodes: Sequence[Node]) -> list[Node]:
    """Return the nodes that this machine is, and that can take pods. Raises CommandError."""
    own = [node for node in nodes if _is_this_machine(node)]
    if not own:
        raise CommandError(
            "this machine is not a node of the cluster: run the import on the Docker host, after it has"
            " joined with `h9s server` or `h9s agent`"
        )
    usable = [node for node in own if conditions.is_true(node.status.conditions, "Ready")]
    usable = [node for node in usable if not node.spec.unschedulable]
    if not usable:
        name = own[0].metadata.name
        raise CommandError(f"this machine's node {name} takes no pods: see `howbectl why node/{name}`")
    return sorted(usable, key=lambda node: node.metadata.name)


def _is_this_machine(node: Node) -> bool:
    """Cloned machines have the same id, and machines at other sites may have the same address."""
    id_file = Path("/etc/machine-id")
    if id_file.exists() and id_file.read_text(encoding="ascii").strip() != node.status.node_info.machine_id:
        return False
    address = next((each.address for each in node.status.addresses if each.type == "InternalIP"), "")
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((address, 0))
        except OSError:
            return False
    return bool(address)


async def _replication(
    client: Client, classes: Sequence[StorageClass], node: Node, wishes: Wishes
) -> Replication | None:
    """Return what `--replicate-folders` needs, or None without that option. Raises CommandError."""
    if not wishes.replicate_folders:
        return None
    replicated = [each for each in classes if each.provisioner == replication.PROVISIONER]
    if not replicated:
        raise CommandError(
            "--replicate-folders needs replicated volumes, and the cluster has no class for them"
        )
    if refusal := replication.offer_of(node).refusal:
        raise CommandError(
            f"node {node.metadata.name} cannot have replicated volumes, so leave --replicate-folders out:"
            f" {refusal}"
        )
    if wishes.hide_from and not wishes.without_backups and (problem := await why_no_backups(client)):
        raise CommandError(
            f"--hide-from lets h9s' backups take over, but {problem}. To go on without, add --without-backups"
        )
    storage_class = storage.default_class(replicated) or min(replicated, key=lambda each: each.metadata.name)
    workloads = await list_labelled(client, (Deployment, StatefulSet, DaemonSet, CronJob, Pod), "", "")
    return Replication(storage_class.metadata.name, wishes.hide_from, wishes.without_backups, workloads)
