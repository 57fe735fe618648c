"""Where `auth-url` leads, and when it closes an Ingress."""

from __future__ import annotations

import asyncio
import socket

import pytest

from h9s._pb import core_pb2, meta_pb2, network_pb2
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.api.ingress.routing.annotations import annotations_of
from h9s.api.ingress.routing.rules import Match, ServiceBackend, rules_of
from h9s.ingress.outside_hosts import look_up
from h9s.testing.fake_api import FakeApi
from tests.builders.ingress import ingress, path, rule
from tests.builders.services import endpoint, endpoint_slice, service, services
from tests.unit.client.virtual import new_client, until, virtual
from tests.unit.ingress.worlds import ingress_machine

ROOT = Match("a.example", "/", exact=False)
URL = {"auth-url": "http://sso.default.svc/"}


def site(values, *paths, name="site", host="a.example"):
    annotations = {NGINX_PREFIX + key: text for key, text in values.items()}
    return ingress(name, rule(host, *paths), annotations=annotations)


def asked(url, *others, **options):
    """The target that is asked; or, if the Ingress is closed, why."""
    alias = service("alias")
    alias.spec.type = "ExternalName"
    known = services(service("web"), service("sso"), alias)
    rules = rules_of([site({"auth-url": url}), *others], (), known, **options)
    if (target := rules.origins[ROOT].asks) is not None:
        assert target in rules.backends
        return target
    assert rules.origins[ROOT].annotations.backend.is_closed
    return next(one.message for one in rules.problems if one.ingress[1] == "site")


def namespace(labels, annotations=None):
    metadata = meta_pb2.ObjectMeta(name="default", labels=labels, annotations=annotations)
    return core_pb2.Namespace(metadata=metadata)


@pytest.mark.parametrize(
    "values",
    [
        *(
            {"auth-url": url}
            for url in ("", "/check", "ftp://a/", "http://a@b/", "http://a:0/", "http://[1]")
        ),
        *({"auth-url": url} for url in ("http://a.$host/", "$scheme://a/", "http://a/$uri", "http://a/\nb")),
        {"auth-url": "http://a/" + "x" * 2000},
        {"auth-response-headers": "Remote-User"},
        URL | {"auth-method": "GET /other"},
        URL | {"auth-response-headers": "Remote-User,Content-Length"},
        URL | {"auth-response-headers": "Remote-User: x"},
        URL | {"auth-snippet": "proxy_set_header A b; return 200;"},
        URL | {"auth-snippet": 'proxy_set_header A "b\r\nC: d";'},
        URL | {"auth-snippet": "proxy_set_header Transfer-Encoding chunked;"},
        URL | {"auth-snippet": "proxy_set_header A $ssl_client_s_dn;"},
        URL | {"auth-proxy-set-headers": "headers"},
        URL | {"configuration-snippet": "auth_request_set $a $upstream_http_a;"},
    ],
)
def test_what_cannot_act_as_written_closes_the_ingress(values):
    found = annotations_of(site(values))
    assert found.backend.is_closed
    assert "all requests get 503" in found.problems[0][1]


@pytest.mark.parametrize(
    "values",
    [{"auth-cache-key": "$remote_user"}, {"auth-keepalive": "5"}, {"auth-signin": "/$request_uri"}],
)
def test_what_lets_nobody_in_is_named_and_ignored(values):
    found = annotations_of(site(URL | values))
    assert found.backend == annotations_of(site(URL)).backend
    assert next(iter(values)) in found.problems[0][1]


def test_a_service_is_found_by_its_name():
    assert asked("http://sso.default.svc.cluster.local./x") == ServiceBackend(
        "default", "sso", 80, protocol="http"
    )
    assert asked("HTTPS://SSO.default.svc:80") == ServiceBackend("default", "sso", 80, protocol="https")
    assert "no service 'sso' in namespace 'other'" in asked("http://sso.other.svc/")
    assert "has no port 443" in asked("https://sso.default.svc/")
    assert "ExternalName" in asked("http://alias.default.svc/")


def test_only_the_clusters_own_domain_has_services():
    host = "sso.default.svc.corp.example"
    assert asked(f"https://{host}:80") == ServiceBackend("", host, 80, protocol="verified")
    assert "h9s.io/auth-urls" in asked(f"http://{host}", namespaces=[])
    assert asked(f"http://{host}", domain="corp.example") == ServiceBackend(
        "default", "sso", 80, protocol="http"
    )


def test_the_own_host_needs_an_open_rule_for_the_path():
    def beside(values, where="/oauth2", kind="Prefix"):
        return site(values, path(where, to="sso", kind=kind), name="sso")

    for url in (
        "https://$host/oauth2/auth?a=$host",
        "$scheme://$http_host/oauth2",
        "https://a.example/oauth2/",
    ):
        assert asked(url, beside({})) == ServiceBackend("default", "sso", 80)
    assert (
        asked("https://$host/oauth2", beside({"backend-protocol": "HTTPS"}, kind="Exact")).protocol == "https"
    )
    for target, others in (
        ("/oauth2/auth", []),
        ("/oauth2x", [beside({})]),
        ("/oauth2/../x", [beside({})]),
        ("/oauth2$request_uri", [beside({})]),
        ("/oauth2/auth", [beside(URL)]),
        ("/oauth2/auth", [beside({"rewrite-target": "/x"})]),
        ("/oauth2", [beside({"rewrite-target": "/x"}, kind="Exact")]),
    ):
        assert "needs a rule of its own" in asked(f"https://$host{target}", *others)


def test_a_regular_expression_that_may_take_the_path_leaves_nobody_to_ask():
    def beside(pattern, kind="Prefix"):
        plain = site({}, path("/api/authz" if kind == "Exact" else "/api", to="sso", kind=kind), name="plain")
        other = site({"use-regex": "true"}, path(pattern, kind="ImplementationSpecific"), name="other")
        return asked("https://$host/api/authz", plain, other)

    for pattern in ("/(api|v1)/authz", "/API/a.*", "/x|/api/authz"):
        assert "needs a rule of its own" in beside(pattern)
        assert beside(pattern, "Exact") == ServiceBackend("default", "sso", 80)
    for pattern in ("/shop/(.*)", "/.*"):
        assert beside(pattern) == ServiceBackend("default", "sso", 80)


@pytest.mark.parametrize("own", [[], [site({}, path("/oauth2", to="sso"), name="sso")]])
def test_a_rule_of_another_namespace_does_not_become_the_service(own):
    other, yes = site({}, path("/oauth2/auth", to="yes", kind="Exact"), name="other"), service("yes")
    other.metadata.namespace = yes.metadata.namespace = "other"
    ingresses = [site({"auth-url": "https://$host/oauth2/auth"}), other, *own]
    rules = rules_of(ingresses, (), services(service("web"), service("sso"), yes))
    assert (rules.routes[ROOT], rules.origins[ROOT].asks) == (None, None)
    assert [one.reason for one in rules.problems] == ["BadAuthURL"]


def test_an_ingress_for_another_host_does_not_become_the_service():
    claiming = site({}, path("/check", to="sso"), name="other", host="sso.example")
    assert asked("https://sso.example/check", claiming) == ServiceBackend(
        "", "sso.example", 443, protocol="verified"
    )


def test_what_a_confined_namespace_has_from_earlier_is_not_asked():
    url, confined = "http://[::1]:81/x", {"h9s.io/confined": "true"}
    for namespaces in ([namespace(confined)], []):
        assert "h9s.io/auth-urls" in asked(url, namespaces=namespaces)
    for one in (namespace({}), namespace(confined, {"h9s.io/auth-urls": url})):
        assert asked(url, namespaces=[one]) == ServiceBackend("", "::1", 81)


def test_a_listed_url_is_not_asked_for_another_host():
    url = "https://sso.example/check"
    one = site({"auth-url": url, "auth-snippet": "proxy_set_header Host other.example;"})
    listing = namespace({"h9s.io/confined": "true"}, {"h9s.io/auth-urls": url})
    rules = rules_of([one], (), services(service("web")), namespaces=[listing])
    assert (rules.routes[ROOT], rules.origins[ROOT].asks) == (None, None)


async def test_names_are_looked_up_on_the_machine():
    assert "127.0.0.1" in await look_up("localhost")


@virtual
async def test_the_endpoints_of_a_service_are_followed():
    api = FakeApi()
    client, values = new_client(api), {"auth-url": "http://web.default.svc.corp.example/"}
    network = network_pb2.ClusterNetwork(metadata=meta_pb2.ObjectMeta(name="cluster"))
    network.spec.cluster_domain = "corp.example"
    for one in (network, service(), endpoint_slice(endpoint("10.0.0.1")), site(values)):
        await client.create(one)
    async with ingress_machine(api, "n1") as balancer:
        await until(lambda: balancer.addresses("default:web:80:_http") == ["10.0.0.1:8080"])
        await client.update(endpoint_slice(endpoint("10.0.0.2")))
        await until(lambda: balancer.addresses("default:web:80:_http") == ["10.0.0.2:8080"])


@virtual
async def test_an_outside_host_is_followed_until_its_namespace_is_confined():
    api, addresses, backend = FakeApi(), ["192.0.2.1"], "_host:sso.example:80"
    client = new_client(api)

    async def from_list(name):
        assert name == "sso.example"
        if not addresses:
            raise socket.gaierror(socket.EAI_AGAIN, "no name server")
        return addresses

    for one in (namespace({}), service(), site({"auth-url": "http://sso.example/"})):
        await client.create(one)
    async with ingress_machine(api, "n1", look_up=from_list) as balancer:
        await until(lambda: balancer.addresses(backend) == ["192.0.2.1:80"])
        addresses.clear()
        await asyncio.sleep(100)
        assert balancer.addresses(backend) == ["192.0.2.1:80"]
        addresses.append("192.0.2.2")
        await until(lambda: balancer.addresses(backend) == ["192.0.2.2:80"], seconds=31)
        await client.update(namespace({"h9s.io/confined": "true"}))
        await until(lambda: backend not in balancer.backends)
