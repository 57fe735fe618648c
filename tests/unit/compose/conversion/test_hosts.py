"""`x-h9s-host` becomes an Ingress, or labels for a Traefik that runs."""

from __future__ import annotations

import base64
import json
from typing import Any

import pytest

from h9s._pb.docker_view_pb2 import EntryPointGuard, FindProxiesResponse, StackProxy
from h9s._pb.networking_pb2 import Ingress
from h9s.api.backups.backups import COPY_OF
from h9s.api.ingress.routing.rules import rules_of
from h9s.api.manifests.codec import from_dict
from h9s.compose import Deployed, convert
from h9s.stacks.links import links_of
from tests.unit.compose.projects import Converted, read, refusal, web

NGINX = "nginx.ingress.kubernetes.io/"
HOST = "x-h9s-host: shop.test:3000"
BY_PROXY, CLUSTER = {"routing": "proxy"}, {"docker_socket": "cluster"}
ISOLATED = "networks: {back: {internal: true}}"
ENTRY_POINTS = ("--entrypoints.web.address=:80", "--entryPoints.webSecure.address=:443")
OPEN_PORT = {"ports": [{"port": 3000, "protocol": "TCP"}]}


def traefik(*options: str, labels: dict[str, str] | None = None) -> str:
    service = {
        "image": "traefik:v3",
        "command": ["--providers.docker", *options],
        "ports": ["80:80", "443:443"],
        "volumes": ["/run/docker.sock:/run/docker.sock"],
        "labels": labels or {},
    }
    return f"  proxy: {json.dumps(service)}\n"


def objects(found: Converted) -> list[Any]:
    return [from_dict(each) for each in found.manifests]


def routes(found: Converted) -> dict[str, tuple[str, int]]:
    """The Service and port of each host and path, as howbe-ingress reads them."""
    services: Any = {("shop", each["metadata"]["name"]): from_dict(each) for each in found.all("Service")}
    rules = rules_of([each for each in objects(found) if isinstance(each, Ingress)], [], services)
    assert rules.problems == ()
    return {match.host + match.path: (to.service, to.port) for match, to in rules.routes.items() if to}


def links(members: list[Any]) -> list[tuple[str, str]]:
    return [(each.service, each.url) for each in links_of(members, [], []) if ".test" in each.url]


def description(found: Converted, name: str = "web") -> Any:
    (text,) = found.one("Secret", f"{name}-docker-labels")["data"].values()
    return json.loads(base64.b64decode(text))


def routers(found: Converted) -> list[dict[str, str]]:
    """The options of the routers that Traefik sees, without their `service`."""
    by_name: dict[str, dict[str, str]] = {}
    for label, value in description(found)["labels"].items():
        if label.startswith("traefik.http.routers.") and not label.endswith(".service"):
            name, _, option = label.removeprefix("traefik.http.routers.").partition(".")
            by_name.setdefault(name, {})[option] = value
    return [by_name[name] for name in sorted(by_name)]


def test_a_host_becomes_an_ingress_with_https_for_a_port_that_is_not_exposed():
    found = Converted(web(HOST, "networks: [back]", top=ISOLATED))
    ingress = found.one("Ingress", "web-shop-test")
    assert routes(found) == {"shop.test/": ("web", 3000)}
    assert ingress["spec"]["tls"] == [{"hosts": ["shop.test"], "secretName": "shop.test-tls"}]
    assert not [key for key in ingress["metadata"].get("annotations", ()) if key.startswith(NGINX)]
    assert OPEN_PORT in found.one("NetworkPolicy")["spec"]["ingress"]
    assert links(objects(found)) == [("web", "https://shop.test/")]
    assert not found.losses


def test_a_list_with_paths_ports_and_plain_http():
    api = "  api: {image: a, x-h9s-host: ['shop.test:9000/api/v1.0/', 'http://API.test.:9001']}"
    found = Converted(web("ports: ['8080:80', '53:53/udp']", "x-h9s-host: [shop.test, shop.test]", top=api))
    assert routes(found) == {
        "shop.test/": ("web", 80),
        "shop.test/api/v1.0/": ("api", 9000),
        "api.test/": ("api", 9001),
    }
    assert {it["spec"]["rules"][0]["http"]["paths"][0]["pathType"] for it in found.all("Ingress")} == {
        "Prefix"
    }
    assert sorted(links(objects(found))) == [
        ("api", "http://api.test/"),
        ("api", "https://shop.test/api/v1.0"),
        ("web", "https://shop.test/"),
    ]


def test_an_empty_value_names_no_host_and_an_override_file_can_remove_one():
    assert not Converted(web("x-h9s-host: ${HOST:-}")).all("Ingress")
    project = read(web("x-h9s-host: ['a.test:80']"), "services: {web: {x-h9s-host: ''}}")
    assert not [it for it in convert(project, stack="a", namespace="a").objects if isinstance(it, Ingress)]


@pytest.mark.parametrize("flags", [{}, BY_PROXY])
@pytest.mark.parametrize("keys", ["tty: true", "networks: [back]", "network_mode: service:vpn"])
def test_adding_the_key_changes_no_pod(flags, keys):
    top = f"  vpn: {{image: a, networks: [back]}}\n{ISOLATED}"
    before, after = (Converted(web(keys, *more, top=top), flags=flags) for more in ([], [HOST]))
    assert [it["spec"] for it in before.all("Deployment")] == [it["spec"] for it in after.all("Deployment")]


@pytest.mark.parametrize("flags", [{}, BY_PROXY])
def test_a_service_in_the_pod_of_another_gets_its_host(flags):
    top = f"  vpn: {{image: a, networks: [back]}}\n{ISOLATED}"
    found = Converted(web(HOST, "network_mode: service:vpn", top=top), flags=flags)
    assert OPEN_PORT in found.one("NetworkPolicy", "vpn")["spec"]["ingress"]
    assert found.one("Service")["spec"]["selector"]["h9s.io/service"] == "vpn"
    assert links(objects(found)) == [("web", "https://shop.test/")]
    if flags:
        assert routers(found) == [{"rule": "Host(`shop.test`)"}]
        assert found.one("Deployment", "vpn")["metadata"]["labels"]["h9s.io/routing"] == "proxied"


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        ("shop.test", "lists no TCP port: add the one at which its program listens, as in shop.test:80"),
        ("shop.test:http", "a number from 1 to 65535"),
        ("shop.test:0", "a number from 1 to 65535"),
        ("shop.test:65536", "a number from 1 to 65535"),
        ("shop.test/api:80", "the port comes before the path"),
        ("shop.test:80/api/*", "a plain path"),
        ("shop.test:80/a/../b", "a plain path"),
        ("shop.test:80/a`)", "a plain path"),
        ("shop_1.test:80", "only letters, digits and inner hyphens"),
        ("shop..test:80", "only letters, digits and inner hyphens"),
        (f"{'a' * 64}.test:80", "up to 63 characters"),
        ("bücher.test:80", "xn--"),
        ("a.test, b.test", "write several hosts as a list"),
        ("'*.test:80'", "wildcard"),
        ("192.0.2.1:80", "not an address"),
        ("${UNSET:-}:80", "the host name is missing"),
        ("tcp://shop.test:80", "only with http:// or https://"),
        ("{host: shop.test}", "expected text such as"),
        ("[80]", "expected text such as"),
        ("true", "expected text such as"),
        ("['a.test:80', 'a.test:81']", "a.test already leads to the service web"),
        ("['a.test:80', 'http://a.test:80/b']", "before all entries for a.test, or before none"),
    ],
)
def test_a_mistake_is_refused_with_its_line(value, problem):
    message = refusal(web(f"x-h9s-host: {value}"))
    assert message.startswith("compose.yaml:4: services.web.x-h9s-host: ")
    assert problem in message


@pytest.mark.parametrize(
    ("keys", "top", "problem"),
    [
        ("expose: [80, 81]", "", "several TCP ports"),
        ("expose: [80-81]", "", "several TCP ports"),
        ("expose: [80/udp]", "", "no TCP port"),
        ("expose: [80]", "  b: {extends: web}", "already leads to the service"),
        ("expose: [80]\n    network_mode: none", "", "network_mode: none"),
        (
            "expose: [80]\n    labels: [traefik.http.routers.a.middlewares=m]",
            "",
            "would not protect this host",
        ),
        (
            "expose: [80]",
            "  b: {image: a, deploy: {labels: ['traefik.http.routers.b.rule=Host(`shop.test`)']}}",
            "the router b in Traefik's labels serves shop.test too",
        ),
    ],
)
def test_an_unclear_route_is_refused(keys, top, problem):
    assert problem in refusal(web("x-h9s-host: shop.test", keys, top=top))


@pytest.mark.parametrize("keys", ["x-h9s-hosts: a.test", "deploy: {x-h9s-host: a.test}"])
def test_a_mistyped_or_misplaced_key_gets_a_warning(keys):
    (warning,) = Converted(web(keys)).warnings
    assert warning.startswith("compose.yaml:4: ")
    assert "x-h9s-host, on a service" in warning


def test_the_published_port_in_place_of_the_containers_gets_a_warning():
    assert "write shop.test:80" in Converted(web(HOST, "ports: ['3000:80']")).warnings[0]


@pytest.mark.parametrize(
    ("option", "annotation", "value"),
    [
        ("http.middlewares=office", "allowlist-source-range", "192.0.2.0/24"),
        ("http.middlewares=sso@file", "denylist-source-range", "0.0.0.0/0,::/0"),
        ("http.tls.options=clients@file", "denylist-source-range", "0.0.0.0/0,::/0"),
    ],
)
@pytest.mark.parametrize("scheme", ["", "http://"])
def test_the_entry_points_of_a_replaced_traefik_protect_the_host(option, annotation, value, scheme):
    labels = {"traefik.http.middlewares.office.ipallowlist.sourcerange": "192.0.2.0/24"}
    top = traefik(*ENTRY_POINTS, f"--entrypoints.websecure.{option}", labels=labels)
    found = Converted(web(f"x-h9s-host: {scheme}shop.test:80", top=top))
    assert found.one("Ingress", "web-shop-test")["metadata"]["annotations"][NGINX + annotation] == value


@pytest.mark.parametrize(
    ("ranges", "annotation"), [("192.0.2.0/24", "allowlist-source-range"), ("", "denylist-source-range")]
)
def test_so_do_those_of_another_stack(ranges, annotation):
    protection = EntryPointGuard(entry_point="websecure", is_default=True, source_ranges=ranges)
    surroundings = FindProxiesResponse(proxies=[StackProxy(stack="edge", guards=[protection])])
    made = convert(read(web(HOST)), stack="a", namespace="a", deployed=Deployed(surroundings=surroundings))
    (ingress,) = (each for each in made.objects if isinstance(each, Ingress))
    assert NGINX + annotation in ingress.metadata.annotations
    assert any("x-h9s-host" in each and "websecure of stack edge" in each for each in made.warnings)


def test_a_protected_path_of_all_hosts_is_protected_on_this_one_too():
    labels = {
        "traefik.http.routers.admin.rule": "PathPrefix(`/administration`)",
        "traefik.http.routers.admin.tls": "true",
        "traefik.http.routers.admin.middlewares": "sso@file",
    }
    found = Converted(web(HOST, top=f"  admin: {{image: a, labels: {json.dumps(labels)}}}"))
    assert "shop.test" in [each.get("host") for each in found.one("Ingress", "admin")["spec"]["rules"]]


def test_a_running_traefik_gets_a_router_that_takes_everything_from_its_entry_points():
    found = Converted(web("x-h9s-host: shop.test:3000/api", "networks: [back]", top=ISOLATED), flags=BY_PROXY)
    assert not found.all("Ingress")
    assert routers(found) == [{"rule": "Host(`shop.test`) && (Path(`/api`) || PathPrefix(`/api/`))"}]
    labels = description(found)["labels"]
    (name,) = (value for label, value in labels.items() if label.endswith(".service"))
    assert labels[f"traefik.http.services.{name}.loadbalancer.server.port"] == "3000"
    assert labels["traefik.enable"] == "true"
    assert description(found)["serviceLabels"] == labels
    assert OPEN_PORT in found.one("NetworkPolicy")["spec"]["ingress"]
    assert "only if a default entry point turns TLS on" in found.warnings[0]


def test_a_restored_copy_has_no_link_to_the_original():
    members = objects(Converted(web(HOST), flags=BY_PROXY))
    for each in members:
        each.metadata.annotations[COPY_OF] = "shop"
    assert links(members) == []


def test_routers_that_the_file_has_turned_off_stay_off():
    labels = "labels: [traefik.Enable=false, 'traefik.http.routers.old.rule=Host(`old.test`)', team=a]"
    found = Converted(web(HOST, labels), flags=BY_PROXY)
    assert routers(found) == [{"rule": "Host(`shop.test`)"}]
    assert description(found)["labels"]["team"] == "a"
    assert "traefik.Enable" not in description(found)["labels"]


def test_the_stacks_own_traefik_gets_tls_only_where_its_entry_point_has_no_settings():
    options = (*ENTRY_POINTS, "--certificatesResolvers.myCA.acme.tlschallenge")
    plain = {"rule": "Host(`shop.test`)"}
    found = Converted(web(HOST, top=traefik(*options)), flags=CLUSTER)
    secure = {"entrypoints": "webSecure", "tls": "true", "tls.certresolver": "myCA"}
    assert routers(found) == [plain, plain | secure]
    top = traefik(*options, "--entrypoints.websecure.http.tls.options=clients@file")
    assert routers(Converted(web(HOST, top=top), flags=CLUSTER)) == [plain]


def test_a_traefik_without_https_gives_a_link_with_http():
    found = Converted(web(HOST, top=traefik(ENTRY_POINTS[0])), flags=CLUSTER)
    assert links(objects(found)) == [("web", "http://shop.test/")]
    assert any("it has only HTTP" in each for each in found.warnings)
