import dns.name
import pytest
from dns.rdatatype import RdataType, from_text
from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import services_pb2
from h9s.proxy.dns.records import as_headless
from tests.builders.services import endpoint, endpoint_slice, port, service
from tests.unit.proxy.dns.objects import all_records, texts

DOMAIN = dns.name.from_text("cluster.local")
REVERSE = "7.0.96.10.in-addr.arpa."


def records(of, *slices):
    found = all_records(of, slices, domain=DOMAIN)
    return {
        (name.to_text(), RdataType.to_text(kind)): texts(some)
        for name, kinds in found.items()
        for kind, some in kinds.items()
    }


def at(found, name, kind):
    return found.get((f"{name}.default.svc.cluster.local.", kind))


def test_a_service_has_an_address_and_a_reverse_record():
    found = records(service())
    assert at(found, "web", "A") == ["10.96.0.7"]
    assert found[REVERSE, "PTR"] == ["web.default.svc.cluster.local."]


def test_a_dual_stack_service_has_both_addresses():
    found = records(service(cluster_ips=["10.96.0.7", "fd00::7"]))
    assert at(found, "web", "A") == ["10.96.0.7"]
    assert at(found, "web", "AAAA") == ["fd00::7"]


def test_named_ports_are_found_by_name_and_protocol():
    found = records(service(ports=[port("http", 80), port("dns", 53, "UDP")]))
    assert at(found, "_http._tcp.web", "SRV") == ["0 100 80 web.default.svc.cluster.local."]
    assert at(found, "_dns._udp.web", "SRV") == ["0 100 53 web.default.svc.cluster.local."]
    assert at(found, "_http._udp.web", "SRV") is None


def test_a_service_without_an_address_yet_has_no_records():
    assert records(service(ip="")) == {}


def test_a_headless_service_has_the_addresses_of_its_ready_endpoints():
    ready, unready = endpoint("10.244.0.5", ready=True), endpoint("10.244.0.6", ready=False)
    silent = endpoint("10.244.0.7")
    found = records(service(ip="None"), endpoint_slice(ready, unready, silent))
    assert at(found, "web", "A") == ["10.244.0.5", "10.244.0.7"]
    assert at(found, "10-244-0-5.web", "A") == ["10.244.0.5"]
    assert at(found, "10-244-0-6.web", "A") is None


def test_link_local_addresses_have_no_records():
    found = records(service(ip="None"), endpoint_slice(endpoint("fe80::1%eth0"), endpoint("10.244.0.5")))
    assert at(found, "web", "AAAA") is None
    assert at(found, "web", "A") == ["10.244.0.5"]


def test_a_headless_service_without_ready_endpoints_has_no_records():
    assert records(service(ip="None"), endpoint_slice(endpoint("10.244.0.6", ready=False))) == {}


def test_endpoints_that_are_not_ready_are_published_on_request():
    of = service(ip="None", publish_not_ready_addresses=True)
    found = records(of, endpoint_slice(endpoint("10.244.0.6", hostname="db-0", ready=False)))
    assert at(found, "db-0.web", "A") == ["10.244.0.6"]


def test_the_pods_of_a_stateful_set_have_names_and_reverse_records():
    pods = [endpoint(f"10.244.0.{number}", hostname=f"db-{number}", ready=True) for number in (1, 2)]
    ports = [services_pb2.EndpointSlicePort(name="sql", port=5432, protocol="TCP")]
    found = records(service(ip="None"), endpoint_slice(*pods, ports=ports))
    assert at(found, "db-1.web", "A") == ["10.244.0.1"]
    assert found["2.0.244.10.in-addr.arpa.", "PTR"] == ["db-2.web.default.svc.cluster.local."]
    expected = [f"0 100 5432 db-{number}.web.default.svc.cluster.local." for number in (1, 2)]
    assert at(found, "_sql._tcp.web", "SRV") == expected
    assert at(found, "web", "SRV") == expected


def test_pods_with_a_hostname_have_names_even_if_the_service_is_not_headless():
    found = records(
        service(), endpoint_slice(endpoint("10.244.0.1", hostname="db-0"), endpoint("10.244.0.2"))
    )
    assert at(found, "db-0.web", "A") == ["10.244.0.1"]
    assert at(found, "10-244-0-2.web", "A") is None
    assert at(found, "web", "A") == ["10.96.0.7"]


def test_endpoints_of_several_slices_are_combined():
    slices = [
        endpoint_slice(endpoint("10.244.0.1"), name="web-a"),
        endpoint_slice(endpoint("10.244.0.1"), endpoint("10.244.1.1"), name="web-b"),
        endpoint_slice(endpoint("fd00::1"), name="web-c", kind="IPv6"),
    ]
    found = records(service(ip="None"), *slices)
    assert at(found, "web", "A") == ["10.244.0.1", "10.244.1.1"]
    assert at(found, "web", "AAAA") == ["fd00::1"]
    assert at(found, "fd00--1.web", "AAAA") == ["fd00::1"]


def test_an_external_name_is_an_alias():
    found = records(service(type="ExternalName", ip="", external_name="db.example.com"))
    assert found == {("web.default.svc.cluster.local.", "CNAME"): ["db.example.com."]}


@pytest.mark.parametrize("bad", ["x" * 300, "a..b", ""])
def test_invalid_names_and_addresses_are_ignored(bad):
    of = service(type="ExternalName", ip="", external_name=bad or "x..y")
    assert records(of) == {}
    damaged = endpoint_slice(endpoint("not an address", hostname=bad), endpoint("10.244.0.1"))
    assert at(records(service(ip="None"), damaged), "web", "A") == ["10.244.0.1"]


LABELS = st.from_regex(r"[a-z]([a-z0-9-]{0,20}[a-z0-9])?", fullmatch=True)
ADDRESSES = st.ip_addresses(v=4).map(str)


@settings(deadline=None)
@given(
    name=LABELS,
    namespace=LABELS,
    pods=st.lists(st.tuples(ADDRESSES, st.sampled_from(["", "a", "b"]), st.booleans()), max_size=8),
    publish=st.booleans(),
)
def test_names_and_reverse_records_match(name, namespace, pods, publish):
    of = service(name, namespace=namespace, ip="None", publish_not_ready_addresses=publish)
    endpoints = [endpoint(address, hostname=host, ready=ready) for address, host, ready in pods]
    found = all_records(of, [endpoint_slice(*endpoints, of=name)], domain=DOMAIN)
    own = dns.name.from_text(f"{name}.{namespace}.svc.cluster.local")
    published = {address for address, _, ready in pods if ready or publish}
    kind_a, kind_ptr = from_text("A"), from_text("PTR")
    assert set(texts(found.get(own, {}).get(kind_a, ()))) == published
    for reverse, kinds in found.items():
        for pointer in kinds.get(kind_ptr, ()):
            target = dns.name.from_text(pointer.to_text())
            assert dns.reversename.to_address(reverse) in texts(found[target][kind_a])
    assert all(
        records and len(set(records)) == len(records) for ks in found.values() for records in ks.values()
    )


def test_a_service_of_a_stack_has_its_aliases_and_a_name_for_its_endpoints():
    web = service()
    web.metadata.annotations.update({"h9s.io/all-ports": "true", "h9s.io/aliases": "my_web,a.b,,x..y"})
    endpoints = endpoint_slice(endpoint("10.244.1.7"))
    found = records(web, endpoints)
    assert at(found, "my_web", "A") == at(found, "a.b", "A") == ["10.96.0.7"]
    assert at(found, "tasks.web", "A") == at(found, "tasks.my_web", "A") == ["10.244.1.7"]

    direct = records(as_headless(web), endpoints)
    assert at(direct, "web", "A") == at(direct, "my_web", "A") == ["10.244.1.7"]
