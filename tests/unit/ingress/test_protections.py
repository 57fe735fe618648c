"""Protection that h9s does not apply closes an Ingress, until its owner says that it guards nothing."""

import re

import pytest

from h9s.api.ingress.routing.annotations import annotations_of
from h9s.api.ingress.routing.protections import GUARDS_NOTHING, UNAPPLIED
from h9s.api.ingress.routing.rules import rules_of
from tests.builders.ingress import ALB, AUTH, MIDDLEWARES, TRAEFIK, path, site
from tests.builders.services import service, services
from tests.unit.ingress.worlds import ROOT, rules


def is_closed(values):
    return rules(site(values)).origins[ROOT].annotations.backend.is_closed


def advised(values):
    (names,) = re.findall(rf"{GUARDS_NOTHING}=([\w@.:/,-]+)`$", annotations_of(site(values)).way_out)
    return {GUARDS_NOTHING: names}


@pytest.mark.parametrize(
    ("key", "text"),
    [
        (MIDDLEWARES, "default-auth@kubernetescrd, headers@file"),
        (MIDDLEWARES, "$(a b)\n`c`"),
        (f"{TRAEFIK}router.Middlewares", "auth@file"),
        (f"{TRAEFIK}router.tls.options", "default-mtls@kubernetescrd"),
        (f"{TRAEFIK}router.entrypoints", "websecure-lan,vpn"),
        (f"{TRAEFIK}frontend-entry-points", "admin"),
        ("ingress.kubernetes.io/oauth", "oauth2_proxy"),
        ("ingress.kubernetes.io/config-backend", "http-request deny"),
        ("haproxy-ingress.github.io/allowlist-source-range", "10.0.0.0/8"),
        ("haproxy.org/backend-config-snippet", "http-request auth unless { http_auth(users) }"),
        ("nginx.com/jwt-key", "key"),
        ("nginx.org/policies", "office"),
        ("nginx.org/listen-ports", "8080"),
        ("appprotect.f5.com/app-protect-enable", "True"),
        ("konghq.com/plugins", "key-auth"),
        ("konghq.com/methods", "GET"),
        ("k8s.apisix.apache.org/auth-type", "keyAuth"),
        ("k8s.apisix.apache.org/plugin-config-name", "sign-in"),
        ("projectcontour.io/ingress.class", "inner"),
        (f"{ALB}scheme", "internal"),
        (f"{ALB}inbound-cidrs", "10.0.0.0/8"),
        ("ingress.pomerium.io/policy", "- allow: {}"),
        ("zalando.org/skipper-filter", 'basicAuth("users")'),
        ("enable-global-auth", "true"),
        ("enable-modsecurity", "true"),
        ("configuration-snippet", "access_by_lua_file check.lua;"),
        ("configuration-snippet", 'if ($cookie_user = "") { return 302 /login; }'),
    ],
)
def test_a_guard_closes_until_it_is_called_harmless_and_again_when_it_changes(key, text):
    assert is_closed({key: text})
    harmless = advised({key: text})
    assert not is_closed({key: text} | harmless)
    changed = {key: f"{text},more"} | harmless
    assert is_closed(changed)
    assert not is_closed(changed | advised(changed))


@pytest.mark.parametrize(
    "values",
    [
        {MIDDLEWARES: " ", f"{TRAEFIK}router.tls": "true", f"{TRAEFIK}router.tls.options": "default"},
        {f"{TRAEFIK}router.entrypoints": "lan, webSecure"},
        {f"{ALB}scheme": "internet-facing", f"{ALB}listen-ports": '[{"HTTPS": 443}]'},
        {"enable-global-auth": "false", "limit-rps": "5", "limit-whitelist": "10.0.0.0/8"},
        {"configuration-snippet": 'more_set_headers "X-Frame-Options: DENY";'},
        {"konghq.com/strip-path": "true", "k8s.apisix.apache.org/upstream-scheme": "grpc"},
        {"ingress.pomerium.io/allow_public_unauthenticated_access": "true", "example.com/policy": "a"},
        AUTH | {"allowlist-source-range": "10.0.0.0/8"},
    ],
)
def test_what_keeps_nobody_out_or_is_applied_does_not_close(values):
    assert not is_closed(values)


def test_only_the_named_middleware_is_harmless():
    assert not is_closed({MIDDLEWARES: "a@file", GUARDS_NOTHING: "b@file, a@file"})
    for said in ("*", "true", "a", MIDDLEWARES):
        assert is_closed({MIDDLEWARES: "a@file", GUARDS_NOTHING: said})
    assert is_closed({f"{TRAEFIK}router.tls.options": "a@file", GUARDS_NOTHING: "a@file"})


@pytest.mark.parametrize(
    ("key", "closes"),
    [
        ("konghq.com/plugins", True),
        (f"{TRAEFIK}service.middlewares", True),
        ("ingress.kubernetes.io/auth-secret", True),
        (f"{ALB}auth-type", True),
        (MIDDLEWARES, False),
        (f"{TRAEFIK}service.serversscheme", False),
        ("nginx.ingress.kubernetes.io/auth-type", False),
    ],
)
def test_a_guard_on_the_service_counts_where_its_controller_reads_it(key, closes):
    web = service("web")
    web.metadata.annotations[key] = "x"
    assert rules_of([site({})], (), services(web)).origins[ROOT].annotations.backend.is_closed == closes


@pytest.mark.parametrize(
    ("values", "closes"),
    [
        ({"nginx.org/mergeable-ingress-type": "master", "nginx.org/basic-auth-secret": "users"}, True),
        ({"server-snippet": "deny all;"}, True),
        ({"haproxy-ingress.github.io/auth-tls-secret": "ca"}, True),
        ({"nginx.org/mergeable-ingress-type": "master"}, False),
        ({MIDDLEWARES: "a@file", "server-snippet": "gzip on;"}, False),
    ],
)
def test_a_guard_of_the_whole_host_closes_its_other_ingresses(values, closes):
    found = rules(site(values), site({}, path("/near"), name="near"))
    assert (found.routes[ROOT._replace(path="/near/")] is None) == closes
    assert ((("default", "near"), UNAPPLIED) in [each[:2] for each in found.problems]) == closes
