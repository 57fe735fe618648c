"""Annotations that are bad, unknown or in conflict, and what is reported of them."""

from __future__ import annotations

import pytest

from h9s.api.ingress.ingress_secrets import secrets_of
from h9s.api.ingress.routing.annotations import BackendOptions, annotations_of
from h9s.api.ingress.routing.path_patterns import PatternError, pattern_of
from h9s.api.ingress.routing.rules import Match, ServiceBackend
from h9s.ingress.haproxy import surplus_workers
from tests.builders.ingress import AUTH, ingress, path, rule, site
from tests.unit.ingress.worlds import ROOT, rules


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"proxy-body-size": "8M"}, BackendOptions(max_body_bytes=8 << 20)),
        ({"proxy-body-size": "0"}, BackendOptions()),
        ({"proxy-read-timeout": "5"}, BackendOptions(idle_timeout=5)),
        ({"proxy-send-timeout": "5"}, BackendOptions(idle_timeout=60)),
        ({"proxy-read-timeout": "90s", "proxy-send-timeout": "600"}, BackendOptions(idle_timeout=600)),
        ({"proxy-connect-timeout": "9" * 12}, BackendOptions(connect_timeout=24 * 86_400)),
        ({"backend-protocol": "grpc"}, BackendOptions(protocol="h2")),
        ({"denylist-source-range": "10.0.0.1/8,\n ::1,"}, BackendOptions(denied=("10.0.0.0/8", "::1/128"))),
        ({"cert-manager.io/issuer": "x", "kubernetes.io/ingress.class": "howbe"}, BackendOptions()),
    ],
)
def test_values_are_read_as_ingress_nginx_reads_them(values, expected):
    found = annotations_of(site(values))
    assert (found.backend, found.problems) == (expected, ())


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("proxy-body-size", "8 MB"),
        ("proxy-read-timeout", "0"),
        ("proxy-read-timeout", "1\nbackend x"),
        ("ssl-redirect", "maybe"),
        ("permanent-redirect", "https://a.example/\r\nSet-Cookie: a=b"),
        ("permanent-redirect", "https://$http_other/"),
        ("permanent-redirect-code", "200"),
        ("app-root", "/"),
        ("x-forwarded-prefix", "/" + "x" * 2000),
        ("backend-protocol", "FCGI"),
        ("affinity", "ip"),
    ],
)
def test_a_bad_value_is_named_and_ignored(name, text):
    found = annotations_of(site({name: text}))
    ((reason, message),) = found.problems
    assert (found.backend, found.ssl_redirect, reason) == (BackendOptions(), True, "BadAnnotation")
    assert message.startswith(f"{name}: ")


@pytest.mark.parametrize(
    "values",
    [
        {"whitelist-source-range": ""},
        {"allowlist-source-range": "10.0.0.0/8,office"},
        {"denylist-source-range": "fe80::1%eth0"},
        {"whitelist-source-ranges": "10.0.0.0/8"},
        {"auth-type": "basic"},
        {"auth-secret": "users"},
        AUTH | {"auth-type": "digest"},
        AUTH | {"auth-secret": "kube-system/users"},
        AUTH | {"auth-secret": "a b"},
        AUTH | {"auth-secret-type": "file"},
        AUTH | {"use-regex": "yes"},
        {"auth-signin": "https://auth.example"},
        {"auth-tls-secret": "default/ca"},
        {"server-snippet": "location /admin { deny all; }"},
        {"haproxy.org/allow-list": "10.0.0.0/8"},
        {"ingress.kubernetes.io/auth-type": "basic"},
        {"rewrite-target": "/$name"},
    ],
)
def test_protection_that_cannot_act_closes_the_ingress(values):
    found = annotations_of(site(values))
    assert found.backend == BackendOptions(is_closed=True)
    assert "all requests get 503" in found.problems[0][1]


def test_other_annotations_are_named_in_one_event():
    values = {"enable-cors": "true", "configuration-snippet": "gzip on;", "nginx.org/hsts": "true"}
    found = rules(site(values))
    ((_, reason, message),) = found.problems
    assert reason == "UnsupportedAnnotations"
    assert message == "these annotations have no effect: configuration-snippet, enable-cors, nginx.org/hsts"
    assert found.routes == {ROOT: ServiceBackend("default", "web", 80)}


def test_nodes_may_read_only_the_passwords_of_the_own_namespace():
    named = [secrets_of(site({"auth-secret": text})) for text in ("users", "default/users", "other/users")]
    assert named == [{"users"}, {"users"}, set()]


def test_an_older_ingress_does_not_open_a_service_that_a_younger_one_protects():
    protected = site(AUTH, name="protected")
    found = rules(site({}, name="open", age=1), protected)
    assert found.routes == {ROOT: ServiceBackend("default", "web", 80, "protected")}
    assert [problem[:2] for problem in found.problems] == [(("default", "open"), "DuplicatePath")]
    other = site({}, path(to="other"), name="open", age=1)
    assert rules(other, protected).routes == {ROOT: ServiceBackend("default", "other", 80)}


def test_client_certificates_close_their_host_within_the_namespace():
    found = rules(
        site({"auth-tls-secret": "default/ca"}),
        site({}, path("/near"), name="near"),
        site({}, path("/far"), name="far", namespace="other"),
    )
    closed = {one.ingress[1] for one in found.origins.values() if one.annotations.backend.is_closed}
    assert closed == {"site", "near"}


def test_the_challenge_of_cert_manager_needs_no_password():
    challenge = "/.well-known/acme-challenge/to-ken"
    found = rules(site(AUTH | {"rewrite-target": "/"}, path(challenge, kind="ImplementationSpecific")))
    assert found.routes == {
        Match("a.example", f"{challenge}/", exact=False): ServiceBackend("default", "web", 80)
    }


def test_an_exact_path_is_a_regular_expression_if_it_looks_like_one():
    # `kubectl create ingress` makes every path Exact that does not end in "*".
    paths = [path(text, kind="Exact") for text in ("/api(/|$)(.*)", "/a.html")]
    assert set(rules(site({"rewrite-target": "/$2"}, *paths)).routes) == {
        Match("a.example", "/api(/|$)(.*)", exact=False, regex=True),
        Match("a.example", "/a.html", exact=True),
    }
    assert all(match.exact for match in rules(site({}, *paths)).routes)


def test_a_host_with_rules_of_its_own_is_not_redirected():
    found = rules(site({"from-to-www-redirect": "true"}), ingress("www", rule("www.a.example")))
    assert [origin.www_of for origin in found.origins.values()] == ["", ""]


@pytest.mark.parametrize(
    ("text", "literal"),
    [
        ("/API(/|$)(.*)", "/api"),
        (r"^/a\.b/[\w-]+", "/a.b/"),
        ("/ab?", "/a"),
        ("/(?!api).*", "/"),
        ("/a|/b", ""),
        ("/v[a-z0-9-_]{1,3}", "/v"),
    ],
)
def test_a_regular_expression_has_a_plain_beginning(text, literal):
    assert pattern_of(text).literal == literal


@pytest.mark.parametrize(
    "text",
    [
        *("/(", "/a)|(b", "/[z-a]", "/a**", "/$*", "/a\\", "/a b", "/ü", r"/(a)\1", r"/[\w-.]", "/[:a:]"),
        *("(*LIMIT_MATCH=999999999)/", "/(?R)", "/((a){99}){99}", "/" + "(" * 60 + ")" * 60, "/" + "a" * 600),
    ],
)
def test_what_pcre_might_reject_is_refused(text):
    with pytest.raises(PatternError):
        pattern_of(text)


def test_a_bad_regular_expression_affects_only_its_path():
    found = rules(site({"use-regex": "true"}, path("/a("), path("/b.*")))
    assert [match.path for match in found.routes] == ["/b.*"]
    assert [problem.reason for problem in found.problems] == ["BadPath"]


def test_old_workers_end_early_only_if_they_are_many_and_have_had_their_time():
    since = {worker: float(worker) for worker in range(23)}
    assert surplus_workers(since, 1000.0) == []
    assert surplus_workers(since, 10_000.0) == [0, 1, 2]
