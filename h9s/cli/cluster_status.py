"""What `howbectl cluster status` shows: the apiserver replicas, the other components, and resource usage.
Pure."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from google.protobuf.json_format import MessageToDict

from h9s._pb import cluster_pb2, coordination_pb2, core_pb2
from h9s.api import conditions
from h9s.api.cluster.components import (
    COMPONENT_LABEL,
    HOWBELET_RESTARTING,
    INGRESS_CONTROLLER_READY,
    READY,
    SERVICE_PROXY_READY,
)
from h9s.api.cluster.gateways import ApiEndpoint
from h9s.client.cluster.cluster_view import ClusterView

#: The components that elect a leader, each with the consequence of having none.
_ELECTED = {
    "howbe-scheduler": "no scheduler is active: new pods stay Pending",
    "howbe-controller-manager": "no controller manager is active: nothing is rolled out, scaled or replaced",
}
#: The components of a node, each with the node condition in which it reports.
_NODE_CONDITIONS = {
    "howbelet": READY,
    "howbe-proxy": SERVICE_PROXY_READY,
    "howbe-ingress": INGRESS_CONTROLLER_READY,
}
_COMPONENT_HEADER = ["COMPONENT", "MACHINE", "STATE", "MESSAGE"]
_MAX_ROWS = 60
_USAGE_HEADER = [
    "REPLICA",
    "OBJECTS",
    "JOURNAL",
    "SNAPSHOTS",
    "HISTORY",
    "OLDEST-REVISION",
    "WATCHERS",
    "REQUEST-IDS",
    "WAITING",
    "DISK-FREE",
]


@dataclass(frozen=True)
class Component:
    """One process that should run. `state` is leader, standby, ready, failing, silent, missing or unknown."""

    name: str
    machine: str
    state: str
    message: str = ""

    @property
    def is_healthy(self) -> bool:
        """Whether the component works, as far as is known."""
        return self.state in ("leader", "standby", "ready")


def components_of(
    nodes: Iterable[core_pb2.Node],
    leases: Sequence[coordination_pb2.Lease],
    gateways: Iterable[ApiEndpoint] = (),
    *,
    now: float,
) -> list[Component]:
    """Return all components: those that elect a leader first, then gateways, then those of each node. `now`
    is in seconds since 1970."""
    components = [component for name in _ELECTED for component in _elected_components(name, leases, now)]
    components += map(_gateway_component, gateways)
    for node in sorted(nodes, key=lambda node: node.metadata.name):
        components += _node_components(node)
    return components


def _elected_components(
    name: str, leases: Sequence[coordination_pb2.Lease], now: float
) -> Iterator[Component]:
    """Yield the schedulers or controller managers: one leads, the others stand by."""
    # The Lease with the component's name says who leads. Each process also renews a Lease of its own, which
    # has that name as a label.
    elections = [lease for lease in leases if lease.metadata.name == name]
    holder = elections[0].spec.holder_identity if elections else ""
    leads = bool(holder) and is_renewed(elections[0], now)
    is_alive: Mapping[str, bool] = {
        lease.spec.holder_identity: is_renewed(lease, now)
        for lease in leases
        if lease.metadata.labels.get(COMPONENT_LABEL) == name
    }
    for identity in sorted({*is_alive, *([holder] if holder else [])}):
        if identity == holder:
            yield Component(name, identity, "leader" if leads else "silent")
        else:
            yield Component(name, identity, "standby" if is_alive[identity] else "silent")
    if elections and not leads:
        yield Component(name, "-", "missing", _ELECTED[name])


def _gateway_component(gateway: ApiEndpoint) -> Component:
    state = ("ready", "") if gateway.ready else ("silent", "it has stopped reporting to the leader")
    return Component("howbe-gateway", f"{gateway.address}:{gateway.port}", *state)


def is_renewed(lease: coordination_pb2.Lease, now: float) -> bool:
    """Return whether the holder of the Lease has renewed it in time, with a margin of one second."""
    return now - lease.spec.renew_time.ToSeconds() <= lease.spec.lease_duration_seconds + 1


def _node_components(node: core_pb2.Node) -> Iterator[Component]:
    machine = node.metadata.name
    howbelet_is_ready = conditions.is_true(node.status.conditions, READY)
    for name, type_ in _NODE_CONDITIONS.items():
        condition = conditions.get(node.status.conditions, type_)
        if condition is None:
            # Not every machine runs an ingress controller, but services and DNS names do not work without a
            # proxy.
            if name != "howbe-ingress":
                yield Component(name, machine, "missing", "it has never reported")
        elif condition.reason == HOWBELET_RESTARTING:
            yield Component(name, machine, "silent", condition.message)
        elif condition.status == "True" and (howbelet_is_ready or name == "howbelet"):
            yield Component(name, machine, "ready", _shortages(node) if name == "howbelet" else "")
        elif condition.status == "True":
            yield Component(name, machine, "unknown", "the node is not ready")
        elif condition.status == "False" and name != "howbelet":
            yield Component(name, machine, "failing", condition.message)
        else:
            yield Component(name, machine, "silent", condition.message)


def _shortages(node: core_pb2.Node) -> str:
    """Describe the node's pressure conditions, such as MemoryPressure. Return "" if none is true."""
    short = [one for one in node.status.conditions if one.type.endswith("Pressure") and one.status == "True"]
    return "; ".join(f"{one.type}: {one.message}" for one in short)


def component_rows(components: Sequence[Component], *, everything: bool) -> list[list[str]]:
    """Return the table of components, header first. In a large cluster it has only unhealthy components,
    unless `everything` is set."""
    shown = components
    if len(components) > _MAX_ROWS and not everything:
        shown = [component for component in components if not component.is_healthy]
    return [_COMPONENT_HEADER, *([one.name, one.machine, one.state, one.message] for one in shown)]


def silent_proxies(nodes: Iterable[core_pb2.Node]) -> dict[str, str]:
    """Return the nodes whose howbe-proxy is silent, each with the message that explains it."""
    return {
        component.machine: component.message
        for node in nodes
        for component in _node_components(node)
        if component.name == "howbe-proxy" and component.state == "silent"
    }


def usage_rows(view: ClusterView) -> list[list[str]]:
    """Return the resource usage of the replicas that answer, header first, sorted by replica id."""
    answers = [answer for answer in view.answers.values() if answer is not None]
    return [
        _USAGE_HEADER,
        *(_usage_row(answer) for answer in sorted(answers, key=lambda answer: answer.replica_id)),
    ]


def _usage_row(answer: cluster_pb2.ClusterStatusResponse) -> list[str]:
    usage = answer.usage
    free = format_size(usage.disk_free_bytes) if usage.disk_free_bytes else "-"
    return [
        answer.replica_id,
        str(answer.objects),
        format_size(usage.journal_bytes or answer.journal_bytes),
        format_size(usage.snapshot_bytes),
        format_size(usage.recent_history_bytes + usage.archive_bytes),
        str(max(answer.compact_revision, usage.first_revision)),
        str(answer.watchers),
        str(usage.remembered_requests),
        str(usage.pending_writes),
        f"{free} (short)" if usage.disk_is_short else free,
    ]


def disk_warnings(view: ClusterView) -> list[str]:
    """Return one sentence for each replica whose disk is nearly full."""
    return [
        f"the disk of {answer.replica_id} is nearly full: {format_size(answer.usage.disk_free_bytes)} free, "
        f"{format_size(answer.usage.disk_reserve_bytes)} in reserve"
        + ("; it is the leader, and rejects writes that add data" if answer.role == "leader" else "")
        for answer in view.answers.values()
        if answer is not None and answer.usage.disk_is_short
    ]


def format_size(count: int) -> str:
    """Format a number of bytes with three digits: 812B, 1.25MiB, 64.0MiB."""
    value = float(count)
    for unit in ("B", "KiB", "MiB", "GiB"):
        if value < 1024:
            return f"{count}B" if unit == "B" else f"{_rounded(value)}{unit}"
        value /= 1024
    return f"{_rounded(value)}TiB"


def _rounded(value: float) -> str:
    """Format a number with three digits, or as a whole number if that has more."""
    return f"{value:.0f}" if value >= 100 else f"{value:.3g}"


def format_status(
    view: ClusterView, components: Iterable[Component], output: str, *, backups: list[dict[str, Any]] | None
) -> str:
    """Return the status of all replicas (null for one that does not answer), components and backup targets
    (null if they cannot be read), as yaml or json."""
    replicas = [
        {"address": address, "status": None if answer is None else _to_dict(answer)}
        for address, answer in sorted(view.answers.items())
    ]
    plain = {
        "replicas": replicas,
        "components": [dataclasses.asdict(component) for component in components],
        "backupTargets": backups,
    }
    if output == "json":
        return json.dumps(plain, indent=2) + "\n"
    import yaml

    return yaml.safe_dump(plain, sort_keys=False)


def _to_dict(answer: cluster_pb2.ClusterStatusResponse) -> dict[str, Any]:
    """Convert a status, with 64-bit integers as numbers and the hash in hex."""
    plain: dict[str, Any] = MessageToDict(answer, always_print_fields_with_no_presence=True)
    if answer.state_hash:
        plain["stateHash"] = answer.state_hash.hex()
    return {name: _with_numbers(value) for name, value in plain.items()}


def _with_numbers(value: Any) -> Any:
    """Turn every string of digits into a number. Protobuf's JSON writes 64-bit integers as strings."""
    if isinstance(value, dict):
        return {name: _with_numbers(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_with_numbers(item) for item in value]
    return int(value) if isinstance(value, str) and value.isdecimal() else value
