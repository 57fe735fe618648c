"""Which stacks call and need each other."""

from __future__ import annotations

from pathlib import Path

import pytest

from h9s.stacks.installation.check import member_of
from h9s.stacks.installation.dependencies import find_dependencies
from h9s.stacks.installation.search import find_stacks
from tests.unit.compose.projects import write
from tests.unit.stacks.installations import SOCKET, TRAEFIK, stack, write_stacks

WEB_PORTS = ["80:80", "443:443"]
DATABASE = stack(db={"image": "postgres", "container_name": "pg"}, shared="net")


def graph(**stacks):
    """The calls as `{caller: {callee: hosts}}`, and the needs as `{stack: {needed: role}}`."""
    write_stacks(stacks)
    found, _ = find_stacks(Path(), environment={}, env_files=(), profiles=())
    result = find_dependencies([member_of(each.name, each.project) for each in found if each.project])
    calls = {name: {each.callee: each.hosts for each in own} for name, own in result.calls.items() if own}
    needs = {name: {each.stack: each.role for each in own} for name, own in result.needs.items() if own}
    return calls, needs


def routed(middlewares="", **keys):
    labels = [
        "traefik.http.routers.r.rule=Host(`app.test`)",
        f"traefik.http.routers.r.middlewares={middlewares}",
    ]
    return stack(app={"labels": labels, **keys}, shared="net")


@pytest.mark.parametrize(
    ("keys", "host"),
    [
        ({"environment": ["DB_HOST=db"]}, "db"),
        ({"environment": ["URL=postgres://me:secret@pg/shop"]}, "pg"),
        ({"command": ["serve", "--database", "data-db-1:5432"]}, "data-db-1"),
        ({"labels": ["sync.target=tcp://db"]}, "db"),
        ({"volumes": ["./app.yml:/app.yml:ro"]}, "pg"),
        ({"volumes": ["./conf:/conf"]}, "db"),
    ],
)
def test_a_stack_needs_the_service_that_it_names(keys, host):
    write({"shop/app.yml": "database:\n  host: 'pg'\n", "shop/conf/deep/config.php": "['dbhost' => 'db']"})
    calls, needs = graph(data=DATABASE, shop=stack(app=keys, shared="net"))
    assert (calls, needs) == ({"shop": {"data": (host,)}}, {"shop": {"data": "service"}})


@pytest.mark.parametrize(
    "shop",
    [
        stack(app={"environment": ["DB_HOST=db"]}),
        stack(app={"environment": ["DB_HOST=db"]}, db={}, shared="net"),
        stack(app={"environment": ["DB_NAME=db"]}, shared="net"),
        stack(app={"volumes": ["./app.yml:/app.yml:ro"]}, shared="net"),
        stack(app={"environment": ["HOME_PAGE=https://example.test"]}, shared="net"),
        stack(app={"labels": ["homepage.widget.url=http://db"]}, shared="net"),
    ],
    ids=["other network", "own service", "no host", "comment", "public name", "label for another program"],
)
def test_a_word_that_leads_to_no_other_stack_is_no_dependency(shop):
    write({"shop/app.yml": "# host: db\n"})
    assert graph(data=DATABASE, shop=shop, sync=stack(s={"hostname": "example.test"}, shared="net")) == (
        {},
        {},
    )


def test_a_dashboard_calls_what_it_does_not_need():
    watcher = stack(w={"image": "twinproduction/gatus", "environment": ["A=tcp://db:5432"]}, shared="net")
    assert graph(data=DATABASE, status=watcher) == ({"status": {"data": ("db",)}}, {})


@pytest.mark.parametrize(
    ("proxy", "keys"),
    [
        (TRAEFIK, {"labels": ["traefik.enable=true"]}),
        ({"image": "lucaslorentz/caddy-docker-proxy", "volumes": [SOCKET]}, {"labels": ["caddy_1=a.test"]}),
        ({"image": "nginxproxy/nginx-proxy", "volumes": [SOCKET]}, {"environment": ["VIRTUAL_HOST=a.test"]}),
        ({"image": "caddy", "ports": WEB_PORTS, "volumes": ["./Caddyfile:/etc/caddy/Caddyfile"]}, {}),
        ({"image": "nginx", "ports": WEB_PORTS, "volumes": ["./conf.d:/etc/nginx/conf.d"]}, {}),
    ],
)
def test_a_proxy_calls_the_stacks_that_need_it(proxy, keys):
    write(
        {
            "proxy/Caddyfile": "a.test {\n reverse_proxy app\n}\n",
            "proxy/conf.d/a.conf": "server {\n location / { proxy_pass http://app; }\n}\n",
        }
    )
    calls, needs = graph(
        proxy=stack(p=proxy, shared="net"), shop=stack(app=keys, shared="net"), idle=stack(i={}, shared="net")
    )
    assert (list(calls), list(calls["proxy"]), needs) == (["proxy"], ["shop"], {"shop": {"proxy": "proxy"}})


@pytest.mark.parametrize(
    "proxy",
    [{"image": "jc21/nginx-proxy-manager"}, {"image": "cloudflared"}, {"image": "caddy", "ports": WEB_PORTS}],
)
def test_a_proxy_whose_routes_cannot_be_read_serves_its_networks_except_databases(proxy):
    _, needs = graph(
        proxy=stack(p=proxy, shared="net"), shop=stack(app={}, shared="net"), data=DATABASE, far=stack(f={})
    )
    assert needs == {"shop": {"proxy": "proxy"}}


def test_a_tunnel_is_needed_through_the_proxy_behind_it():
    tunnel = stack(t={"image": "cloudflare/cloudflared"}, shared="net")
    _, needs = graph(proxy=stack(p=TRAEFIK, shared="net"), tunnel=tunnel, shop=routed())
    assert needs == {"shop": {"proxy": "proxy"}, "proxy": {"tunnel": "proxy"}}


def test_each_machines_stacks_need_their_own_proxy():
    proxy = stack(p=TRAEFIK, shared="net")
    _, needs = graph(**{"east/gate": proxy, "west/door": proxy, "west/shop": routed()})
    assert needs == {"shop": {"door": "proxy"}}


@pytest.mark.parametrize("middleware", ["by-label@docker", "members@file", "authelia@file"])
def test_only_the_stacks_behind_a_sign_in_need_it(middleware):
    write(
        {
            "proxy/rules/auth.yml": "http:\n  middlewares:\n"
            "    members: {chain: {middlewares: [members, ask]}}\n"
            "    ask: {forwardAuth: {address: 'http://sso:9091/{{ env \"PATH\" }}'}}\n"
        }
    )
    label = "traefik.http.middlewares.by-label.forwardauth.address=http://sso:9091"
    _, needs = graph(
        proxy=stack(p=TRAEFIK | {"volumes": [SOCKET, "./rules:/rules:ro"]}, shared="net"),
        auth=stack(sso={"image": "authelia/authelia", "labels": [label]}, shared="net"),
        wiki=routed(middleware),
        blog=routed(),
    )
    assert needs["wiki"] == {"auth": "sign-in", "proxy": "proxy"}
    assert (needs["blog"], "proxy" in needs) == ({"proxy": "proxy"}, False)


def test_a_sign_in_at_an_entry_point_is_needed_by_all_its_routers():
    flags = ["--providers.docker", "--entrypoints.web.http.middlewares=ask@docker"]
    label = "traefik.http.middlewares.ask.forwardauth.address=http://sso"
    _, needs = graph(
        proxy=stack(p=TRAEFIK | {"command": flags}, shared="net"),
        auth=stack(sso={"labels": [label]}, shared="net"),
        blog=routed(),
    )
    assert needs["blog"] == {"auth": "sign-in", "proxy": "proxy"}


def test_a_site_of_caddy_needs_the_sign_in_of_its_snippet():
    write(
        {
            "proxy/Caddyfile": "(guard) {\n forward_auth sso:3000 {\n uri /check\n }\n}\n"
            "a.test {\n import guard\n reverse_proxy wiki:80\n}\nb.test {\n reverse_proxy blog:80\n}\n"
        }
    )
    caddy = {"image": "caddy-docker-proxy", "ports": WEB_PORTS, "volumes": [SOCKET, "./Caddyfile:/Caddyfile"]}
    plain = {name: stack(**{name: {}}, shared="net") for name in ("sso", "wiki", "blog")}
    shop = stack(app={"labels": ["caddy=c.test", "caddy.import=guard"]}, shared="net")
    _, needs = graph(proxy=stack(p=caddy, shared="net"), shop=shop, **plain)
    assert needs["wiki"] == needs["shop"] == {"sso": "sign-in", "proxy": "proxy"}
    assert needs["blog"] == {"proxy": "proxy"}


def test_an_application_needs_the_public_host_of_its_single_sign_on():
    shop = stack(app={"environment": ["OIDC_ISSUER=https://app.test/realm"]})
    blog = stack(app={"environment": ["LINK=https://app.test"]})
    assert graph(auth=routed(), shop=shop, blog=blog) == ({}, {"shop": {"auth": "sign-in"}})


def test_a_port_of_the_machine_leads_to_the_stack_that_publishes_it():
    shop = stack(app={"extra_hosts": ["host:host-gateway"], "environment": ["DB=postgres://host:5432"]})
    _, needs = graph(data=stack(db={"ports": ["5432:5432"]}), shop=shop)
    assert needs == {"shop": {"data": "service"}}


def test_a_proxy_needs_the_crowdsec_that_it_asks():
    options = "{\n crowdsec {\n api_url http://guard:8080\n }\n}\n"
    write({"edge/Caddyfile": options + "a.test {\n reverse_proxy app:80\n}\n"})
    caddy = {"image": "caddy", "ports": WEB_PORTS, "volumes": ["./Caddyfile:/etc/caddy/Caddyfile:ro"]}
    calls, needs = graph(
        edge=stack(caddy=caddy, shared="net"),
        security=stack(guard={"image": "crowdsecurity/crowdsec"}, shared="net"),
        shop=stack(app={}, shared="net"),
    )
    assert calls == {"edge": {"security": ("guard",), "shop": ("app",)}}
    assert needs == {"edge": {"security": "service"}, "shop": {"edge": "proxy"}}
