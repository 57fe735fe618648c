"""Finds a scheduler, controller manager or gateway that does no work although all servers answer.

An installed machine restarts a hanging process, and reports that on its Node. This check covers the other
cases: a process that keeps crashing, and the clusters of `h9s up`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from h9s._pb.coordination_pb2 import Lease
from h9s._pb.services_pb2 import EndpointSlice
from h9s.api.cluster.gateways import API_NAMESPACE, API_SERVICE, gateways_in
from h9s.api.network.services import SERVICE_NAME_LABEL
from h9s.cli.cluster_status import components_of
from h9s.diagnosis.verdict import Subject, Verdict
from h9s.errors import ForbiddenError

if TYPE_CHECKING:
    from h9s.client.client import Client

_NEXT_STEP = "run `h9s status` on the server, which says how to start it again"


async def silent_components(client: Client) -> list[tuple[Subject, Verdict]]:
    """Return a verdict on each component that does no work, or nothing if the user may not see them."""
    try:
        status = await client.cluster_status()
        leases = await client.list(Lease, "h9s-system")
        selector = f"{SERVICE_NAME_LABEL}={API_SERVICE}"
        slices = await client.list(EndpointSlice, API_NAMESPACE, label_selector=selector)
    except ForbiddenError:
        return []
    # The gateway of a server that was removed stays in the list for a while.
    hosts = {replica.api_address.rpartition(":")[0].strip("[]") for replica in status.replicas}
    gateways = [gateway for gateway in gateways_in(slices.items) if gateway.address in hosts]
    # Use the server's clock, because the user's may be off by more than the duration of a Lease.
    now = status.wall_time_ms / 1000
    verdicts = []
    for component in components_of((), leases.items, gateways, now=now):
        if component.state == "missing":
            name, cause = component.name, f"it hangs or has stopped, so {component.message}"
        elif component.state == "silent" and component.name == "howbe-gateway":
            name, cause = f"{component.name} at {component.machine}", "it hangs or has stopped"
        else:
            continue
        verdicts.append((Subject("Process", "", name), Verdict("warning", "No answer", cause, _NEXT_STEP)))
    return verdicts
