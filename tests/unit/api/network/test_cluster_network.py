"""The one ClusterNetwork: its defaults, what it may say, and the ranges that it means."""

import pytest

from h9s.api.network import cluster_network
from h9s.api.network.cluster_network import address, address_range, name_server, port_range, ranges_of
from h9s.api.validation import validate_create, validate_update
from tests.unit.api.sample_objects import complete


def network(spec: str = "{}", *, name: str = "cluster"):
    return complete(
        f"{{apiVersion: h9s.io/v1, kind: ClusterNetwork, metadata: {{name: {name}}}, spec: {spec}}}"
    )


def errors(spec: str) -> list[str]:
    return [str(error) for error in validate_create(network(spec))]


def test_an_empty_cluster_network_gets_all_defaults():
    standard = network()
    assert validate_create(standard) == []
    spec = standard.spec
    assert (spec.pod_cidr, spec.node_prefix_length, spec.service_cidr) == (
        "10.244.0.0/16",
        24,
        "10.96.0.0/16",
    )
    assert (spec.dns_address, spec.cluster_domain) == ("10.96.0.10", "cluster.local")
    assert spec.node_port_range == "30000-32767"


def test_the_dns_address_follows_the_service_range():
    assert network("{serviceCIDR: 127.200.16.0/20}").spec.dns_address == "127.200.16.10"


def test_only_one_cluster_network_is_valid():
    assert [error.path for error in validate_create(network(name="other"))] == ["metadata.name"]


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        ("{podCIDR: 10.0.0.1/16}", "spec.podCIDR"),
        ("{podCIDR: 'fd00::/48'}", "spec.podCIDR"),
        ("{podCIDR: 10.244.0.0/24, nodePrefixLength: 22}", "spec.nodePrefixLength"),
        ("{nodePrefixLength: 31}", "spec.nodePrefixLength"),
        ("{serviceCIDR: 10.96.0.0/28}", "spec.serviceCIDR"),
        ("{serviceCIDR: 20.0.0.0/8}", "spec.serviceCIDR"),
        ("{podCIDR: 10.96.0.0/12}", "spec.serviceCIDR"),
        ("{dnsAddress: 10.97.0.10}", "spec.dnsAddress"),
        ("{dnsAddress: 10.96.0.1}", "spec.dnsAddress"),
        ("{dnsAddress: 10.96.255.255}", "spec.dnsAddress"),
        ("{clusterDomain: not_a_domain}", "spec.clusterDomain"),
        ("{nodePortRange: 32767-30000}", "spec.nodePortRange"),
        ("{nodePortRange: 60000-70000}", "spec.nodePortRange"),
        ("{loadBalancerAddresses: [10.96.1.0/24]}", "spec.loadBalancerAddresses[0]"),
        (
            "{loadBalancerAddresses: [192.0.2.0/28, 192.0.2.15-192.0.2.20]}",
            "spec.loadBalancerAddresses[1]",
        ),
        ("{loadBalancerAddresses: [192.0.2.9-192.0.2.1]}", "spec.loadBalancerAddresses[0]"),
        ("{upstreamDNS: ['dns.example']}", "spec.upstreamDNS[0]"),
        ("{upstreamDNS: ['192.0.2.1:0']}", "spec.upstreamDNS[0]"),
    ],
)
def test_invalid_ranges_are_reported(spec, path):
    assert [error.partition(":")[0] for error in errors(spec)] == [path]


def test_pools_and_upstreams_are_written_in_several_ways():
    spec = "{loadBalancerAddresses: [192.0.2.0/28, 192.0.2.16, 192.0.2.17-192.0.2.20]"
    assert (
        errors(spec + ", upstreamDNS: [192.0.2.1, '192.0.2.1:5353', '2001:db8::1', '[2001:db8::1]:54']}")
        == []
    )
    assert name_server("192.0.2.1") == ("192.0.2.1", 53)
    assert name_server("192.0.2.1:5353") == ("192.0.2.1", 5353)
    assert name_server("2001:db8::1") == ("2001:db8::1", 53)
    assert name_server("[2001:db8::1]:54") == ("2001:db8::1", 54)


def test_ranges_with_assigned_addresses_cannot_be_changed():
    old = network()
    for spec in (
        "{podCIDR: 10.245.0.0/16}",
        "{nodePrefixLength: 25}",
        "{serviceCIDR: 10.97.0.0/16}",
        "{dnsAddress: 10.96.0.11}",
        "{clusterDomain: example.com}",
    ):
        assert "cannot be changed" in str(validate_update(network(spec), old)[0])
    later = "{nodePortRange: 20000-20100, loadBalancerAddresses: [192.0.2.0/24], upstreamDNS: [192.0.2.1]}"
    assert validate_update(network(later), old) == []


def test_ranges_contain_only_assignable_addresses():
    ranges = ranges_of(
        network(
            "{podCIDR: 10.1.0.0/22, nodePrefixLength: 24, serviceCIDR: 10.2.0.0/24,"
            " loadBalancerAddresses: [192.0.2.4-192.0.2.5]}"
        )
    )
    assert [ranges.node_range(first) for first in ranges.node_ranges] == [
        f"10.1.{number}.0/24" for number in range(4)
    ]
    given = [address(number) for number in ranges.service_addresses]
    assert (given[0], given[-1], len(given)) == ("10.2.0.1", "10.2.0.254", 254)
    assert address(ranges.free_service_addresses[0]) == "10.2.0.16"
    assert ranges.free_service_addresses[-1] == ranges.service_addresses[-1]
    assert ranges.kubernetes_address == "10.2.0.1"
    assert [address(number) for number in ranges.load_balancers[0]] == ["192.0.2.4", "192.0.2.5"]
    assert list(port_range("5-7")) == [5, 6, 7]
    assert [str(block) for block in cluster_network.blocks(address_range("192.0.2.1-192.0.2.3"))] == [
        "192.0.2.1/32",
        "192.0.2.2/31",
    ]
