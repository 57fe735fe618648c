"""Checks whether a machine can become a server or a worker, before anything is changed.

`preflight` gathers facts and judges them; `preflight_findings` is the judgement alone.
"""

from __future__ import annotations

import asyncio
import importlib
import os
import shutil
import socket
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from pathlib import Path

from h9s.api.network.cluster_network import WIREGUARD
from h9s.apiserver.settings import Settings, new_network
from h9s.clock import Clock, SystemClock
from h9s.diagnosis.verdict import Verdict, fault
from h9s.errors import UsageError
from h9s.kubelet.network.peer_routes import OVERLAY_PORT
from h9s.machine.checks.engine import EngineFacts, ask_engine, engine_address, engine_findings
from h9s.machine.checks.kernel import KernelFacts, kernel_findings, look_at_kernel
from h9s.machine.checks.listeners import TCP, UDP, Listener, find_listeners
from h9s.machine.checks.processes import is_of_ingress
from h9s.machine.identity import SERVER, WORKER, Role
from h9s.machine_parts import layout as parts
from h9s.machine_parts.inventory import CONTROL_PLANE, PROGRAMS, kinds_of
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.network import wireguard
from h9s.virtual_ip.address_check import interface_of, virtual_ip_error

_MIB = 1 << 20
_DNS_PORT = 53
#: The prefixes of the names of h9s's own processes.
_OWN_PROCESSES = ("h9s", "howbe")


@dataclass(frozen=True)
class NeededPort:
    """A port that a component will listen at, and the setting that chooses another one."""

    protocol: str
    port: int
    purpose: str
    #: The advice that follows "stop that program, or" if the port is taken.
    setting: str = "choose other ports with --base-port"
    #: Whether the component listens on an address of its own. Then only a program that listens on all
    #: addresses is in its way.
    has_own_address: bool = False


_INGRESS_PORTS = tuple(NeededPort(TCP, port, "Ingresses", "choose --no-ingress") for port in (80, 443))
_NO_HAPROXY = fault(
    "haproxy is not installed, and it is needed to serve Ingresses",
    "install HAProxy 2.6 or later (apt install haproxy, dnf install haproxy), or use --no-ingress",
)


@dataclass(frozen=True)
class MachineFacts:
    """The facts that were found on the machine. `engine` and `haproxy` are None if they are not needed."""

    is_root: bool
    kernel: KernelFacts
    free_bytes: int
    listeners: tuple[Listener, ...] = ()
    #: Why the machine's address cannot be used; "" if it can.
    address_error: str = ""
    #: Why the virtual address cannot be held here; "" if it can, or if there is none.
    vip_error: str = ""
    #: Why the interface for virtual addresses cannot be used; "" if it can, or if none is chosen.
    interface_error: str = ""
    #: Why the new cluster's address ranges do not fit this machine; "" if they do.
    network_error: str = ""
    import_errors: tuple[str, ...] = ()
    engine: EngineFacts | None = None
    has_haproxy: bool | None = None


def preflight(
    settings: MachineSettings,
    *,
    role: Role,
    address: str,
    layout: Layout,
    replaced: Collection[int] = (),
    clock: Clock | None = None,
) -> list[Verdict]:
    """Return what hinders this machine from taking the role. This changes nothing. It blocks for some seconds
    at most, and must not run in an event loop's thread.

    `address` is this machine's own. `replaced` are the ids of processes that end before its components start,
    so their ports count as free. Clocks are compared when a server answers (`h9s.client.joining`).
    """
    ports = {needed.port for needed in needed_ports(settings, role)}
    is_worker = _is_worker(settings, role)
    clock = clock or SystemClock()
    asks_engine = uses_engine(settings, role)
    is_root = os.geteuid() == 0
    kinds = kinds_of(settings, is_server=role == SERVER)
    interface_error = _interface_error(settings.interface)
    holds_vip = settings.vip and is_root and role == SERVER and not interface_error
    facts = MachineFacts(
        is_root=is_root,
        kernel=look_at_kernel(network=is_root and asks_engine),
        free_bytes=free_bytes(layout.state),
        listeners=tuple(one for one in find_listeners(ports) if one.pid not in replaced),
        address_error=_address_error(address),
        vip_error=vip_error(settings, address) if holds_vip else "",
        interface_error=interface_error,
        network_error=network_error(settings, address) if role == SERVER and not settings.join else "",
        import_errors=tuple(_import_errors(PROGRAMS[kind].module for kind in kinds)),
        engine=asyncio.run(ask_engine(engine_address(), clock=clock)) if asks_engine else None,
        has_haproxy=find_haproxy() is not None if is_worker and settings.ingress else None,
    )
    return list(preflight_findings(settings, role=role, layout=layout, facts=facts))


def preflight_findings(
    settings: MachineSettings,
    *,
    role: Role,
    layout: Layout,
    facts: MachineFacts,
) -> Iterator[Verdict]:
    """Yield what the facts say against this machine taking the role."""
    if not facts.is_root:
        yield fault("h9s is not running as root", "run the same command with sudo")
    for error in facts.import_errors:
        yield fault(
            error, "reinstall h9s with its dependencies: scripts/install, or `pip install --upgrade h9s`"
        )
    yield from kernel_findings(facts.kernel, connects_pods=settings.pod_network == "cluster")
    if facts.address_error:
        yield fault(
            facts.address_error, "use --address to set an address of this machine that the others can reach"
        )
    if facts.vip_error:
        yield fault(
            facts.vip_error,
            "choose a free address in the machines' network with --vip and --interface; "
            f"for a provider's floating address, first set `addressCommand` in {layout.configuration}",
        )
    if facts.interface_error:
        yield fault(facts.interface_error, "use --interface to choose one that `ip link` lists")
    if facts.network_error:
        yield fault(facts.network_error, f"choose other ranges with `network` in {layout.configuration}")
    for needed in needed_ports(settings, role):
        yield from _port_findings(needed, facts.listeners)
    if facts.engine is not None:
        yield from engine_findings(facts.engine, connects_pods=settings.pod_network == "cluster")
    if facts.has_haproxy is False:
        yield _NO_HAPROXY
    reserve = Settings.disk_reserve_bytes
    if role == "server" and facts.free_bytes < 2 * reserve:
        # The apiserver takes no more data once less than `reserve` is free, so a new server needs more.
        yield fault(
            f"only {facts.free_bytes // _MIB} MiB are free for {layout.state}",
            f"free up at least {2 * reserve // _MIB} MiB, or mount a larger disk there",
        )


def needed_ports(settings: MachineSettings, role: Role) -> list[NeededPort]:
    """Return the ports that this machine's components will listen at."""
    ports = settings.ports
    needed = [NeededPort(TCP, ports.local_api, "kubectl on this machine")]
    if role == "server":
        needed += [
            NeededPort(TCP, ports.api, "the API"),
            NeededPort(TCP, ports.peer, "other servers"),
            NeededPort(TCP, ports.join, "joining machines"),
            NeededPort(TCP, ports.gateway, "the gateway"),
            *_metrics(settings, *CONTROL_PLANE, parts.MACHINE_CONTROLLER),
        ]
    if _is_worker(settings, role):
        needed += [
            NeededPort(TCP, ports.howbelet, "the howbelet"),
            *_metrics(settings, parts.HOWBELET, parts.PROXY),
        ]
        if settings.runtime == "docker" and settings.pod_network == "cluster":
            needed.append(
                NeededPort(UDP, OVERLAY_PORT, "pods of other machines (VXLAN)", "it has to be free")
            )
            if settings.network.transport == WIREGUARD:
                needed.append(NeededPort(UDP, wireguard.PORT, "WireGuard", "choose another --transport"))
        setting = "make it listen only on specific addresses (dnsmasq: bind-interfaces)"
        needed += [
            NeededPort(protocol, _DNS_PORT, "the cluster's DNS server", setting, has_own_address=True)
            for protocol in (TCP, UDP)
        ]
        if settings.ingress:
            needed += _INGRESS_PORTS
            needed += _metrics(settings, parts.INGRESS)
    return needed


def ingress_findings(layout: Layout, *, proc: Path = Path("/proc")) -> list[Verdict]:
    """Return what hinders howbe-ingress on a machine where it may run already. The call blocks."""
    listeners = find_listeners({needed.port for needed in _INGRESS_PORTS}, proc=proc)
    others = [one for one in listeners if not is_of_ingress(one.pid, layout, proc=proc)]
    findings = [finding for needed in _INGRESS_PORTS for finding in _port_findings(needed, others)]
    return findings if find_haproxy() else [*findings, _NO_HAPROXY]


def _metrics(settings: MachineSettings, *components: str) -> list[NeededPort]:
    return [NeededPort(TCP, settings.ports.metrics(name), f"metrics of the {name}") for name in components]


def _port_findings(needed: NeededPort, listeners: Iterable[Listener]) -> Iterator[Verdict]:
    for one in listeners:
        if (one.protocol, one.port) != (needed.protocol, needed.port):
            continue
        if needed.has_own_address and not one.is_everywhere:
            continue
        remedy = f"stop that program, or {needed.setting}"
        if one.process.startswith(_OWN_PROCESSES):
            remedy = "stop it (a local cluster: `h9s down`), or adopt it with `h9s server --adopt`"
        yield fault(
            f"{needed.protocol} port {needed.port}, for {needed.purpose}, is already in use by {one}", remedy
        )
        return


def uses_engine(settings: MachineSettings, role: Role) -> bool:
    """Return whether pods run here, and Docker runs them."""
    return _is_worker(settings, role) and settings.runtime == "docker"


def _is_worker(settings: MachineSettings, role: Role) -> bool:
    return role == WORKER or settings.worker


def _import_errors(modules: Iterable[str]) -> Iterator[str]:
    """Yield the errors of loading the components. Libraries may be missing, or not fit this machine."""
    for module in modules:
        try:
            importlib.import_module(module)
        except ImportError as error:
            yield f"Python cannot load {module}: {error}"


def _address_error(address: str) -> str:
    """Return why no program can listen at the address, or "" if one can. Any free port is tried."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_STREAM) as probe:
            probe.bind((address, 0))
    except OSError as error:
        return f"{address} is not an address of this machine ({error.strerror or error})"
    return ""


def _interface_error(name: str) -> str:
    if name and name not in [found for _, found in socket.if_nameindex()]:
        return f"this machine has no network interface {name}"
    return ""


def network_error(settings: MachineSettings, address: str) -> str:
    """Return why a new cluster's ranges do not fit a machine with this address, or "" if they do."""
    spec = new_network(settings.network, source=Path()).spec
    for name, text in (("podCIDR", spec.pod_cidr), ("serviceCIDR", spec.service_cidr)):
        if ip_address(address) in ip_network(text):
            return f"this machine's address, {address}, is in the new cluster's {name}, {text}"
    return ""


def vip_error(settings: MachineSettings, address: str) -> str:
    """Return why the machine with this address cannot hold its virtual address, or "" if it can. The call
    blocks."""
    try:
        interface = settings.interface or interface_of(address)
        return virtual_ip_error(
            settings.vip,
            interface=interface,
            is_new=not settings.join,
            is_routed=bool(settings.address_command),
        )
    except (UsageError, OSError) as error:
        return str(error)


def free_bytes(folder: Path) -> int:
    """Return the free space where the folder is, or will be. Raises OSError."""
    while not folder.exists():
        folder = folder.parent
    found = os.statvfs(folder)
    return found.f_bavail * found.f_frsize


def find_haproxy() -> str | None:
    """Return the path of HAProxy, or None. Debian installs it into a directory that is only in root's
    PATH."""
    return shutil.which("haproxy", path=os.pathsep.join([os.environ.get("PATH", ""), "/usr/sbin"]))
