"""What HAProxy is told, read back as it reads it."""

import dataclasses

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s import pki
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.api.ingress.routing.rules import Certificate, Rules, ServiceBackend, match_of, rules_of
from h9s.ingress.backends import Address, Backend, ServerSlots
from h9s.ingress.certificates import names_of
from h9s.ingress.haproxy_config import (
    CERTIFICATE_LIST,
    EXACT,
    HOSTS,
    MAIN,
    PREFIX,
    Contents,
    ListenOptions,
    backend_name,
    render,
)
from tests.builders.ingress import ingress, rule
from tests.builders.services import service, services

LISTENING = ListenOptions(80, 443)
TARGETS = [ServiceBackend("default", name, 80) for name in ("one", "two")]
HOST_NAMES = st.sampled_from(["", "a.example", "*.example", "b.a.example", "*.a.example"])
ELEMENTS = st.text(alphabet=st.characters(exclude_characters="/", exclude_categories=["Cs"]), max_size=6)
PATHS = st.lists(ELEMENTS, max_size=3).map(lambda parts: "/" + "/".join(parts))
SIMPLE_PATHS = st.lists(st.sampled_from(["x", "y", "xy"]), max_size=3).map(
    lambda parts: "/" + "/".join(parts)
)
KINDS = st.sampled_from(["Exact", "Prefix", "ImplementationSpecific"])


def wanted(routes, **fields):
    rules = Rules({match_of(*key): target for key, target in routes.items()}, (), (), ())
    backends = {target: Backend() for target in rules.backends}
    return Contents(rules, backends, fields.pop("bundles", {}), b"fallback")


def rendered(of, **backends):
    slots = {backend_name(target): ServerSlots() for target in of.backends}
    return render(of, slots | backends, LISTENING)


def lines(content):
    return content.decode().split("\n")[:-1]


@settings(deadline=None)
@given(st.dictionaries(st.tuples(HOST_NAMES, PATHS, KINDS), st.sampled_from([*TARGETS, None]), max_size=6))
def test_any_host_and_path_is_one_line_of_a_map(routes):
    of = wanted(routes)
    found = rendered(of)
    entries = [line for name in (EXACT, PREFIX) for line in lines(found[name])]
    assert len(entries) == len(of.rules.routes)
    assert all(len(line.split()) == 2 and line.isascii() and line.isprintable() for line in entries)
    # None of it is in HAProxy's own language.
    plain = wanted({("", f"/{number}", "Exact"): one for number, one in enumerate(of.rules.backends)})
    assert found[MAIN] == rendered(plain)[MAIN]


class MapReader:
    """The maps as HAProxy reads them."""

    def __init__(self, found):
        self.maps = {
            name: dict(line.split() for line in lines(found[name])) for name in (HOSTS, EXACT, PREFIX)
        }

    def answer(self, host, path):
        hosts = self.maps[HOSTS]
        site = hosts.get(host) or hosts.get("*" + host[host.find(".") :]) or "_"
        if (exact := self.maps[EXACT].get(site + path)) is not None:
            return exact
        text = site + path + "/"
        starts = [key for key in self.maps[PREFIX] if text.startswith(key)]
        return self.maps[PREFIX][max(starts, key=len)] if starts else None


def expected(routes, host, path):
    """What Kubernetes says of a request."""
    hosts = {match.host for match in routes}
    wild = "*" + host[host.find(".") :]
    site = host if host in hosts else wild if wild in hosts else ""
    elements = [one for one in path.split("/") if one]
    best = None
    for match, target in routes.items():
        if match.host != site:
            continue
        if match.exact:
            if match.path == path:
                return backend_name(target)
            continue
        wanted_elements = [one for one in match.path.split("/") if one]
        if elements[: len(wanted_elements)] == wanted_elements and (
            best is None or len(wanted_elements) > best[0]
        ):
            best = (len(wanted_elements), target)
    return None if best is None else backend_name(best[1])


@settings(deadline=None, max_examples=300)
@given(
    st.dictionaries(st.tuples(HOST_NAMES, SIMPLE_PATHS, KINDS), st.sampled_from(TARGETS), max_size=8),
    st.sampled_from(["a.example", "b.a.example", "c.a.example", "example", "z.example", "other"]),
    SIMPLE_PATHS,
)
def test_the_maps_route_requests_as_kubernetes_specifies(routes, host, path):
    of = wanted(routes)
    assert MapReader(rendered(of)).answer(host, path) == expected(of.rules.routes, host, path)


def test_a_name_has_the_certificate_of_the_oldest_ingress():
    first, second, lost = ("default", "first"), ("default", "second"), ("default", "lost")
    certificates = (
        Certificate(first, ("a.example",), ("default", "old")),
        Certificate(lost, ("b.example",), ("default", "old")),
        Certificate(second, ("a.example", "b.example"), ("default", "young")),
        Certificate(second, ("c.example",), ("other", "third")),
    )
    of = wanted({}, bundles={first: b"1", second: b"2"})
    of = dataclasses.replace(of, rules=Rules({}, certificates, (), ()))
    found = rendered(of)
    assert lines(found[CERTIFICATE_LIST]) == [
        "fallback.pem",
        "default:first.pem a.example",
        "default:second.pem b.example",
        "default:second.pem c.example",
    ]
    assert found["default:second.pem"] == b"2"


def bundle_for(*names, common_name="Some Body"):
    made = pki.issue(
        pki.create_ca("test"), common_name=common_name, organization="x", dns_names=names, server=True
    )
    return made.certificate + made.key


def test_invalid_names_in_a_certificate_are_ignored():
    assert names_of(bundle_for("A.example", "*.a.example", "x y [z]\n!*")) == ("a.example", "*.a.example")
    assert names_of(bundle_for(common_name="a.example")) == ("a.example",)
    assert names_of(bundle_for()) == names_of(b"damaged") == ()


def test_a_certificate_without_hosts_is_used_for_its_own_names():
    old, young = ("default", "old"), ("default", "young")
    bundles = {old: bundle_for("a.example", "*.a.example"), young: bundle_for("a.example", "b.example")}
    for hosts in ((), ("a.example", "b.example")):
        certificates = (Certificate(old, (), old), Certificate(young, hosts, young))
        found = rendered(Contents(Rules({}, certificates, (), ()), {}, bundles, b"fallback"))
        assert lines(found[CERTIFICATE_LIST]) == [
            "fallback.pem",
            "default:old.pem a.example *.a.example",
            "default:young.pem b.example",
        ]


def test_free_server_slots_are_disabled():
    of = wanted({("", "/", "Prefix"): TARGETS[0]})
    places = ServerSlots((None, Address("10.0.0.1", 8080), Address("fd00::1", 8080)))
    found = rendered(of, **{backend_name(TARGETS[0]): places})[MAIN].decode()
    assert "    server s0 127.0.0.1:1 disabled\n" in found
    assert "    server s1 10.0.0.1:8080\n" in found
    assert "    server s2 [fd00::1]:8080\n" in found


def test_the_protocol_of_a_service_is_configured():
    of = wanted({("", "/", "Prefix"): TARGETS[0]})
    of = dataclasses.replace(of, backends={TARGETS[0]: Backend(is_sticky=True, protocol="h2")})
    found = rendered(of)[MAIN].decode()
    assert "    balance source\n    hash-type consistent\n" in found
    assert "    server s0 127.0.0.1:1 proto h2 disabled\n" in found


def test_an_annotation_sets_the_protocol_only_for_its_ingress():
    annotated = ingress("a", rule("a.example"), annotations={f"{NGINX_PREFIX}backend-protocol": "GRPCS"})
    rules = rules_of([annotated, ingress("b", rule("b.example"))], (), services(service("web")))
    found = rendered(Contents(rules, dict.fromkeys(rules.backends, Backend()), {}, b""))[MAIN].decode()
    start = "\n    balance roundrobin\n    server s0 127.0.0.1:1"
    assert f"backend default:web:80{start} disabled\n" in found
    assert f"backend default:web:80:a{start} ssl verify none alpn h2 disabled\n" in found


def test_many_names_of_a_certificate_are_split_into_several_lines():
    hosts = tuple(f"{number}.{'x' * 60}.example" for number in range(2000))
    certificate = Certificate(("default", "many"), hosts, ("default", "site"))
    of = Contents(Rules({}, (certificate,), (), ()), {}, {("default", "many"): b"many"}, b"fallback")
    found = lines(rendered(of)[CERTIFICATE_LIST])[1:]
    assert max(map(len, found)) < 5000
    assert {line.split()[0] for line in found} == {"default:many.pem"}
    assert [host for line in found for host in line.split()[1:]] == list(hosts)
