"""Which addresses local clusters have: such that several on one machine do not meet."""

from ipaddress import IPv4Network
from itertools import islice
from pathlib import Path

import pytest

from h9s.api.network.cluster_network import ranges_of
from h9s.apiserver.settings import new_network
from h9s.kubelet.process.addresses import candidates
from h9s.local_cluster.machines import network_of


@pytest.mark.parametrize("runtime", ["docker", "process"])
def test_clusters_of_different_base_ports_have_different_addresses(runtime):
    seen = set()
    for base_port in range(15_000, 25_000, 10):
        spec = network_of(base_port, runtime)
        ranges = ranges_of(new_network(spec, source=Path("x")))
        assert len(ranges.node_ranges) >= 50
        assert ranges.services not in seen
        assert ranges.pods not in seen
        seen |= {ranges.services, ranges.pods}


def test_services_of_plain_processes_are_on_this_machine_and_no_pods_address():
    services = {IPv4Network(network_of(port, "process").service_cidr) for port in (1024, 7400, 65000)}
    upper_half = IPv4Network("127.128.0.0/9")
    assert all(block.subnet_of(upper_half) for block in services)
    for uid in range(500):
        for address in islice(candidates(str(uid)), 3):
            assert not IPv4Network(address).subnet_of(upper_half)
            assert not IPv4Network(address).subnet_of(IPv4Network("127.0.0.0/16"))
