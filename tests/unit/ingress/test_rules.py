import pytest

from h9s.api.ingress.routing.rules import Match, ServiceBackend, match_of, rules_of
from tests.builders.ingress import ingress, ingress_class, path, rule
from tests.builders.services import port, service, services

WEB = ServiceBackend("default", "web", 80)
KNOWN = services(service("web", ports=[port("http", 80)]), service("other", ports=[port("", 8080)]))


def routes(*ingresses, classes=(), known=KNOWN):
    found = rules_of(ingresses, classes, known).routes
    return {
        f"{match.host}{'=' if match.exact else ''}{match.path}": target for match, target in found.items()
    }


def problems(*ingresses, known=KNOWN):
    return [(problem.ingress[1], problem.reason) for problem in rules_of(ingresses, (), known).problems]


def test_hosts_and_paths_are_routed_to_services():
    site = ingress(
        "site",
        rule("Example.com", path("/"), path("/api", to="other", number=8080), path("/x", kind="Exact")),
        rule("*.example.com"),
    )
    assert routes(site) == {
        "example.com/": WEB,
        "example.com/api/": ServiceBackend("default", "other", 8080),
        "example.com=/x": WEB,
        "*.example.com/": WEB,
    }


def test_a_port_may_be_named():
    assert routes(ingress("site", rule("a.b", path(number="http")))) == {"a.b/": WEB}


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ({"to": "missing"}, "MissingService"),
        ({"number": 81}, "MissingPort"),
        ({"number": "https"}, "MissingPort"),
    ],
)
def test_an_invalid_reference_affects_only_its_ingress(target, reason):
    broken = ingress("broken", rule("a.b", path("/", **target)))
    sound = ingress("sound", rule("c.d"))
    assert routes(broken, sound) == {"a.b/": None, "c.d/": WEB}
    assert problems(broken, sound) == [("broken", reason)]


def test_only_services_can_be_backends():
    resource = {"apiGroup": "k8s.example", "kind": "StorageBucket", "name": "icons"}
    broken = ingress("broken", defaultBackend={"resource": resource})
    assert problems(broken) == [("broken", "BadBackend")]
    external = services(service("web", type="ExternalName", ip="", external_name="example.com"))
    assert routes(ingress("site", rule("a.b")), known=external) == {"a.b/": None}


def test_a_service_with_an_external_name_is_a_bad_backend():
    external = service("web", type="ExternalName", ip="", external_name="example.com")
    del external.spec.ports[:]
    assert problems(ingress("site", rule("a.b")), known=services(external)) == [("site", "BadBackend")]


def test_the_older_of_two_conflicting_ingresses_wins():
    young = ingress("a-young", rule("a.b", path(to="other", number=8080)), age=1)
    old = ingress("old", rule("a.b"), age=2)
    assert routes(young, old) == {"a.b/": WEB}
    assert problems(young, old) == [("a-young", "DuplicatePath")]


def test_a_default_backend_gets_requests_without_a_rule():
    default = {"defaultBackend": {"service": {"name": "other", "port": {"number": 8080}}}}
    other = ServiceBackend("default", "other", 8080)
    site = ingress("site", rule("a.b", path("/x")), **default)
    assert routes(site) == {"a.b/x/": WEB, "a.b/": other, "/": other}
    everything = ingress("rest", **default)
    assert routes(everything) == {"/": other}


@pytest.mark.parametrize(
    ("written", "kind", "match"),
    [
        ("/foo", "Prefix", "/foo/"),
        ("/foo/", "Prefix", "/foo/"),
        ("/", "Prefix", "/"),
        ("", "ImplementationSpecific", "/"),
        ("/foo/*", "ImplementationSpecific", "/foo/"),
        ("foo", "ImplementationSpecific", "/foo/"),
        ("/a b\nc", "Prefix", "/a%20b%0Ac/"),
        ("/ü", "Prefix", "/%C3%BC/"),
        ("/100%", "Prefix", "/100%/"),
    ],
)
def test_a_prefix_matches_whole_path_elements(written, kind, match):
    assert match_of("A.b", written, kind) == Match("a.b", match, exact=False)


def test_an_exact_path_is_not_changed():
    assert match_of("", "/foo/", "Exact") == Match("", "/foo/", exact=True)


def with_class(name):
    return ingress("site", rule("a.b"), ingressClassName=name)


def test_the_class_decides_which_controller_serves_an_ingress():
    plain = ingress("site", rule("a.b"))
    annotated = ingress("site", rule("a.b"), annotations={"kubernetes.io/ingress.class": "foreign"})
    mine = ingress_class("mine")
    foreign = ingress_class("foreign", controller="example.com/other")
    assert routes(plain)
    assert routes(with_class("howbe"))
    assert routes(with_class("mine"), classes=[mine])
    assert not routes(with_class("mine"))
    assert not routes(with_class("foreign"), classes=[foreign])
    assert not routes(annotated, classes=[foreign])
    assert routes(plain, classes=[foreign, ingress_class("mine", default=True)])
    assert not routes(plain, classes=[ingress_class("foreign", controller="example.com/x", default=True)])
    assert not routes(with_class("howbe"), classes=[ingress_class("howbe", controller="example.com/x")])


def test_an_ingress_that_is_being_deleted_is_ignored():
    site = ingress("site", rule("a.b"))
    site.metadata.deletion_timestamp.seconds = 1
    assert routes(site) == {}


def test_a_path_that_is_too_long_affects_only_its_rule():
    site = ingress("site", rule("a.example", path("/" + "x" * 20_000, kind="Exact"), path("/api")))
    assert routes(site) == {"a.example/api/": WEB}
    assert problems(site) == [("site", "BadPath")]


def test_a_canary_takes_nothing_from_the_main_ingress():
    def site(name, to, number, age, annotations):
        spec = {
            "defaultBackend": path(to=to, number=number)["backend"],
            "tls": [{"hosts": ["a.b"], "secretName": name}],
        }
        paths = rule("a.b", path(to=to, number=number), path(f"/{name}", to=to, number=number))
        prefixed = {f"nginx.ingress.kubernetes.io/{key}": text for key, text in annotations.items()}
        return ingress(name, paths, age=age, annotations=prefixed, **spec)

    main = site("main", "web", 80, 0, {"canary": "false"})
    alone = rules_of([main], (), KNOWN)
    assert alone.routes
    assert not alone.problems
    for value in ("true", "True", "yes"):
        others = {"from-to-www-redirect": "true", "auth-tls-secret": "ca", "canary-weight": "100"}
        both = rules_of([site("canary", "other", 8080, 9, {"canary": value, **others}), main], (), KNOWN)
        assert (both.routes, both.certificates, both.problems) == (alone.routes, alone.certificates, ())


def test_an_empty_host_of_a_stored_ingress_counts_as_none():
    """HAProxy would show that certificate for all of its names, whoever has them."""
    stored = ingress("a", rule("a.b", path()))
    stored.spec.tls.add(secret_name="tls", hosts=[""])
    assert [each.hosts for each in rules_of([stored], (), KNOWN).certificates] == [()]
