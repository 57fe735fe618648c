"""The handler of plans: what the loss, the drain, the reboot or the drill of machines would mean.

A plan has a list of `losses`. Each one says what happens while some machines are away.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from aiohttp import web

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.maintenance_pb2 import Maintenance, MaintenanceSpec
from h9s._pb.plans_pb2 import PlanFinding, PlanResponse
from h9s.api.machines.maintenance import DRILL, REBOOT
from h9s.client import Client
from h9s.client.machines.maintenance_checks import plan_turns
from h9s.client.machines.maintenance_plans import evictions_for, predicted
from h9s.client.nodes import drain_steps
from h9s.client.nodes.drain_selection import DrainOptions, select_pods
from h9s.client.objects.updates import write_operation
from h9s.errors import H9sError, RefusedError
from h9s.gateway.own_api.answers import Document, Row, send_items
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import StatusError, status_of
from h9s.presentation import plans

_ANY_NODE, _REBOOT_ALL = "any-node", "reboot"
#: A drain is planned with every option allowed. The field `atRisk` of the answer then lists, for each option,
#: the pods or claims that need it.
_DRAIN = DrainOptions(ignore_daemon_sets=True, delete_empty_dir_data=True, force=True, allow_last_copy=True)


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Get `any-node`, `without-NAME`, `drain-NAME`, `reboot-NAME`, `drill-NAME`, or `reboot` for all."""
    name, client = request.name, request.client
    action, _, machine = name.partition("-")
    if name == _ANY_NODE or (action == "without" and machine):
        any_node = name == _ANY_NODE
        plan = await client.plan(any_node=any_node, without_nodes=() if any_node else [machine])
        extras: Document = {}
    elif name == _REBOOT_ALL or (action in ("drain", "reboot", "drill") and machine):
        plan = PlanResponse()
        try:
            if action == "drain":
                extras = await _plan_drain(client, machine, plan)
            else:
                extras = await _plan_maintenance(
                    client, DRILL if action == "drill" else REBOOT, machine, plan
                )
        except H9sError as error:
            # The error's message names the object that it is about, which is not the Plan.
            raise status_of(error) from error
    else:
        names = f"{_ANY_NODE}, {_REBOOT_ALL}, without-NAME, drain-NAME, reboot-NAME and drill-NAME"
        raise StatusError(404, "NotFound", f"the plans are {names}, where NAME is the name of a machine")

    def rows(item: Document) -> Iterator[Row]:
        for loss in plan.losses:
            worst = plans.sentence(loss.findings[0]) if loss.findings else "nothing stops or pauses"
            yield Row(
                item, (*loss.nodes, f"{loss.voters_left}/{loss.voters}", len(plans.problems(loss)), worst)
            )

    status = plans.document(plan, any_node=name == _ANY_NODE) | extras
    for each in status["losses"]:
        del each["pods"]
    item = {"metadata": {"name": name}, "status": status}
    return await send_items(request, [item], columns=("Without", "Servers", "Problems", "Worst"), rows=rows)


async def _plan_drain(client: Client, name: str, result: PlanResponse) -> Document:
    """Add the outcome of a drain to `result`, and return the other fields of the status."""
    node = await client.get(Node, name)
    drain_steps.cordon(node)
    chosen = select_pods(await drain_steps.pods_on(client, name), _DRAIN)
    changes = [write_operation(node, patch=True), *map(_DRAIN.removal, chosen.pods_to_evict)]
    plan = await client.plan(changes, without_nodes=[name])
    off = drain_steps.problems_when_off(plan)
    for each in off:
        each.message += f" (once {name} is turned off)"
    _add_loss(result, plan, [*plan.change.findings, *off])
    copies = await drain_steps.read_copies(client, name)
    result.notes.extend(filter(None, [copies.warning]))
    at_risk = _at_risk(chosen.pods_to_evict, _DRAIN)
    last = sorted(f"{each.spec.claim_namespace}/{each.spec.claim_name}" for each in copies.last)
    return {"evicted": _names(chosen.pods_to_evict), "atRisk": at_risk | {"allowLastCopy": last}}


async def _plan_maintenance(client: Client, action: str, machine: str, result: PlanResponse) -> Document:
    """Add the outcome for each machine to `result`, and return the other fields of the status."""
    is_reboot = action == REBOOT
    spec = MaintenanceSpec(action=action, delete_empty_dir_data=is_reboot, force=is_reboot)
    maintenance = Maintenance(spec=spec)
    maintenance.metadata.generate_name = f"{action.lower()}-"
    if machine:
        maintenance.spec.machines.append(machine)
    leaving: list[Pod] = []
    refusals = []
    try:
        async for turn in plan_turns(client, maintenance):
            _add_loss(result, turn.plan, predicted(spec, turn.plan))
            leaving += evictions_for(spec, turn.pods).pods_to_evict
            refusals.append(turn.refusal)
    except RefusedError as error:
        refusals.append(error.message)
    return {
        "evicted": _names(leaving) if is_reboot else [],
        "atRisk": _at_risk(leaving, replace(_DRAIN, only_durable_data=True)),
        "refusals": list(filter(None, refusals)),
    }


def _at_risk(leaving: Sequence[Pod], options: DrainOptions) -> Document:
    """Return, for each option, the pods that could not be evicted without it."""
    without = {
        "deleteEmptyDirData": replace(options, delete_empty_dir_data=False),
        "force": replace(options, force=False),
    }
    return {
        option: _names(pod for pod in leaving if select_pods([pod], stricter).errors)
        for option, stricter in without.items()
    }


def _add_loss(result: PlanResponse, plan: PlanResponse, findings: Sequence[PlanFinding]) -> None:
    """Add the only loss of `plan` to `result`, with these findings in place of its own."""
    (loss,) = plan.losses
    worst_first = sorted(findings, key=lambda each: plans.SEVERITIES.index(each.severity))
    result.losses.add(
        nodes=loss.nodes, voters=loss.voters, voters_left=loss.voters_left, findings=worst_first
    )
    result.revision = plan.revision
    result.notes.extend([each for each in plan.notes if each not in result.notes])


def _names(pods: Iterable[Pod]) -> list[str]:
    return [f"{pod.metadata.namespace}/{pod.metadata.name}" for pod in pods]
