"""Stops an upgrade that would close Ingresses, until somebody has decided about them.

The older version runs the upgrade, and shows what `h9s check-files` of this one says only if that fails. It
passes no option on either, so the decision is kept in the cluster, where every machine can read it.
"""

from __future__ import annotations

from h9s._pb.core_pb2 import Namespace, Node
from h9s._pb.networking_pb2 import Ingress, IngressClass
from h9s._pb.services_pb2 import Service
from h9s.api.ingress.ingress_classes import announced_classes
from h9s.api.ingress.ingress_ports import ingress_ports
from h9s.api.ingress.routing.protections import UNAPPLIED
from h9s.api.ingress.routing.rules import rules_of
from h9s.api.objects import key_of
from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.errors import RefusedError
from h9s.machine.checks.servers import client_configs, find_leader, load_client_config, open_client
from h9s.machine_parts.layout import Layout

#: Clusters below this feature level have servers of a version that ignores other controllers' guards.
_GUARDS_LEVEL = 15
_NAMESPACE, _ACCEPTED = "h9s-system", "h9s.io/close-ingresses"
#: With `--all`, the refusal travels in an event.
_MAX_LISTED, _MAX_LINE = 100, 2000


async def check_ingresses(layout: Layout, *, feature_level: int) -> None:
    """Raise H9sError if Ingresses would close. `feature_level`: the cluster's; 0 for a reload or a repair."""
    if (
        not 0 < feature_level < _GUARDS_LEVEL
        or (config := load_client_config(client_configs(layout))) is None
    ):
        return
    async with open_client(config, clock=SystemClock(), name="upgrade", upgrades=True) as client:
        # An upgrade may be what mends a cluster that does not answer.
        if await find_leader(client, config.servers) is not None:
            await require_decision(client)


async def require_decision(client: Client) -> None:
    """Raise RefusedError with the Ingresses that only this version closes, unless that was accepted."""
    system, _ = await client.look_up(Namespace, _NAMESPACE)
    nodes = [each for each in (await client.list(Node)).items if ingress_ports(each)]
    if not nodes or (system is not None and system.metadata.annotations.get(_ACCEPTED) == "true"):
        return
    rules = rules_of(
        (await client.list(Ingress)).items,
        (await client.list(IngressClass)).items,
        {key_of(each): each for each in (await client.list(Service)).items},
        names=announced_classes(nodes),
    )
    closing = {"/".join(each.ingress): each.message for each in rules.problems if each.reason == UNAPPLIED}
    if not closing:
        return
    lines = [f"- {name}: {message[:_MAX_LINE]}\n" for name, message in sorted(closing.items())]
    if len(lines) > _MAX_LISTED:
        lines[_MAX_LISTED:] = [f"- and {len(lines) - _MAX_LISTED} more\n"]
    raise RefusedError(
        f"it would close these Ingresses, which are now served without their protection:\n{''.join(lines)}"
        "Then run the upgrade again. To let the remaining ones close, first run"
        f" `howbectl annotate namespace {_NAMESPACE} --overwrite {_ACCEPTED}=true`"
    )
