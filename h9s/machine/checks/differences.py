"""Finds the differences between machines' own settings that do harm. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from h9s._pb.cluster_settings_pb2 import MachineDefaults, MachineReport
from h9s.diagnosis.ingresses import of_virtual_address
from h9s.diagnosis.verdict import Verdict, warning
from h9s.ingress.acme.settings import LETS_ENCRYPT

_CHANGE = "run `h9s server --install {}` there, and then `systemctl restart h9s`"
_ALIGN = "give them the same value in {}, and run `systemctl restart h9s` on each machine, one at a time"
_CONFIG = "/etc/h9s/config.yaml"
_APISERVER = "/var/lib/h9s/server/apiserver.yaml"


def difference_findings(reports: Sequence[MachineReport], defaults: MachineDefaults) -> Iterator[Verdict]:
    """Yield the harmful differences between the settings of machines. Machines that share no virtual address
    may serve Ingresses differently on purpose."""
    servers = [each for each in reports if each.HasField("apiserver")]
    addresses = sorted({each.shared.vip for each in servers} - {""})
    for address in addresses:
        yield from _address_findings(address, servers)
    if defaults.vip and servers and defaults.vip not in addresses:
        yield warning(
            f"no server has the cluster's default virtual address, {defaults.vip}, so nothing responds there",
            "set that address on the servers with --vip, or change the default with `howbectl cluster "
            "settings`",
        )
    yield from _differs(
        "acmeServer",
        lambda it: it.shared.acme_server or LETS_ENCRYPT,
        [each for each in reports if _serves(each) and each.shared.acme_email],
        "a certificate may come from either authority",
    )
    differs = partial(_differs, machines=servers, file=_APISERVER)
    yield from differs(
        "audit.enabled", lambda it: str(it.apiserver.audit.enabled).lower(), harm="the audit log has gaps"
    )
    yield from differs(
        "timings.nodeGracePeriodMs",
        lambda it: str(it.apiserver.timings.node_grace_period_ms),
        harm="the time until a node counts as lost depends on which server is the leader",
    )
    slowest = max((each.apiserver.timings.heartbeat_ms for each in servers), default=0)
    for each in servers:
        if any(limit <= slowest for limit in each.apiserver.timings.election_timeout_ms):
            yield warning(
                f"timings.electionTimeoutMs of {each.name} is not above another server's heartbeatMs, "
                f"{slowest}, so it mistakes a healthy leader for a failed one",
                _ALIGN.format(_APISERVER),
            )


def _address_findings(address: str, servers: Sequence[MachineReport]) -> Iterator[Verdict]:
    """Yield the harmful differences between the servers that can hold this virtual address."""
    holders = [each for each in servers if each.shared.vip == address]
    if len(holders) == 1 and len(servers) > 1:
        others = [each for each in servers if each not in holders]
        yield warning(
            f"only {holders[0].name} can hold the virtual address {address}, so the address becomes "
            "unreachable if that server fails",
            f"give it to {_names(others)} too: {_CHANGE.format(f'--vip {address}')}",
        )
    serving = [each for each in holders if _serves(each)]
    # This warns if the address can also move to a server that serves no Ingresses.
    if serving and (verdict := of_virtual_address(address, holders)):
        yield verdict
    differs = partial(_differs, machines=serving, harm=f"Ingresses behave differently when {address} moves")
    yield from differs("ingressClasses", lambda it: " ".join(sorted(it.shared.ingress_classes)))
    yield from differs("trustedProxies", lambda it: " ".join(sorted(it.shared.trusted_proxies)))
    yield from differs("maxHeaderSize", lambda it: it.shared.max_header_size.lower())
    yield from differs(
        "acmeEmail",
        lambda it: "set" if it.shared.acme_email else "",
        harm="the renewal of certificates depends on the servers that have it",
    )


def _differs(
    name: str,
    value_of: Callable[[MachineReport], str],
    machines: Sequence[MachineReport],
    harm: str,
    file: str = _CONFIG,
) -> Iterator[Verdict]:
    """Yield a warning if the machines have different values for the setting `name`, which is in `file`."""
    groups: dict[str, list[MachineReport]] = {}
    for each in machines:
        groups.setdefault(value_of(each) or "not set", []).append(each)
    if len(groups) > 1:
        values = " and ".join(f"{value} on {_names(group)}" for value, group in groups.items())
        yield warning(f"{name} is {values}, so {harm}", _ALIGN.format(file))


def _serves(machine: MachineReport) -> bool:
    """Return whether the machine serves Ingresses. One that runs no pods runs no howbe-ingress either."""
    return machine.worker and machine.shared.ingress


def _names(machines: Sequence[MachineReport]) -> str:
    return ", ".join(each.name for each in machines)
