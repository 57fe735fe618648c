from ipaddress import IPv4Address, IPv4Network

from h9s.kubelet.network.nftables_rules import EVERY_ADDRESS, HostPort, ruleset
from h9s.kubelet.network.peer_routes import ClusterRanges, NodeRange

RANGES = ClusterRanges(IPv4Network("10.244.0.0/16"), IPv4Network("10.96.0.0/16"), 1)


def host_port(pod: str, *, protocol: str = "sctp", at: str = "0.0.0.0") -> HostPort:
    return HostPort(IPv4Address(at), protocol, 8080, IPv4Address(pod), 80)


def lines(*ports: HostPort) -> list[str]:
    own = NodeRange(IPv4Network("10.244.0.0/24"), RANGES, None)
    text = ruleset(cluster="c", node="n", own=own, peers=(), host_ports=ports)
    return [line.strip() for line in text.splitlines() if "10.244.0." in line]


def test_if_two_pods_have_the_same_host_port_the_same_one_always_gets_it() -> None:
    first, second = host_port("10.244.0.2"), host_port("10.244.0.3")
    assert first.host_address == EVERY_ADDRESS
    assert lines(first, second) == lines(second, first) == lines(first)


def test_ports_with_different_protocols_or_addresses_are_all_forwarded() -> None:
    ports = [host_port("10.244.0.2"), host_port("10.244.0.3", protocol="tcp")]
    ports.append(host_port("10.244.0.4", at="192.0.2.1"))
    assert {f"10.244.0.{number} . 80" in " ".join(lines(*ports)) for number in (2, 3, 4)} == {True}
