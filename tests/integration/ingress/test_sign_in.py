"""`auth-url` and its companions, in a real HAProxy."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from unittest import mock
from urllib.parse import parse_qs, urlsplit

import pytest
import pytest_asyncio

from cluster.slowness import scaled
from h9s import pki
from h9s.ingress import lua_data
from h9s.ingress.backends import Address, Backend
from h9s.ingress.outside_hosts import trusted_authorities
from tests.builders.ingress import path
from tests.integration.ingress.annotated import AUTH, annotated, chunks, signed_in, site
from tests.integration.ports import free_ports
from tests.stream_server import held
from tests.waiting import until

pytestmark = [pytest.mark.haproxy, pytest.mark.asyncio(loop_scope="module")]

ASK = {"auth-url": "http://sso.default.svc/check", "auth-response-headers": "Remote-User, Remote-Groups"}
AUTHELIA = {
    "auth-method": "GET",
    "auth-url": "http://sso.default.svc.cluster.local/api/authz/auth-request",
    "auth-signin": "https://auth.example.com?rm=$request_method",
    "auth-response-headers": "Remote-User,Remote-Name,Remote-Groups,Remote-Email",
}
AUTHENTIK = {
    "auth-url": "http://sso.default.svc.cluster.local:80/outpost.goauthentik.io/auth/nginx\n",
    "auth-signin": "https://app.example/outpost.goauthentik.io/start?rd=$scheme://$http_host$escaped_request_uri",
    "auth-response-headers": "Set-Cookie,X-authentik-username,X-authentik-groups\n",
    "auth-snippet": "proxy_set_header X-Forwarded-Host $http_host;\n",
}
OAUTH2_PROXY = {
    "auth-url": "https://$host/oauth2/auth",
    "auth-signin": "https://$host/oauth2/start?rd=$escaped_request_uri",
    "auth-response-headers": "Authorization",
}
AUTHORITY = pki.create_ca("x")
ODD = """' #{}\\ %[src] %1 ü"""
INGRESSES = [
    site("app", ASK),
    site("authelia", AUTHELIA),
    site("authentik", AUTHENTIK),
    site("oauth", OAUTH2_PROXY),
    site("oauth-own", None, path("/oauth2", to="sso"), host="oauth.example"),
    site("wild", ASK, host="*.wild.example"),
    site("shop"),
    site("admin", ASK, path("/admin"), host="shop.example"),
    site("always", ASK | {"auth-always-set-cookie": "true"}),
    site("hasty", ASK | {"proxy-read-timeout": "1"}),
    site("both", ASK | AUTH | {"proxy-body-size": "100k", "rewrite-target": "/in/$1"}, "/(.*)"),
    site(
        "custom",
        {
            "auth-url": "http://sso.default.svc/check?for=$escaped_request_uri&ü",
            "auth-method": "POST",
            "auth-signin": "/login",
            "auth-signin-redirect-param": "next",
            "auth-request-redirect": ODD,
            "auth-snippet": """# Ours.\nproxy_set_header X-Forwarded-Method $request_method;
                proxy_set_header Accept ""; proxy_set_header X-Who "at ${remote_addr}";""",
        },
    ),
    site("empty", {"auth-url": "http://empty.default.svc/"}),
    site("down", {"auth-url": "http://down.default.svc/"}),
    site("pod-tls", {"auth-url": "https://tls.default.svc:80/"}),
    site("no-tls", {"auth-url": "https://web.default.svc:80/"}),
    site("outside", {"auth-url": "https://sso.example:8443/check"}),
    site("impostor", {"auth-url": "https://other.example:8443/check"}),
]


class SignInService:
    """Answers with the bytes of `answer`, or not at all. `asked`: the first line and the headers of the last
    request. A request with the header X-Name is answered with that user."""

    def __init__(self):
        self.answer = b""
        self.asked: tuple[str, dict[str, str]] = "", {}

    def says(self, status, *headers):
        lines = [f"HTTP/1.1 {status} X", *headers, "Content-Length: 0", "Connection: close", "", ""]
        self.answer = "\r\n".join(lines).encode()

    async def serve(self, reader, writer):
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, OSError):
            first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().splitlines()[:-1]
            headers: dict[str, str] = {}
            for name, _, value in (line.partition(": ") for line in lines):
                headers[name] = f"{headers[name]}|{value}" if name in headers else value
            self.asked = first, headers
            if self.answer is None:
                await reader.read()
            else:
                writer.write(self.answer.replace(b"NAME", headers.get("x-name", "").encode()))
                await writer.drain()


@pytest.fixture(scope="module")
def sso():
    return SignInService()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def world(tmp_path_factory, sso):
    folder = tmp_path_factory.mktemp("ingress")
    made = pki.issue(AUTHORITY, common_name="x", organization="x", dns_names=["sso.example"], server=True)
    (folder / "sso.pem").write_bytes(made.certificate + made.key)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(folder / "sso.pem")
    plain, secure, closed = free_ports(3)
    ports = {"sso": plain, "down": closed} | dict.fromkeys(("tls", "sso.example", "other.example"), secure)
    others = {name: Backend((Address("127.0.0.1", port),)) for name, port in ports.items()}
    async with (
        await asyncio.start_server(sso.serve, "127.0.0.1", plain),
        await asyncio.start_server(sso.serve, "127.0.0.1", secure, ssl=context),
        annotated(folder, INGRESSES, others=others | {"empty": Backend()}) as running,
    ):
        # A service whose pod takes no connection is asked again and again, which the tests need not wait for.
        with mock.patch.object(lua_data, "WAIT_SECONDS", 1):
            await running.configure()
        yield running


async def test_the_service_is_told_about_the_request_and_believes_no_claim_of_the_client(world, sso):
    sso.says(200)
    claimed = ["X-Original-URL", "X-Original-URI", "X-Original-Method", "X_Original_URL", "X-Forwarded-Host"]
    claimed += ["X-Forwarded-Method", "X-Forwarded-Uri", "X-Real-IP", "Remote-User", "h9s-backend"]
    claimed += ["X.Original.URL", "Remote.User"]
    headers = dict.fromkeys(claimed, "claimed") | {"Cookie": "a=b, c", "Host": "Authelia.example.:81"}
    seen = await world.seen("authelia", "/a%20b?c=d", method="PUT", data=b"body", headers=headers, tls=True)
    assert seen["size"] == 4
    first, asked = sso.asked
    assert first == "GET /api/authz/auth-request HTTP/1.1"
    expected = {
        "host": "sso.default.svc.cluster.local",
        "x-original-url": "https://authelia.example:81/a%20b?c=d",
        "x-original-uri": "/a%20b?c=d",
        "x-original-method": "PUT",
        "x-auth-request-redirect": "/a%20b?c=d",
        "x-forwarded-host": "authelia.example:81",
        "x-forwarded-proto": "https",
        "x-forwarded-for": "127.0.0.1",
        "x-real-ip": "127.0.0.1",
        "cookie": "a=b, c",
        "content-length": None,
        "h9s-backend": None,
    }
    assert {name: asked.get(name) for name in expected} == expected
    assert [name for name, value in asked.items() if "claimed" in value] == ["x-original-forwarded-host"]


async def test_the_pod_gets_the_named_headers_from_the_service_only(world, sso):
    claimed = dict.fromkeys(
        ["Remote-User", "remote_user", "Remote.User", "Remote-Groups", "Remote~Groups"], "root"
    )
    sso.says(204, "remote-user: ann", "Remote-Other: x")
    headers = (await world.seen("app", headers=claimed))["headers"]
    assert {name: value for name, value in headers.items() if "remote" in name} == {"remote-user": "ann"}
    sso.says(200, "Remote-Groups: a", "Remote-Groups: b,c")
    assert (await world.seen("app", headers=claimed))["headers"]["remote-groups"] == "a, b,c"


async def test_requests_that_arrive_together_get_their_own_users(world, sso):
    sso.says(200, "Remote-User: NAME")
    names = [f"user{number}" for number in range(40)]
    seen = await asyncio.gather(*(world.seen("app", headers={"X-Name": name}) for name in names))
    assert [one["headers"]["remote-user"] for one in seen] == names


@pytest.mark.parametrize(
    ("name", "start", "query"),
    [
        ("authelia", "https://auth.example.com?", {"rm": "GET", "rd": "http://authelia.example/a%26?b=c&d"}),
        ("authentik", "https://app.example/outpost", {"rd": "http://authentik.example/a%26?b=c&d"}),
        ("oauth", "https://oauth.example/oauth2/start?", {"rd": "/a%26?b=c&d"}),
        ("custom", "/login?", {"next": "http://custom.example/a%26?b=c&d"}),
    ],
)
async def test_a_stranger_is_sent_to_sign_in_and_can_come_back(world, sso, name, start, query):
    sso.says(401, "Set-Cookie: a=1", "Set-Cookie: b=2; Expires=Wed, 21 Oct 2099 07:28:00 GMT")
    response = await world.ask(name, "/a%26?b=c&d")
    location = response.headers["Location"]
    assert (response.status, location[: len(start)]) == (302, start)
    assert parse_qs(urlsplit(location).query) == {key: [value] for key, value in query.items()}
    assert response.headers.getall("Set-Cookie") == ["a=1", "b=2; Expires=Wed, 21 Oct 2099 07:28:00 GMT"]


async def test_refusals_reach_the_client(world, sso):
    sso.says(401, 'WWW-Authenticate: Basic realm="x"')
    response = await world.ask("app")
    assert (response.status, response.headers["WWW-Authenticate"]) == (401, 'Basic realm="x"')
    sso.says(403)
    assert await world.status("authelia") == 403


async def test_cookies_come_with_success_or_always(world, sso):
    async def cookies(name, target="/"):
        return sorted((await world.ask(name, target)).cookies)

    sso.says(200, "Set-Cookie: a=1", "Set-Cookie: b=2")
    assert await cookies("app", "/?cookies=1") == ["a", "b", "c0"]
    assert [await cookies(name, "/?status=404") for name in ("app", "always")] == [[], ["a", "b"]]
    sso.says(403, "Set-Cookie: a=1")
    assert [await cookies(name) for name in ("app", "always")] == [[], ["a"]]


async def test_a_service_at_the_own_host_gets_and_replaces_the_credentials(world, sso):
    token = "x" * 8000
    sso.says(202, f"Authorization: Bearer {token}")
    seen = await world.seen("oauth", headers={"Authorization": "Bearer mine"})
    assert seen["headers"]["authorization"] == f"Bearer {token}"
    first, asked = sso.asked
    assert first == "GET /oauth2/auth HTTP/1.1"
    assert (asked["host"], asked["authorization"]) == ("oauth.example", "Bearer mine")


async def test_the_method_and_the_headers_can_be_chosen(world, sso):
    sso.says(200)
    assert await world.status("custom", "/a?b", method="DELETE") == 200
    first, asked = sso.asked
    assert first == "POST /check?for=%2Fa%3Fb&%C3%BC HTTP/1.1"
    names = ("x-forwarded-method", "x-who", "accept", "x-auth-request-redirect", "content-length")
    assert [asked.get(name) for name in names] == ["DELETE", "at 127.0.0.1", None, ODD, "0"]


@pytest.mark.parametrize(
    "answer",
    [
        *(b"HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n" % status for status in (100, 101, 302, 404, 500)),
        b"",
        b"200 OK\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nRemote-User: a",
        pytest.param(b"HTTP/1.1 200 OK\r\nRemote-User: %b\r\n\r\n" % (b"x" * 100_000), id="huge"),
        None,
    ],
)
async def test_an_odd_or_silent_service_lets_nobody_through(world, sso, answer):
    sso.answer = answer
    async with asyncio.timeout(scaled(30)):
        assert await world.status("hasty") == 500


async def test_a_service_that_is_down_lets_nobody_through_and_is_not_quoted(world, sso):
    async def told(name):
        response = await world.ask(name)
        assert response.status == 500
        return await response.text()

    for text in await asyncio.gather(*map(told, ("empty", "down", "no-tls"))):
        assert text.startswith("The sign-in service cannot be reached: ")
    sso.answer = b"200 OK\r\n\r\n"
    assert await told("app") == "The sign-in service does not answer.\n"
    sso.says(503)
    assert await told("app") == "Asking the sign-in service has ended with the status 503.\n"


async def test_nobody_passes_without_the_headers_of_the_service(world, sso):
    sso.says(200, f"Remote-User: {'x' * 25_000}")
    assert await world.status("app") == 200
    assert await world.status("app", headers={"X-Large": "x" * 25_000}) == 500


async def test_only_the_certificate_of_an_outside_host_is_checked(world, sso):
    sso.says(200)
    assert [await world.status(name) for name in ("pod-tls", "outside")] == [200, 500]
    await world.configure(authorities=trusted_authorities() + AUTHORITY.certificate)

    async def is_trusted():
        return await world.status("outside") == 200

    await until(is_trusted)
    assert await world.status("impostor") == 500


async def test_no_spelling_of_a_path_or_a_host_avoids_the_service(world, sso):
    sso.says(401)
    protected = ["/admin", "//admin", "/%61dmin/x", "/admin%2fx", "/ADMIN", "/admin;x", "/%5Cadmin"]
    assert {one: await world.status("shop", one) for one in protected} == dict.fromkeys(protected, 401)
    assert await world.status("shop", "/other") == 200
    # The service may let everybody see /public, or another host.
    sso.says(200)
    for target in ("/public/../x", "/public/%2e%2e/x", "/public/..;/x"):
        assert await world.status("app", target) == 400
    assert await world.status("oauth", "/oauth2/../x") == 400
    assert await world.status("a.wild") == 200
    for host in ("public/a.wild", "public?a.wild", "a@b.wild", "public#.wild"):
        assert await world.status(host) == 400


async def test_an_absolute_url_is_told_as_its_path(world, sso):
    sso.says(401)
    async with held(asyncio.open_connection("127.0.0.1", world.http)) as (reader, writer):
        writer.write(b"GET http://app.example/a?b HTTP/1.1\r\nHost: app.example\r\n\r\n")
        assert b" 401 " in await reader.readline()
    assert sso.asked[1]["x-original-url"] == "http://app.example/a?b"


async def test_each_request_of_a_connection_is_asked_about(world, sso):
    async with held(asyncio.open_connection("127.0.0.1", world.http)) as (reader, writer):
        for status in (200, 403):
            sso.says(status)
            writer.write(b"HEAD / HTTP/1.1\r\nHost: app.example\r\n\r\n")
            assert int((await reader.readuntil(b"\r\n\r\n")).split()[1]) == status


async def test_it_works_beside_passwords_rewrites_and_limits(world, sso):
    sso.says(200, "Set-Cookie: a=1")
    assert await world.status("both") == 401
    seen = await world.seen("both", "/a", method="POST", data=chunks(50_000), headers=signed_in())
    assert (seen["url"], seen["size"], sso.asked[1]["x-original-uri"]) == ("/in/a", 50_000, "/a")
    assert await world.status("both", method="POST", data=chunks(103_000), headers=signed_in()) == 413
    sso.says(403)
    assert await world.status("both", headers=signed_in()) == 403


async def test_websockets_and_reloads(world, sso):
    sso.says(200, "Set-Cookie: a=1")
    url = f"http://127.0.0.1:{world.http}/"
    async with world.session.ws_connect(url, headers={"Host": "app.example"}) as socket:
        assert "upgrade" not in sso.asked[1]
        reload, statuses = asyncio.create_task(world.configure()), set()
        while not reload.done():
            statuses.add(await world.status("app"))
        await reload
        assert statuses | {await world.status("app")} == {200}
        await socket.send_str("still here")
        assert await socket.receive_str() == "still here"
