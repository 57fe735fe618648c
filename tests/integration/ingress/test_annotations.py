"""What annotations do to requests, in a real HAProxy."""

from __future__ import annotations

import asyncio
from datetime import datetime

import aiohttp
import pytest
import pytest_asyncio

from cluster.slowness import scaled
from h9s.ingress.backends import slot_commands
from h9s.ingress.htpasswd import PasswordSource
from tests.builders.ingress import path
from tests.integration.ingress.annotated import AUTH, PODS, annotated, chunks, signed_in, site
from tests.integration.ingress.upstreams import trusting_anybody
from tests.stream_server import held
from tests.unit.ingress.hashes import HASHES, PASSWORD
from tests.waiting import until

pytestmark = [pytest.mark.haproxy, pytest.mark.asyncio(loop_scope="module")]

ODD = """'"#{}\\ %[src] if ü"""
REGEX = {"use-regex": "true"}


def tls(*hosts, secret="tls"):
    return [{"hosts": list(hosts), "secretName": secret}]


INGRESSES = [
    site("plain"),
    site("secure", tls=tls("secure.example")),
    site("optional", {"ssl-redirect": "false"}, tls=tls("optional.example")),
    site("uncovered", tls=tls("uncovered.example")),
    site("pending", tls=tls("pending.example", secret="none")),
    site("forced", {"force-ssl-redirect": "true"}),
    site("wild", host="*.wild.example", tls=tls("a.wild.example")),
    site("moved", {"permanent-redirect": "https://new.example$request_uri"}, path(to="none")),
    site("away", {"temporal-redirect": "/a%20b/$1", "temporal-redirect-code": "307", **REGEX}, "/old/(.*)"),
    site("root", {"app-root": "/app"}),
    site("www-less", {"from-to-www-redirect": "true"}, tls=tls("www-less.example")),
    site("www", {"from-to-www-redirect": "true"}, host="www.with.example"),
    site("rewrite", {"rewrite-target": "/$2", "x-forwarded-prefix": "/api"}, "/api(/|$)(.*)", "/v(1)?/(.*)"),
    site("beside", None, "/", "/api/own/longer/path", host="rewrite.example"),
    site("files", {"rewrite-target": "/static/$1"}, "/files(.*)"),
    site("query", {"rewrite-target": "/index.php?page=$1"}, "/(.*)"),
    site("elements", {"rewrite-target": "/$1/of/$2"}, "/q/([^/]+)/([^/]+)$", "/@me/(.*)/(.*)"),
    site("except", {"rewrite-target": "/$1"}, "/((?!admin/).*)"),
    site("itself", {"rewrite-target": "/"}, "/", "/old"),
    site("odd", {"rewrite-target": f"/{ODD}", "auth-realm": ODD, **AUTH}, """/['"#{}\\\\]x""", "/a"),
    site("shop"),
    site("admin", AUTH, path("/admin"), path("/Staff"), path("/key", kind="Exact"), host="shop.example"),
    site("health", None, path("/admin/health", kind="Exact"), host="shop.example"),
    site("all", REGEX, "/(.*)(.*)", host="mixed.example"),
    site("api", AUTH, path("/api"), host="mixed.example"),
    site("slow", AUTH | REGEX, "/slow/(a+)+$", "/b/.*", "/broken(", host="mixed.example"),
    site("tie", None, path("/same"), host="tie.example"),
    site("tied", AUTH | REGEX, "/same", host="tie.example"),
    site("lost", {"auth-type": "basic", "auth-secret": "none"}),
    site("external", {"auth-tls-secret": "default/ca"}),
    site("allowed", {"whitelist-source-range": "10.0.0.0/8, 127.0.0.0/8,fd00::/8"}),
    site("others", {"allowlist-source-range": ",".join(f"10.0.{number}.0/24" for number in range(200))}),
    site("denied", {"denylist-source-range": "127.0.0.1", "allowlist-source-range": "127.0.0.0/8"}),
    site("small", {"proxy-body-size": "100k"}),
    site("hasty", {"proxy-read-timeout": "1", "proxy-connect-timeout": "30"}),
    site(
        "sticky",
        {
            "affinity": "cookie",
            "session-cookie-name": "route",
            "session-cookie-max-age": "60",
            "session-cookie-expires": "60",
            "session-cookie-samesite": "Lax",
        },
        "/cart",
    ),
    site("quiet", {"enable-access-log": "false"}),
    *(site(name.lower(), {"backend-protocol": name}) for name in ("HTTPS", "GRPC", "GRPCS")),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def world(tmp_path_factory):
    async with annotated(tmp_path_factory.mktemp("ingress"), INGRESSES) as running:
        yield running


async def test_http_goes_to_https_where_there_is_a_certificate(world):
    for name in ("secure", "forced", "a.wild"):
        expected = f"https://{name}.example:{world.https}/a%20b?c=d"
        assert await world.redirect(name, "/a%20b?c=d") == (308, expected)
        assert await world.status(name, tls=True) == 200
        assert await world.status(name, "/.well-known/acme-challenge/token") == 200
        for header in ({"X-Forwarded-Proto": "https"}, {"Forwarded": 'for=192.0.2.1;proto="https"'}):
            assert await world.status(name, headers=header) == 200
    for name in ("plain", "optional", "pending", "uncovered", "b.wild"):
        assert await world.status(name) == 200


async def test_redirects(world):
    assert await world.redirect("moved", "/a?b") == (301, "https://new.example/a?b")
    assert await world.redirect("away", "/old/x%0d%0ay") == (307, "/a%20b/x%0D%0Ay")
    assert await world.redirect("away", "/old/a%2Fb") == (307, "/a%20b/a%2Fb")
    assert await world.redirect("root") == (302, "/app")
    assert await world.status("root", "/other") == 200
    assert await world.redirect("with", "/a?b") == (308, "http://www.with.example/a?b")
    assert await world.redirect("www.www-less", tls=True) == (308, "https://www-less.example/")
    name = "www.www-less.example"
    opening = asyncio.open_connection("127.0.0.1", world.https, ssl=trusting_anybody(), server_hostname=name)
    async with held(opening) as (_, writer):
        shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    assert name.encode() in shown


@pytest.mark.parametrize(
    ("name", "target", "expected"),
    [
        ("rewrite", "/api", "/"),
        ("rewrite", "/API/A%20b/%7Cc,d?e=f", "/A%20b/%7Cc,d?e=f"),
        ("rewrite", "/v/x", "/x"),
        ("rewrite", "/apis", "/apis"),
        ("rewrite", "/api/queues/%2F/q", "/queues/%2F/q"),
        ("rewrite", "/%61pi/%2fa%2Bb%3B%40+%3F%23%25%252F%C3%BC", "/%2fa%2Bb%3B%40+%3F%23%25%252F%C3%BC"),
        ("rewrite", "/api%2Fx", "/x"),
        ("elements", "/q/%2F/a%2Fb", "/%2F/of/a%2Fb"),
        ("elements", "/%40me/a%2Fb/c%2Fd", "/a%2Fb/of/c%2Fd"),
        ("except", "/a%2Fb", "/a%2Fb"),
        ("query", "/a%26admin%3D1", "/index.php?page=a%26admin%3D1"),
        ("rewrite", "/api/own/longer/path/x", "/api/own/longer/path/x"),
        ("files", "/files.txt", "/static/.txt"),
        ("query", "/a", "/index.php?page=a"),
        ("query", "/a?b=c", "/index.php?page=a&b=c"),
        ("itself", "/a/b", "/a/b"),
        ("itself", "/old/b", "/"),
        ("shop", "//a/%41%2f", "//a/%41%2f"),
        ("plain", "/a/../b", "/a/../b"),
    ],
)
async def test_paths_are_rewritten_only_where_asked(world, name, target, expected):
    assert (await world.seen(name, target))["url"] == expected


async def test_a_rewrite_tells_its_prefix_and_stays_below_its_target(world):
    seen = await world.seen("rewrite", "/api/x", headers={"X-Forwarded-Prefix": "/other"}, tls=True)
    assert seen["headers"]["x-forwarded-prefix"] == "/api"
    assert "h9s-groups" not in seen["headers"]
    for target in ("/files../secret", "/files/%2e%2e/secret", "/files/..%5Csecret", "/files.."):
        assert await world.status("files", target) == 400
    for target in ("/files/..%2Fsecret", "/files/a%2F..%2f..%2Fsecret", "/files/..%3B/secret"):
        assert await world.status("files", target) == 400
    assert await world.status("except", "/admin%2Fx") == 404


async def test_a_pod_gets_no_password_that_was_meant_for_the_ingress(world):
    assert "authorization" not in (await world.seen("shop", "/admin", headers=signed_in()))["headers"]
    assert "authorization" in (await world.seen("plain", headers=signed_in()))["headers"]


async def test_text_stays_text(world):
    challenge = (await world.ask("odd", "/a")).headers["WWW-Authenticate"]
    assert challenge == 'Basic realm="\'\\"#{}\\\\ %[src] if ü"'
    seen = await world.seen("odd", "/'x", headers=signed_in())
    assert seen["url"] == "/'%22%23%7B%7D%5C%20%[src]%20if%20%C3%BC"


async def test_requests_that_arrive_together_get_their_own_answers(world):
    passwords = ["wrong", PASSWORD] * 10
    asked = (world.status("shop", "/admin", headers=signed_in("bcrypt", one)) for one in passwords)
    assert await asyncio.gather(*asked) == [401, 200] * 10


@pytest.mark.parametrize("user", HASHES)
async def test_only_the_right_password_is_accepted(world, user):
    for password, status in [("wrong", 401), (PASSWORD, 200), (PASSWORD, 200), ("wrong", 401), ("", 401)]:
        assert await world.status("shop", "/admin", headers=signed_in(user, password)) == status


async def test_other_credentials_are_refused(world):
    for text in ("Basic", "Basic !!", "Bearer x", "Basic eA==", signed_in("nobody")["Authorization"]):
        assert await world.status("shop", "/admin", headers={"Authorization": text}) == 401


async def test_no_spelling_of_a_path_avoids_its_protection(world):
    protected = [
        *("/admin", "/admin/x", "//admin", "/%61dmin", "/%2Fadmin", "/admin%2fx", "/ADMIN", "/admin;x/y"),
        *("/%2561dmin", "/%5Cadmin", "/;x/admin", "/staff", "/St%61ff", "//key", "/admin//health"),
    ]
    assert {one: await world.status("shop", one) for one in protected} == dict.fromkeys(protected, 401)
    refused = ["/x/../admin", "/./admin", "/x/%2e%2E/admin", "/admin/..", "/x/..;/admin", "/admin%00"]
    assert {one: await world.status("shop", one) for one in refused} == dict.fromkeys(refused, 400)
    for host in ("SHOP.example:80", "shop.example."):
        assert await world.status("shop", "/admin", headers={"Host": host}) == 401
    assert await world.status("shop", "/admin", headers={"Host": "shop.example,plain.example"}) == 404
    assert await world.status("tie", "/same") == 401
    for target in ("/", "/administration", "/admin/health", "/.well-known/x"):
        assert await world.status("shop", target) == 200


async def test_a_regular_expression_neither_stalls_nor_opens_a_protected_path(world):
    expected = {
        "/other": 200,
        "/api/x": 401,
        "/b/x": 401,
        "/slow/aaa": 401,
        "/slow/ab": 200,
        f"/slow/{'a' * 100}b": 400,
        "/broken/x": 503,
        "/" + "x" * 5000: 414,
    }
    assert {one: await world.status("mixed", one) for one in expected} == expected


async def test_protection_that_cannot_act_refuses_everybody(world):
    for name in ("lost", "external"):
        assert await world.status(name, headers=signed_in()) == 503


async def test_source_ranges(world):
    claimed = {"X-Forwarded-For": "10.0.0.1"}
    statuses = [await world.status(name, headers=claimed) for name in ("allowed", "others", "denied")]
    assert statuses == [200, 403, 403]


async def test_bodies_are_limited_with_and_without_a_length(world):
    limit = 100 * 1024
    for body in (bytes, chunks):
        assert (await world.seen("small", method="POST", data=body(limit)))["size"] == limit
        assert (await world.seen("plain", method="POST", data=body(2 * limit)))["size"] == 2 * limit
    assert await world.status("small", method="POST", data=chunks(limit + 1)) == 413
    async with held(asyncio.open_connection("127.0.0.1", world.http)) as (reader, writer):
        writer.write(b"POST / HTTP/1.1\r\nHost: small.example\r\nContent-Length: %d\r\n\r\n" % (limit + 1))
        assert b" 413 " in await reader.readline()


def websocket(world, name):
    return world.session.ws_connect(f"http://127.0.0.1:{world.http}/", headers={"Host": f"{name}.example"})


async def test_the_read_timeout_ends_requests_and_idle_websockets(world):
    async with asyncio.timeout(scaled(30)), websocket(world, "hasty") as socket:
        assert await world.status("hasty", "/?hang") == 504
        assert (await socket.receive()).type is not aiohttp.WSMsgType.TEXT


async def test_a_cookie_keeps_a_client_with_its_pod_while_that_exists(world):
    first = await world.ask("sticky", "/cart/x", tls=True)
    cookie, pod = first.cookies["route"], (await first.json())["pod"]
    attributes = [cookie[name] for name in ("path", "max-age", "samesite", "httponly", "secure")]
    assert attributes == ["/cart", "60", "Lax", True, True]
    assert cookie["expires"].endswith(" GMT")
    assert {(await world.seen("sticky", "/cart"))["pod"] for _ in PODS} == set(PODS)
    headers = {"Cookie": f"route={cookie.value}"}
    assert {(await world.seen("sticky", "/cart", headers=headers))["pod"] for _ in PODS} == {pod}

    name = "default:web:80:sticky"
    before = world.slots[name]
    without = before.with_addresses(one for one in before.addresses if one and one.host != pod)
    await world.haproxy.send_commands(slot_commands(name, before, without))
    moved = await world.ask("sticky", "/cart", headers=headers)
    assert (await moved.json())["pod"] != pod
    assert moved.cookies["route"].value != cookie.value
    assert not moved.cookies["route"]["secure"]
    # The cookie stands for the pod, whichever slot it has on this machine.
    other_slot = without.with_addresses([*filter(None, without.addresses), *filter(None, before.addresses)])
    await world.haproxy.send_commands(slot_commands(name, without, other_slot))
    assert {(await world.seen("sticky", "/cart", headers=headers))["pod"] for _ in PODS} == {pod}


async def test_a_reload_changes_passwords_and_keeps_websockets(world):
    assert await world.status("shop", "/admin", headers=signed_in()) == 200
    async with websocket(world, "plain") as socket:
        changed = {PasswordSource("default", "users", is_map=False): {b"apr1": b"{PLAIN}new"}}
        await world.configure(users=changed)

        async def is_refused():
            return await world.status("shop", "/admin", headers=signed_in()) == 401

        await until(is_refused)
        await world.configure()
        await socket.send_str("still here")
        assert await socket.receive_str() == "still here"

    async def is_accepted():
        return await world.status("shop", "/admin", headers=signed_in()) == 200

    await until(is_accepted)


async def test_the_access_log_has_one_line_for_each_request(world):
    await world.ask("quiet", "/logged")
    await world.ask("nowhere", '/logged"\\')
    pod = (await world.seen("rewrite", "/api/logged?token=secret", method="PUT"))["pod"]

    async def are_logged():
        return sum("logged" in line["path"] for line in world.logged()) >= 2

    await until(are_logged)
    found = {line["host"]: line for line in world.logged() if "logged" in line["path"]}
    assert found.keys() == {"nowhere.example", "rewrite.example"}
    missed, served = found["nowhere.example"], found["rewrite.example"]
    assert [missed[key] for key in ("path", "status", "ingress", "pod")] == ['/logged"\\', 404, "-", "-"]
    assert datetime.fromisoformat(served.pop("time")).tzinfo
    assert served.pop("bytes") > 100
    assert served.pop("duration_ms") >= 0
    assert served == {
        "client": "127.0.0.1",
        "host": "rewrite.example",
        "method": "PUT",
        "path": "/api/logged",
        "status": 200,
        "ingress": "default/rewrite",
        "pod": f"web-{PODS.index(pod)}",
    }
