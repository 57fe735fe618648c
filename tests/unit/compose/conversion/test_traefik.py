"""Traefik's labels become Ingresses."""

import json
from pathlib import Path
from typing import Any

import pytest

from h9s.api.ingress.routing.rules import rules_of
from h9s.api.manifests.codec import from_dict
from tests.unit.compose.projects import Converted, refusal, write

_PREFIX = "nginx.ingress.kubernetes.io/"
_OPEN = {"routers.site.rule": "Host(`a.test`)", "services.web.loadbalancer.server.port": "8000"}
_ADMIN = {"routers.admin.rule": "Host(`a.test`) && PathPrefix(`/admin`)", "routers.admin.middlewares": "m"}


def project(labels, traefik=None, **keys):
    web = {"image": "a", "deploy": {"labels": {f"traefik.http.{k}": v for k, v in labels.items()}}, **keys}
    services = {"web": web} | ({"proxy": {"image": "traefik:v3", **traefik}} if traefik else {})
    return json.dumps({"services": services, "networks": {"front": None}})


def routes(found):
    """The options of each host and path, as howbe-ingress reads them."""
    services: Any = {("shop", each["metadata"]["name"]): from_dict(each) for each in found.all("Service")}
    ingresses: Any = [from_dict(each) for each in found.all("Ingress")]
    rules = rules_of(ingresses, [], services)
    assert rules.problems == ()
    return {origin.ingress[1]: origin.annotations for origin in rules.origins.values()}


def test_labels_become_an_ingress_that_the_policy_lets_in_and_traefik_is_left_out():
    twin = {"routers.old.rule": "Host(`a.test`)", "routers.old.middlewares": "to-https@file"}
    labels = _OPEN | twin | {"routers.site.tls.certresolver": "le"}
    found = Converted(project(labels, {"ports": ["80:80"]}, networks=["front"], depends_on=["proxy"]))
    assert [each["kind"] for each in found.manifests] == ["Ingress", "Service", "NetworkPolicy", "Deployment"]
    assert found.one("Ingress", "web-site")["spec"]["tls"] == [
        {"hosts": ["a.test"], "secretName": "a.test-tls"}
    ]
    assert routes(found)["web-site"].force_ssl_redirect
    assert {"ports": [{"port": 8000, "protocol": "TCP"}]} in found.one("NetworkPolicy")["spec"]["ingress"]
    assert "Traefik is not needed" in found.warnings[0]


def test_passwords_ranges_and_prefixes_are_converted():
    users = "ann:{SHA}" + "a" * 28
    found = Converted(
        project(
            _OPEN
            | _ADMIN
            | {
                "middlewares.m.chain.middlewares": "a@docker,b,c",
                "middlewares.a.basicAuth.users": users,
                "middlewares.b.ipallowlist.sourcerange": "10.0.0.0/8, 192.0.2.1",
                "middlewares.c.stripprefix.prefixes": "/admin",
            }
        )
    )
    admin = routes(found)["web-admin"].backend
    assert (admin.allowed, admin.rewrite_target) == (("10.0.0.0/8", "192.0.2.1/32"), "/$1")
    assert admin.auth.secret == found.all("Secret")[0]["metadata"]["name"]
    assert users not in json.dumps(found.manifests)


@pytest.mark.parametrize(
    "labels",
    [
        {},
        {"middlewares.m.forwardauth.address": "http://sso"},
        {"middlewares.m.basicauth.usersfile": "/users"},
        {"middlewares.m.basicauth.users": ""},
        {"middlewares.m.chain.middlewares": "m"},
        {"middlewares.m.compress": "true", "routers.admin.tls.options": "mutual@file"},
        {
            "middlewares.m.basicauth.users": "a:b",
            "routers.admin.rule": "PathPrefix(`/admin`) && Method(`POST`)",
        },
    ],
)
def test_what_cannot_be_protected_is_closed(labels):
    found = Converted(project(_OPEN | _ADMIN | labels))
    assert routes(found)["web-admin"].backend.denied == ("0.0.0.0/0", "::/0")
    assert any("router admin: all its requests get status 403" in each for each in found.warnings)


def test_a_router_of_higher_priority_keeps_a_longer_path_from_being_open():
    labels = {"routers.site.rule": "Host(`a.test`) && PathPrefix(`/admin/x`)", "routers.admin.priority": "99"}
    assert list(routes(Converted(project(_OPEN | _ADMIN | labels)))) == ["web-admin"]


def test_entry_points_count():
    write({"traefik.yml": "entryPoints: {web: {address: ':80', http: {middlewares: [sso@file]}}}"})
    keys = {"volumes": ["./traefik.yml:/traefik.yml"], "ports": ["80:80"]}
    assert routes(Converted(project(_OPEN, keys)))["web-site"].backend.denied
    private = {"command": ["--entrypoints.web.address=:80"], "ports": ["127.0.0.1:80:80"]}
    assert routes(Converted(project(_OPEN, private))) == {}


@pytest.mark.parametrize("rule", ["Host(`a.test`) && ClientIP(`10.0.0.1`)", "Host(``)", "Host(", "(" * 999])
def test_a_rule_without_a_counterpart_is_not_served(rule):
    found = Converted(project(_OPEN | {"routers.site.rule": rule}))
    assert (found.all("Ingress"), ["not served" in each for each in found.warnings]) == ([], [True])


def test_a_protecting_router_with_a_malformed_rule_is_refused():
    assert "its rule is malformed" in refusal(project(_OPEN | _ADMIN | {"routers.admin.rule": "Host("}))


_SSO = {"middlewares.sso.forwardauth.address": "http://sso"}
_SITE = {"routers.site.rule": "Host(`a.test`)"}


def labelled(labels):
    """Those that do not begin with `traefik.` are for HTTP."""
    return {
        key if key.lower().startswith("traefik.") else f"traefik.http.{key}": it for key, it in labels.items()
    }


def stack_with(own, *, deploy=None, other=None, traefik=None):
    services = {"web": {"image": "a", "labels": labelled(own), "deploy": {"labels": labelled(deploy or {})}}}
    services["other"] = {"image": "a", "labels": labelled(other or {})}
    if traefik:
        services["proxy"] = {"image": "traefik:v3", "ports": ["80:80", "443:443"], **traefik}
    return json.dumps({"services": services})


def is_closed(text, router="web-site", **flags):
    return bool(routes(Converted(text, flags=flags))[router].backend.denied)


@pytest.mark.parametrize(
    "labels",
    [
        {"services.web.middlewares": "sso"},
        {"services.web.middlewares": "sso@file"},
        {"TRAEFIK.HTTP.Services.Web.Middlewares": "SSO"},
        {"services.web.middlewares": "all", "middlewares.all.chain.middlewares": "sso"},
        {"services.web.middlewares[0]": "sso"},
        {"services.web.weighted.services[0].name": "guarded@file"},
        {"services.web.mirroring.service": "guarded@file"},
        {"services.web.failover.service": "guarded@file"},
        {"services.web.loadbalancer.server.url": "http://guard"},
        {"services.web.loadbalancer.future": "x"},
        {"routers.site.parentRefs": "guard@file"},
        {"routers.site.future.option": "x"},
        {"routers.site.tls.clientAuth.caFiles": "/ca"},
        {"router.site.middlewares": "sso"},
        {"traefik.routers.site.middlewares": "sso"},
        {"traefik.frontend.auth.basic": "a:b"},
        {"traefik.tls.options.default.clientAuth.caFiles": "/ca"},
        {"traefik.tcp.routers.t.rule": "HostSNI(`a.test`)", "traefik.tcp.routers.t.middlewares": "lan"},
        {"traefik.tcp.routers.t.rule": "HostSNIRegexp(`^a`)", "traefik.tcp.routers.t.middlewares": "lan"},
        {"traefik.tcp.routers.t.rule": "!HostSNI(`b.test`)", "traefik.tcp.routers.t.middlewares": "lan"},
        {"traefik.tcp.routers.t.rule": "HostSNI(`*.test`)", "traefik.tcp.routers.t.middlewares": "lan"},
    ],
)
@pytest.mark.parametrize("place", ["labels", "deploy"])
def test_a_protection_beside_the_routers_middlewares_closes_it(labels, place):
    own = labels if place == "labels" else {}
    deploy = labels if place == "deploy" else {}
    assert is_closed(stack_with(_OPEN | _SSO | own, deploy=deploy))


@pytest.mark.parametrize(
    ("own", "other"),
    [
        (_OPEN, {"services.web.middlewares": "sso"}),
        (_OPEN, {"services.web.future": "x"}),
        (_OPEN, {"routers.site.middlewares": "sso"}),
        (_SITE, {"services.web-shop.middlewares": "sso"}),
        (_SITE | {"services.any.middlewares": "sso"}, {}),
    ],
)
def test_a_protection_counts_on_another_compose_service_and_on_a_default_service(own, other):
    assert is_closed(stack_with(own | _SSO, other=other))


def test_a_router_has_the_middlewares_of_the_service_that_it_names():
    other = {"services.back.middlewares": "lan", "middlewares.lan.ipallowlist.sourcerange": "10.0.0.0/8"}
    found = Converted(stack_with(_SITE | {"routers.site.service": "back@docker"}, other=other))
    assert routes(found)["other-site"].backend.allowed == ("10.0.0.0/8",)
    assert not found.losses


@pytest.mark.parametrize(
    ("own", "deploy"),
    [
        ({"routers.site.middlewares": "sso"}, {"routers.site.middlewares": ""}),
        ({"routers.site.middlewares": "sso", "routers.site.Middlewares": ""}, {}),
        ({"services.web.middlewares": "sso"}, {"services.web.middlewares": ""}),
        (
            {"routers.site.middlewares": "all", "middlewares.all.chain.middlewares": "sso"},
            {"middlewares.all.chain.middlewares": "small", "middlewares.small.compress": "true"},
        ),
    ],
)
def test_a_second_value_of_a_label_does_not_hide_a_protection(own, deploy):
    assert is_closed(stack_with(_OPEN | _SSO | own, deploy=deploy))


def test_a_protecting_router_with_two_rules_is_refused():
    text = stack_with(_OPEN | _ADMIN, deploy={"routers.admin.rule": "Host(`b.test`)"})
    assert "has two values for rule" in refusal(text)


@pytest.mark.parametrize(
    "labels",
    [
        {"routers.admin.service": "guarded@file"},
        {"routers.admin.service": "of-another-stack"},
        {"routers.admin.service": "noop@internal"},
        {"routers.site.service": "web", "services.second.middlewares": "sso"},
        {"routers.site.tls": "true", "routers.admin.middlewares": "sso"},
    ],
)
def test_a_path_that_traefik_keeps_from_the_open_router_does_not_fall_to_it(labels):
    admin = {"routers.admin.rule": _ADMIN["routers.admin.rule"]}
    assert is_closed(stack_with(_OPEN | _SSO | admin | labels), "web-admin")


@pytest.mark.parametrize(
    "traefik",
    [
        {"command": ["--entrypoints.web.http.middlewares=sso", "--entrypoints.web.http.middlewares="]},
        {"command": ["--entrypoints.web.http.middlewares[0]=sso"]},
        {"entrypoint": ["traefik", "--entrypoints.web.http.middlewares=sso"]},
        {"environment": {"TRAEFIK_ENTRYPOINTS_WEB_HTTP_FUTURE": "x"}},
    ],
)
def test_a_protection_of_an_entry_point_counts_however_it_is_written(traefik):
    assert is_closed(stack_with(_OPEN | _SSO, traefik=traefik))


@pytest.mark.parametrize(
    "provider", ["directory=/etc/traefik/dynamic", "filename=/etc/traefik/dynamic/tls.yml"]
)
@pytest.mark.parametrize("name", ["default", "mutual"])
def test_default_tls_options_that_ask_for_a_client_certificate_close_https(provider, name):
    write({"conf/dynamic/tls.yml": f"tls: {{options: {{{name}: {{clientAuth: {{caFiles: [/ca]}}}}}}}}"})
    traefik = {"command": [f"--providers.file.{provider}"], "volumes": ["./conf:/etc/traefik"]}
    assert is_closed(stack_with(_OPEN | {"routers.site.tls": "true"}, traefik=traefik)) == (name == "default")
    assert not is_closed(stack_with(_OPEN, traefik=traefik))


def test_what_keeps_nobody_out_leaves_a_router_open():
    labels = {
        "traefik.constraint-label": "public",
        "traefik.tcp.routers.ssh.rule": "HostSNI(`*`)",
        "traefik.tcp.routers.ssh.entrypoints": "ssh",
        "traefik.tcp.routers.ssh.middlewares": "lan",
        "traefik.tls.options.default.minVersion": "VersionTLS12",
        "serversTransports.insecure.insecureSkipVerify": "true",
        "routers.site.tls.passthrough": "false",
        "routers.site.observability.metrics": "false",
        "traefik.tcp.routers.db.rule": "HostSNI(`db.test`) || HostSNI(`b.test`, `c.test`)",
        "traefik.tcp.routers.db.middlewares": "lan",
        "routers.site.tls.domains[0].main": "a.test",
        "routers.site.tls.domains[0].sans[0]": "www.a.test",
        "routers.site.tls.domains.1.main": "b.test",
        "services.web.loadbalancer.passhostheader": "true",
        "services.web.loadbalancer.healthcheck.path": "/",
        "services.web.loadbalancer.serverstransport": "insecure@file",
        "services.web.middlewares": "small",
        "middlewares.small.compress": "true",
    }
    other = {
        "routers.other.rule": "Host(`b.test`)",
        "services.other.middlewares": "sso",
        "routers.other.x": "y",
    }
    assert not is_closed(stack_with(_OPEN | labels, deploy=labels, other=other))


def test_its_owner_can_call_an_unknown_label_harmless():
    text = stack_with(_OPEN | {"services.web.future": "x"})
    assert not is_closed(text, harmless_middlewares="traefik.http.services.web.future")


_TO_HTTPS = {"middlewares.m.redirectscheme.scheme": "https"}


@pytest.mark.parametrize(
    "labels",
    [
        {"middlewares.m.compress": "true"},
        {"middlewares.m.redirectregex.regex": ".*", "middlewares.m.redirectregex.replacement": "/"},
        _TO_HTTPS,
        _TO_HTTPS | {"routers.site.tls": "true", "routers.admin.tls": "true"},
    ],
)
def test_a_middleware_does_not_open_a_router_without_a_service(labels):
    noop = {"routers.admin.service": "noop@internal"}
    assert is_closed(stack_with(_OPEN | _ADMIN | noop | labels), "web-admin")


def test_a_router_without_a_service_may_redirect_to_https():
    redirect = {
        "routers.plain.rule": "Host(`a.test`) || Host(`www.a.test`)",
        "routers.plain.service": "noop@internal",
        "routers.plain.middlewares": "m",
    }
    found = routes(Converted(stack_with(_OPEN | {"routers.site.tls": "true"} | redirect | _TO_HTTPS)))
    assert list(found) == ["web-site"]
    assert found["web-site"].force_ssl_redirect
    assert not found["web-site"].backend.denied


def with_provider_folder(source="./conf"):
    traefik = {"command": ["--providers.file.directory=/conf"], "volumes": [f"{source}:/conf"]}
    return stack_with(_OPEN | {"routers.site.tls": "true"}, traefik=traefik)


def test_a_dangling_link_and_a_comment_among_traefiks_files_close_nothing():
    write({"conf/a.yml": "{{ if true }}\n  # clientAuth: {}\nhttp: {}\n{{ end }}\n"})
    Path("conf/b.yml").symlink_to("missing")
    assert not is_closed(with_provider_folder())


def test_a_template_that_mentions_client_certificates_closes_https_and_is_named():
    write({"conf/a.yml": "{{ if true }}\nclientAuth: {}\n{{ end }}\n"})
    found = Converted(with_provider_folder())
    assert routes(found)["web-site"].backend.denied
    assert any("a.yml mentions clientAuth and cannot be read" in each for each in found.warnings)


def test_an_error_about_traefiks_files_names_its_service():
    write({"conf/a.yml": "#" * 2**21})
    assert "services.proxy: Traefik's file provider: conf/a.yml is larger" in refusal(with_provider_folder())


def test_traefiks_files_outside_the_project_get_a_warning():
    assert any(
        "cannot see Traefik's files in /srv" in it for it in Converted(with_provider_folder("/srv")).warnings
    )
