"""What a deploy checks after the cluster has accepted its objects in a dry run."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Node
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import Service
from h9s.api.ingress import ingress_classes
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action
from h9s.api.objects import object_name
from h9s.api.stacks.stack_labels import is_proxy, requires_client_address
from h9s.client.reporter import Reporter
from h9s.errors import ForbiddenError, RefusedError
from h9s.stacks import data, proxies
from h9s.stacks.deploying.devices import missing_devices
from h9s.stacks.deploying.existing import Existing
from h9s.stacks.deploying.plan import DeployPlan
from h9s.stacks.members import Stack, Workload
from h9s.stacks.networks import unshared_networks
from h9s.stacks.ports import (
    claims,
    hidden_client_addresses,
    host_port_conflict,
    ingress_conflict,
    port_conflict,
)

if TYPE_CHECKING:
    from h9s.client.client import Client


async def check_plan(
    client: Client, existing: Existing, objects: Sequence[ApiObject], plan: DeployPlan, reporter: Reporter
) -> None:
    """Raise RefusedError if a port is taken, and warn of what would not work as the user expects.

    `objects` are the converted ones. `plan` has the answer of the dry run.
    """
    stack = existing.stack
    for doubt in plan.ties.warnings:
        reporter.warn(doubt)
    await _check_ports(client, stack, plan, reporter)
    await _check_ports_on_nodes(client, plan, reporter)
    if any(isinstance(each, Ingress) for each in objects):
        await _check_ingresses(client, stack, reporter)
    for warning in (
        *await unshared_networks(client, stack, objects),
        *await proxies.effects_on_others(client, stack, plan.steps),
        *await missing_devices(client, objects),
        *data.maybe_hidden(existing.members, objects),
    ):
        reporter.warn(warning)


def _publishing_services(plan: DeployPlan) -> list[Service]:
    """Return the Services that the deploy writes, and that publish a port on the nodes."""
    written = (step.message for step in plan.stored_steps() if step.action in (Action.CREATE, Action.UPDATE))
    return [each for each in written if isinstance(each, Service) and claims(each)]


async def _check_ports(client: Client, stack: Stack, plan: DeployPlan, reporter: Reporter) -> None:
    """Raise RefusedError if another Service has a port that the deploy publishes anew."""
    wanted = _publishing_services(plan)
    if not wanted:
        return
    try:
        services = (await client.list(Service)).items
    except ForbiddenError:
        services = (await client.list(Service, stack.namespace)).items
        ports = ", ".join(claim for service in wanted for claim in claims(service))
        reporter.warn(f"you may not list other namespaces; if a Service there has {ports}, it keeps it")
    touched = plan.touched()
    others = [
        each
        for each in services
        if each.metadata.namespace != stack.namespace or object_name(each) not in touched
    ]
    if conflict := port_conflict(wanted, others):
        advice = f"; --prune removes {', '.join(plan.orphans)}" if plan.orphans else ""
        raise RefusedError(conflict + advice)


async def _check_ports_on_nodes(client: Client, plan: DeployPlan, reporter: Reporter) -> None:
    """Raise RefusedError if a proxy would publish a port of howbe-ingress. Other services get a warning,
    because they still answer at nodes without it. Also warn of nodes that hide the clients' addresses."""
    services = _publishing_services(plan)
    written = (step.message for step in plan.steps if step.action in (Action.CREATE, Action.UPDATE))
    traefiks = [each for each in written if isinstance(each, Workload) and is_proxy(each.metadata)]
    if not (services or traefiks):
        return
    try:
        nodes = (await client.list(Node)).items
    except ForbiddenError:
        # `_check_ports` warns whoever cannot see the whole cluster.
        return
    for workload in traefiks:
        if conflict := host_port_conflict(workload, nodes):
            raise RefusedError(conflict)
    for service in services:
        if conflict := ingress_conflict(service, nodes):
            if requires_client_address(service):
                raise RefusedError(conflict)
            reporter.warn(conflict)
        if warning := hidden_client_addresses(service, nodes):
            reporter.warn(warning)


async def _check_ingresses(client: Client, stack: Stack, reporter: Reporter) -> None:
    """Warn if no machine would serve the stack's Ingresses."""
    advice = "its hosts answer only where `h9s server`, `h9s agent` or `h9s up` runs with --ingress"
    try:
        nodes = (await client.list(Node)).items
    except ForbiddenError:
        served = (await client.list(Ingress, stack.namespace)).items
        if not any(each.status.load_balancer.ingress for each in served):
            reporter.warn(f"you may not see whether a machine serves the stack's Ingresses: {advice}")
        return
    if not any(map(ingress_classes.serves, nodes)):
        reporter.warn(f"no machine serves the stack's Ingresses: {advice}")
