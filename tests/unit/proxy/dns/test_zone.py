import dns.name
import pytest
from dns.rdatatype import ANY, RdataType, from_text
from hypothesis import given, settings
from hypothesis import strategies as st

from h9s.proxy.dns.zone import Outcome, Zone
from tests.builders.services import endpoint, endpoint_slice, port, service
from tests.unit.proxy.dns.objects import all_records, texts

RANGES = ("10.244.0.0/16", "10.96.0.0/16")


def make_zone(**fields):
    return Zone(domain="cluster.local", dns_address="10.96.0.10", ranges=RANGES, **fields)


def put(zone, of, *slices):
    owner = (of.metadata.namespace, of.metadata.name)
    zone.replace(owner, all_records(of, slices, domain=zone.domain))


def lookup(zone, name, kind="A"):
    found = zone.lookup(dns.name.from_text(name), from_text(kind))
    return texts(found.records) if found.outcome is Outcome.FOUND else found.outcome


def test_an_alias_does_not_take_the_name_of_a_service():
    zone = make_zone()
    put(zone, service())
    for name, address in (("a", "10.96.0.8"), ("b", "10.96.0.9")):
        other = service(name, ip=address)
        other.metadata.annotations["h9s.io/aliases"] = "WEB,both"
        put(zone, other)
    assert lookup(zone, "web.default.svc.cluster.local") == ["10.96.0.7"]
    assert lookup(zone, "both.default.svc.cluster.local") == ["10.96.0.8", "10.96.0.9"]


def test_names_are_case_insensitive():
    zone = make_zone()
    put(zone, service())
    assert lookup(zone, "WEB.Default.svc.CLUSTER.local") == ["10.96.0.7"]


@pytest.mark.parametrize(
    ("name", "kind", "outcome"),
    [
        ("web.default.svc.cluster.local", "AAAA", Outcome.NO_DATA),
        ("_tcp.web.default.svc.cluster.local", "A", Outcome.NO_DATA),
        ("default.svc.cluster.local", "A", Outcome.NO_DATA),
        ("svc.cluster.local", "A", Outcome.NO_DATA),
        ("pod.cluster.local", "A", Outcome.NO_DATA),
        ("cluster.local", "A", Outcome.NO_DATA),
        ("other.default.svc.cluster.local", "A", Outcome.NX_DOMAIN),
        ("web.other.svc.cluster.local", "A", Outcome.NX_DOMAIN),
        ("below.web.default.svc.cluster.local", "A", Outcome.NX_DOMAIN),
        ("example.com", "A", Outcome.NOT_IN_ZONE),
        ("local", "A", Outcome.NOT_IN_ZONE),
        ("1.0.96.10.in-addr.arpa", "PTR", Outcome.NX_DOMAIN),
        ("1.0.168.192.in-addr.arpa", "PTR", Outcome.NOT_IN_ZONE),
    ],
)
def test_no_data_and_no_such_name_are_different_answers(name, kind, outcome):
    zone = make_zone()
    put(zone, service(ports=[port("http")]))
    assert lookup(zone, name, kind) is outcome


def test_the_apex_has_the_schema_version_and_the_name_server():
    zone = make_zone()
    assert lookup(zone, "dns-version.cluster.local", "TXT") == ['"1.1.0"']
    assert lookup(zone, "cluster.local", "NS") == ["ns.dns.cluster.local."]
    assert lookup(zone, "ns.dns.cluster.local") == ["10.96.0.10"]


def test_the_name_of_a_pod_is_its_address():
    zone = make_zone()
    assert lookup(zone, "10-244-1-7.default.pod.cluster.local") == ["10.244.1.7"]
    assert lookup(zone, "10-244-1-7.default.pod.cluster.local", "AAAA") is Outcome.NO_DATA
    assert lookup(zone, "fd00--7.default.pod.cluster.local", "AAAA") == ["fd00::7"]
    assert lookup(zone, "default.pod.cluster.local") is Outcome.NO_DATA
    assert lookup(zone, "10-244-1.default.pod.cluster.local") is Outcome.NX_DOMAIN
    assert lookup(zone, "a.10-244-1-7.default.pod.cluster.local") is Outcome.NX_DOMAIN


def test_any_returns_all_types():
    zone = make_zone()
    put(zone, service())
    assert lookup(zone, "web.default.svc.cluster.local", "ANY") == [
        "0 100 80 web.default.svc.cluster.local.",
        "10.96.0.7",
    ]


def test_a_cname_answers_every_type():
    zone = make_zone()
    put(zone, service(type="ExternalName", ip="", external_name="example.com"))
    assert lookup(zone, "web.default.svc.cluster.local", "AAAA") == ["example.com."]


def test_a_pod_of_two_services_has_two_names():
    zone = make_zone()
    for name in ("one", "two"):
        put(zone, service(name, ip="None"), endpoint_slice(endpoint("10.244.0.1", hostname="db"), of=name))
    reverse = "1.0.244.10.in-addr.arpa"
    assert lookup(zone, reverse, "PTR") == [
        f"db.{name}.default.svc.cluster.local." for name in ("one", "two")
    ]
    zone.replace(("default", "one"), {})
    assert lookup(zone, reverse, "PTR") == ["db.two.default.svc.cluster.local."]


def test_the_version_changes_only_with_the_records():
    zone = make_zone()
    put(zone, service())
    before = zone.version
    put(zone, service())
    zone.replace(("default", "missing"), {})
    assert zone.version == before


CHANGES = st.lists(
    st.tuples(st.sampled_from("abc"), st.sampled_from(["one", "two"]), st.integers(0, 3)), max_size=20
)


@settings(deadline=None)
@given(CHANGES)
def test_any_history_leads_to_the_records_of_the_current_services(changes):
    zone, current = make_zone(), {}
    for name, namespace, addresses in changes:
        of = service(name, namespace=namespace, ip="None", ports=[port("http")])
        pods = [endpoint(f"10.244.0.{number}", hostname=f"h{number}") for number in range(addresses)]
        current[namespace, name] = (of, endpoint_slice(*pods, of=name, namespace=namespace))
        put(zone, *current[namespace, name])
    fresh = make_zone()
    for of, one in current.values():
        put(fresh, of, one)
    assert len(zone) == len(fresh)
    names = [
        f"{host}{name}.{space}.svc.cluster.local"
        for host in ("", "h1.", "_tcp.", "x.")
        for name in "abc"
        for space in ("one", "two")
    ]
    names += [f"{number}.0.244.10.in-addr.arpa" for number in range(4)] + [
        "one.svc.cluster.local",
        "two.svc.cluster.local",
    ]
    for text in names:
        for kind in (RdataType.A, RdataType.PTR, ANY):
            name = dns.name.from_text(text)
            mine, other = zone.lookup(name, kind), fresh.lookup(name, kind)
            assert mine.outcome is other.outcome, (text, kind)
            assert set(mine.records) == set(other.records)
