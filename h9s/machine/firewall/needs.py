"""What a machine's firewall has to let through. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from h9s._pb import core_pb2, network_pb2
from h9s.api.network import cluster_network
from h9s.api.nodes import node_addresses, scrape_ports
from h9s.api.volumes import replication
from h9s.api.workloads.pods import is_terminal
from h9s.machine_parts import layout
from h9s.machine_parts.inventory import CONTROL_PLANE
from h9s.machine_parts.settings import MachineSettings
from h9s.syntax.addresses import is_ip

VXLAN_PORT = 8472
WIREGUARD_PORT = 8473
_DNS_PORT = 53
_INGRESS_PORTS = (80, 443)

#: A protocol ("": any) and ports.
PortRange = tuple[str, range]


@dataclass(frozen=True)
class ClusterFacts:
    """The known facts about the cluster. `servers` are addresses, and `pods` are those of this machine.
    Unless `is_complete` is set, there may be more, so nothing may be closed."""

    network: network_pb2.ClusterNetworkSpec | None = None
    nodes: Collection[core_pb2.Node] = ()
    servers: Collection[str] = ()
    pods: Collection[core_pb2.Pod] = ()
    health_check_ports: Collection[int] = ()
    is_complete: bool = False


@dataclass(frozen=True)
class Opening:
    """Some ports of this machine that have to be open. `sources` are addresses and ranges, or None for
    anyone. An empty `destination` means all addresses of the machine."""

    purpose: str
    protocol: str
    ports: tuple[int, ...] | range
    sources: tuple[str, ...] | None = None
    destination: str = ""

    def port_words(self, dash: str = "-") -> list[str]:
        """Return one word for each port, or one for a whole range."""
        ports = self.ports
        return [f"{ports[0]}{dash}{ports[-1]}"] if isinstance(ports, range) else list(map(str, ports))

    def __str__(self) -> str:
        at = f" at {self.destination}" if self.destination else ""
        who = "anyone"
        if self.sources is not None:
            who = ", ".join(self.sources) or "members"
        return f"{self.protocol.upper()} {', '.join(self.port_words())}{at} from {who} ({self.purpose})"


@dataclass(frozen=True)
class Needs:
    """All that a firewall has to let through. `forwarded` is the range from and to which packets are
    forwarded, or empty. `members` are the addresses of the other machines, and the ranges of pods. Unless
    `is_complete` is set, more may be needed, so no rule may be removed."""

    openings: tuple[Opening, ...] = ()
    forwarded: str = ""
    is_complete: bool = True
    members: tuple[str, ...] = ()

    def narrowed(self, limited: Collection[PortRange], *, is_open: Callable[[Opening], bool]) -> Needs:
        """Return the needs without overriding the administrator's restrictions.

        `limited` are the ports that the administrator's own rules restrict. h9s opens these only to the
        cluster's members, instead of to anyone. `is_open` says whether h9s has made an opening already.

        What h9s has already opened to anyone stays so: a rule for one more sender must not shut out all
        others.
        """

        def is_limited(opening: Opening) -> bool:
            # WireGuard, the only UDP port for anyone, stays open: members behind NAT have unknown addresses.
            ranges = [ports for protocol, ports in limited if protocol in ("", "tcp")]
            return opening.protocol == "tcp" and any(
                port in ports for ports in ranges for port in opening.ports
            )

        openings = [
            replace(each, sources=self.members, purpose=f"{each.purpose}; your own rules decide on others")
            if each.sources is None and is_limited(each) and not is_open(each)
            else each
            for each in self.openings
        ]
        return replace(self, openings=tuple(openings))

    def describe(self) -> list[str]:
        """Return one line for each need."""
        forwarding = [f"forwarding from and to {self.forwarded} (pods)"] if self.forwarded else []
        return [*map(str, self.openings), *forwarding]


@dataclass(frozen=True)
class Machine:
    """This machine, as its firewall has to know it. `engine_range` is that of Docker's own bridge, and is
    empty unless pods use that."""

    node_name: str
    is_server: bool
    settings: MachineSettings
    engine_range: str = ""

    @property
    def runs_pods(self) -> bool:
        """Whether the machine has a howbelet and a proxy."""
        return self.settings.worker or not self.is_server

    @property
    def connects_pods(self) -> bool:
        """Whether the machine's pods have addresses of the cluster's range."""
        return self.runs_pods and (self.settings.runtime, self.settings.pod_network) == ("docker", "cluster")


def port_range(text: str) -> range:
    """Return the ports of "80", "80:90" or "80-90"."""
    numbers = text.replace("-", ":").split(":")
    return range(int(numbers[0]), int(numbers[-1]) + 1)


def needs_of(machine: Machine, facts: ClusterFacts) -> Needs:
    """Return the least that lets this machine take part in its cluster."""
    network = facts.network
    own = {machine.settings.vip, *_addresses(n for n in facts.nodes if n.metadata.name == machine.node_name)}
    nodes = _sorted(_addresses(facts.nodes) - own)
    servers = _sorted(set(facts.servers) - own)
    pods = tuple(filter(None, (network.pod_cidr if network is not None else "", machine.engine_range)))
    # What a pod sends to another machine's address arrives with the address of the pod's machine as sender.
    senders = _Senders(nodes, servers, pods, members=(*_sorted({*nodes, *servers}), *pods))
    # Drop the openings without ports or without senders. Sources of None mean anyone, so those stay.
    openings = tuple(each for each in _openings(machine, facts, senders) if each.ports and each.sources != ())
    forwarded = network.pod_cidr if network is not None and machine.connects_pods else ""
    return Needs(openings, forwarded, facts.is_complete, senders.members)


class _Senders(NamedTuple):
    """The addresses and ranges of each group of senders that a port can be opened to."""

    nodes: tuple[str, ...]
    servers: tuple[str, ...]
    pods: tuple[str, ...]
    members: tuple[str, ...]


def _openings(machine: Machine, facts: ClusterFacts, senders: _Senders) -> Iterator[Opening]:
    settings, ports, network = machine.settings, machine.settings.ports, facts.network
    nodes, servers, pods, members = senders
    if machine.is_server:
        # These are open to anyone, because a joining machine is not a member yet. That is safe, since all
        # three speak only TLS and ask for credentials.
        yield Opening("APIs and joining", "tcp", (ports.api, ports.join, ports.gateway))
        yield Opening("Raft", "tcp", (ports.peer,), servers)
    if not ip_address(settings.metrics_host).is_loopback:
        yield Opening("metrics", "tcp", tuple(sorted(map(ports.metrics, _components(machine)))), members)
    if not machine.runs_pods:
        return
    yield Opening("howbelet", "tcp", (ports.howbelet,), members)
    yield Opening("metrics of the node", "tcp", _scrape_ports(machine, facts), members)
    yield Opening("replicated volumes", "tcp", replication.PORTS, _volume_peers(machine, facts, nodes))
    if settings.ingress:
        # Each port is a separate opening, because the administrator may restrict only one of them.
        yield from (Opening("Ingresses", "tcp", (port,)) for port in _INGRESS_PORTS)
    yield Opening("health checks of load balancers", "tcp", tuple(sorted(facts.health_check_ports)))
    for protocol in ("tcp", "udp"):
        declared = _ports_on_the_host(facts.pods, protocol, all_pods=settings.runtime == "process")
        yield Opening("pods in the host's network", protocol, declared, members)
        if network is not None and network.dns_address:
            yield Opening("DNS", protocol, (_DNS_PORT,), pods, network.dns_address)
    if machine.connects_pods:
        # The pod ranges are senders too. The tunnel for Services that keep their clients' addresses runs
        # between the gateway addresses of the nodes' pod ranges.
        yield Opening("VXLAN", "udp", (VXLAN_PORT,), (*nodes, *pods) if nodes else ())
        if network is not None and network.transport == cluster_network.WIREGUARD:
            # Nobody knows the address of a node behind NAT, and WireGuard answers no stranger.
            yield Opening("WireGuard", "udp", (WIREGUARD_PORT,))


def _scrape_ports(machine: Machine, facts: ClusterFacts) -> tuple[int, ...]:
    """Return the port on which the howbelet serves the node's metrics. Of its two possible ports, the other
    one stays closed, because a kubelet may use it."""
    announced = {
        scrape_ports.port_of(node) for node in facts.nodes if node.metadata.name == machine.node_name
    }
    return tuple(
        announced & {scrape_ports.KUBELET_PORT, scrape_ports.spare_port(machine.settings.ports.howbelet)}
    )


def _volume_peers(machine: Machine, facts: ClusterFacts, addresses: tuple[str, ...]) -> tuple[str, ...]:
    """Return the addresses from which other copies of volumes connect: the nodes' `addresses`, and through
    WireGuard their pods' gateways. There are none if this machine keeps no copies."""
    others = {node.metadata.name: node for node in facts.nodes}
    # A node whose offer to keep copies has a `problem` keeps none. `pop` also takes it out of `others`.
    if replication.offer_of(others.pop(machine.node_name, core_pb2.Node())).problem:
        return ()
    if facts.network is None or facts.network.transport != cluster_network.WIREGUARD:
        return addresses
    ranges = (ip_network(node.spec.pod_cidr, strict=False) for node in others.values() if node.spec.pod_cidr)
    # The gateway of a node's pods has the address after the network address of their range.
    return (*addresses, *_sorted(str(each.network_address + 1) for each in ranges))


def _components(machine: Machine) -> list[str]:
    return [
        layout.MACHINE_CONTROLLER,
        *(CONTROL_PLANE if machine.is_server else ()),
        *((layout.PROXY, layout.HOWBELET) if machine.runs_pods else ()),
        *((layout.INGRESS,) if machine.runs_pods and machine.settings.ingress else ()),
    ]


def _addresses(nodes: Iterable[core_pb2.Node]) -> set[str]:
    """Return all addresses from which the packets of these nodes may come."""
    found: set[str] = set()
    for node in nodes:
        found.update(one.address for one in node.status.addresses if one.type in ("InternalIP", "ExternalIP"))
        found.update(node.metadata.annotations.get(node_addresses.SOURCE_ADDRESSES, "").split(","))
    return found


def _sorted(texts: Iterable[str]) -> tuple[str, ...]:
    """Return the addresses of single machines, sorted and as firewalls write them. Anything else is dropped,
    because each node reports its own addresses, and must not be able to open the firewall to a whole
    range."""
    found = {ip_address(text) for text in texts if is_ip(text) and "%" not in text}
    usable = [each for each in found if not (each.is_loopback or each.is_unspecified or each.is_multicast)]
    return tuple(map(str, sorted(usable, key=lambda each: (each.version, int(each)))))


def _ports_on_the_host(pods: Iterable[core_pb2.Pod], protocol: str, *, all_pods: bool) -> tuple[int, ...]:
    """Return the ports that running pods in the host's network declare. With `all_pods`, every pod counts as
    one of those."""
    ports: set[int] = set()
    for pod in pods:
        if is_terminal(pod) or not (all_pods or pod.spec.host_network):
            continue
        for container in (*pod.spec.init_containers, *pod.spec.containers):
            ports.update(
                port.container_port
                for port in container.ports
                if (port.protocol or "TCP").lower() == protocol
            )
    return tuple(sorted(ports))
