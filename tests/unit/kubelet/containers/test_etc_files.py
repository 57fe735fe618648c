import pytest

from h9s._pb import core_pb2
from h9s.kubelet.containers.etc_files import (
    ClusterNames,
    files,
    hostname,
    hosts,
    machine_resolver,
    resolv_conf,
)
from tests.unit.kubelet.world import assigned_pod

MACHINE = """\
# of the machine
nameserver 127.0.0.53
nameserver 192.0.2.1
search corp.example
options edns0 ndots:1
"""


def dns(**fields):
    options = [core_pb2.PodDNSConfigOption(**option) for option in fields.pop("options", [])]
    return core_pb2.PodDNSConfig(options=options, **fields)


def test_a_pod_that_asks_for_nothing_has_its_runtimes_files():
    assert files(assigned_pod(), pod_ip="10.0.0.2") == {}


def test_a_pod_that_its_runtime_does_not_connect_has_both_files_from_the_howbelet():
    found = files(assigned_pod(), pod_ip="10.0.0.2", connected=True)
    assert found.keys() == {"/etc/hosts", "/etc/resolv.conf"}
    assert found["/etc/hosts"].splitlines()[-1] == "10.0.0.2\tweb"
    assert files(assigned_pod(host_network=True), pod_ip="192.0.2.1", connected=True) == {}


def test_the_hosts_file_has_the_pods_names_and_its_aliases():
    alias = core_pb2.HostAlias(ip="192.0.2.7", hostnames=["a", "b"])
    pod = assigned_pod(hostname="box", subdomain="rack", host_aliases=[alias])
    lines = files(pod, pod_ip="10.0.0.2")["/etc/hosts"].splitlines()
    assert lines[:2] == ["# Kubernetes-managed hosts file.", "127.0.0.1\tlocalhost"]
    assert lines[-2:] == ["10.0.0.2\tbox.rack.default.svc.cluster.local\tbox", "192.0.2.7\ta\tb"]


def test_on_the_machines_network_the_machines_hosts_come_first():
    pod = assigned_pod(host_network=True, host_aliases=[core_pb2.HostAlias(ip="192.0.2.7", hostnames=["a"])])
    assert hosts(pod, pod_ip="192.0.2.1", machine="1.1.1.1 gate\n") == "1.1.1.1 gate\n192.0.2.7\ta\n"


def test_the_host_name_is_short_unless_the_full_one_is_asked_for():
    assert hostname(assigned_pod(subdomain="rack")) == "web"
    assert hostname(assigned_pod(set_hostname_as_fqdn=True)) == "web"
    pod = assigned_pod(subdomain="rack", set_hostname_as_fqdn=True)
    assert hostname(pod) == "web.rack.default.svc.cluster.local"
    assert hostname(assigned_pod(hostname="n" * 62 + "-x")) == "n" * 62


def test_what_a_pod_says_of_names_is_added_to_what_its_machine_says():
    pod = assigned_pod(
        dns_config=dns(
            nameservers=["192.0.2.1", "192.0.2.9"],
            searches=["shop.example"],
            options=[{"name": "ndots", "value": "5"}, {"name": "rotate"}],
        )
    )
    assert resolv_conf(pod, machine=MACHINE).splitlines() == [
        "nameserver 192.0.2.1",
        "nameserver 192.0.2.9",
        "search corp.example shop.example",
        "options edns0 ndots:5 rotate",
    ]


def test_a_name_server_of_the_machine_itself_answers_on_its_network_alone():
    own = resolv_conf(assigned_pod(dns_config=dns()), machine=MACHINE)
    shared = resolv_conf(assigned_pod(dns_config=dns(), host_network=True), machine=MACHINE)
    assert "127.0.0.53" not in own
    assert "nameserver 127.0.0.53\n" in shared


UBUNTU = {
    "/etc/resolv.conf": "nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch .\n",
    "/run/systemd/resolve/resolv.conf": "nameserver 192.0.2.1\nnameserver 192.0.2.2\nsearch .\n",
}


@pytest.mark.parametrize(
    ("files_there", "host_network", "servers"),
    [
        (UBUNTU, False, ["192.0.2.1", "192.0.2.2"]),
        (UBUNTU, True, ["127.0.0.53"]),
        ({**UBUNTU, "/etc/resolv.conf": MACHINE}, False, ["192.0.2.1"]),
        ({"/etc/resolv.conf": "nameserver 127.0.0.53\n"}, False, []),
    ],
)
def test_behind_the_resolver_of_systemd_are_those_that_pods_reach(files_there, host_network, servers):
    pod = assigned_pod(host_network=host_network)
    machine = machine_resolver(pod, read=lambda path: files_there.get(path, ""))
    lines = resolv_conf(pod, machine=machine).splitlines()
    assert [line.split()[1] for line in lines if line.startswith("nameserver")] == servers
    assert not any(line.startswith("search .") for line in lines)


def test_the_root_is_no_search_domain_unless_the_pod_says_so():
    machine = "search .\n"
    assert "search default.svc.cluster.example svc.cluster.example cluster.example\n" in resolv_conf(
        assigned_pod(), machine=machine, names=NAMES
    )
    asking = assigned_pod(dns_config=dns(searches=["."]))
    assert resolv_conf(asking, machine=machine) == "search .\n"


def test_a_pod_can_do_without_what_its_machine_says():
    pod = assigned_pod(dns_policy="None", dns_config=dns(nameservers=["192.0.2.9"]))
    assert files(pod, pod_ip="10.0.0.2") == {"/etc/resolv.conf": "nameserver 192.0.2.9\n"}


NAMES = ClusterNames("cluster.example", "10.96.0.10")


def test_a_pod_asks_the_clusters_dns_where_there_is_one():
    assert resolv_conf(assigned_pod(), machine=MACHINE, names=NAMES).splitlines() == [
        "nameserver 10.96.0.10",
        "search default.svc.cluster.example svc.cluster.example cluster.example corp.example",
        "options ndots:5",
    ]
    assert set(files(assigned_pod(), pod_ip="10.0.0.2", names=NAMES)) == {"/etc/resolv.conf"}


def test_on_the_machines_network_a_pod_asks_the_clusters_dns_if_it_says_so():
    plain = assigned_pod(host_network=True)
    asking = assigned_pod(host_network=True, dns_policy="ClusterFirstWithHostNet")
    assert files(plain, pod_ip="", names=NAMES) == {}
    assert "nameserver 10.96.0.10" in files(asking, pod_ip="", names=NAMES)["/etc/resolv.conf"]


def test_a_pod_that_wants_the_machines_names_has_them():
    pod = assigned_pod(dns_policy="Default", dns_config=dns(searches=["shop.example"]))
    text = resolv_conf(pod, machine=MACHINE, names=NAMES)
    assert "nameserver 192.0.2.1\n" in text
    assert "search corp.example shop.example\n" in text
    assert files(assigned_pod(dns_policy="Default"), pod_ip="", names=NAMES) == {}


def test_what_a_pod_says_of_names_is_added_to_what_the_cluster_says():
    options = [{"name": "ndots", "value": "2"}, {"name": "rotate"}]
    servers = ["192.0.2.7", "192.0.2.8", "192.0.2.9"]
    pod = assigned_pod(dns_config=dns(nameservers=servers, searches=["shop.example"], options=options))
    lines = resolv_conf(pod, machine=MACHINE, names=NAMES).splitlines()
    assert lines[:3] == ["nameserver 10.96.0.10", "nameserver 192.0.2.7", "nameserver 192.0.2.8"]
    assert lines[3].endswith(" cluster.example corp.example shop.example")
    assert lines[4] == "options ndots:2 rotate"


def test_full_names_end_in_the_clusters_domain():
    pod = assigned_pod(subdomain="rack", set_hostname_as_fqdn=True)
    assert hostname(pod, domain="cluster.example") == "web.rack.default.svc.cluster.example"
    text = files(pod, pod_ip="10.0.0.2", names=NAMES)["/etc/hosts"]
    assert text.endswith("10.0.0.2\tweb.rack.default.svc.cluster.example\tweb\n")
