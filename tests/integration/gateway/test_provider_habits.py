"""The manual's command for each provider, against an imitation of that provider."""

from __future__ import annotations

import asyncio
import json
import re
import ssl
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlencode, urlsplit

import pytest
from aiohttp import web
from click.testing import CliRunner

from h9s import pki
from h9s.api.access.oidc import PROVIDER_PATH
from h9s.cli.login import flows
from h9s.cli.root import howbectl
from h9s.config import ClientConfig
from h9s.gateway.tls import _server_context
from tests.integration.apiserver.serving import CA, CLOCK
from tests.integration.gateway.signing_in import WHO_AM_I, bearer
from tests.integration.ports import free_ports
from tests.provider_habits import HABITS, SECRET, Imitation

MANUAL = (Path(__file__).parents[3] / "docs/security/identity-providers.md").read_text()
LINES = dict(re.findall(r"^## (.+)\n\n```sh\nhowbectl (.+)", MANUAL, re.MULTILINE))
#: Alice's name and groups.
USERS = {
    "Entra ID": ["oidc:object-1"],
    "Authentik": ["oidc:alice", "oidc:shop"],
    "Pocket ID": ["oidc:1", "oidc:shop"],
    "Authelia": ["oidc:alice", "oidc:shop"],
    "Keycloak": ["oidc:alice"],
    "Dex": ["oidc:alice@example.com", "oidc:shop"],
    "Google": ["oidc:alice@example.com"],
}


class Site:
    """An administrator, Alice, and her browser."""

    def __init__(self, name, gateway, browser, apiserver):
        self.browser, (self.port, self.redirect_port) = browser, free_ports(2)
        issuer = LINES[name].split()[3]
        url = f"https://127.0.0.1:{self.port}{urlsplit(issuer).path}"
        self.line = re.sub(
            r"--client-id \S+", "--client-id h9s --ca ca.crt", LINES[name].replace(issuer, url)
        )
        self.provider = Imitation(url, HABITS[name], CLOCK.wall)
        self.provider.is_public = "secret" not in self.line
        self._login = f"--server {apiserver.address} login 127.0.0.1:{gateway.port} --ca ca.crt"

    async def run(self, line, *, user="admin", fails=False):
        done = await asyncio.to_thread(CliRunner().invoke, howbectl, ["--config", user, *line.split()])
        assert bool(done.exit_code) == fails, (done.output, done.exception)
        return done.output

    async def login(self, option="", *, fails=False):
        return await self.run(
            f"{self._login} {option or f'--port {self.redirect_port}'}", user="alice", fails=fails
        )

    def open(self, url):
        with closing(HTTPConnection("127.0.0.1", self.redirect_port)) as connection:
            connection.request("GET", f"/?{urlencode(self.provider.authorize(url))}")
            connection.getresponse().read()

    async def token(self, *, refreshed=False):
        """Return the token that kubectl gets."""
        if refreshed:
            expire_token()
        printed = await self.run("auth token", user="alice")
        return re.findall(r"eyJ[\w.-]+", printed)[0]

    async def page_session(self):
        begun = (await self.browser.post(PROVIDER_PATH, {"step": "begin-page"})).json
        body = {"code": self.provider.authorize(begun["url"])["code"], "verifier": begun["verifier"]}
        link = await self.browser.post(PROVIDER_PATH, {"step": "redeem-page", **body})
        return (await self.browser.post("/ui/session", link.json)).json["token"]

    async def who(self, token):
        """Return the name and the provider's groups, or why the gateway refuses the token."""
        answer = await self.browser.post(WHO_AM_I, {}, **bearer(token))
        if answer.status == 401:
            return answer.json["message"]
        user = answer.json["status"]["userInfo"]
        return [user["username"], *(each for each in user["groups"] if each != "system:authenticated")]


def expire_token():
    file = Path("alice.tokens")
    file.write_text(json.dumps(json.loads(file.read_text()) | {"refresh_at": 0, "expires_at": 0}))


def advised(output):
    return re.findall("`howbectl (oidc set .*?)`", output)[0]


@pytest.fixture
def files(client, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    client.config.save(tmp_path / "admin")
    Path("ca.crt").write_bytes(CA.certificate)
    Path("secret.txt").write_text(SECRET)


@pytest.fixture
async def site(name, files, apiserver, gateway, monkeypatch):
    own = pki.issue(CA, common_name="id", organization="test", ip_addresses=["127.0.0.1"], server=True)
    context = _server_context(ClientConfig((), CA.certificate, own.certificate, own.key), ssl.CERT_NONE)
    async with gateway.https(None) as browser:
        made = Site(name, gateway, browser, apiserver)
        monkeypatch.setattr(flows, "webbrowser", made)
        monkeypatch.setattr(flows, "time", SimpleNamespace(sleep=lambda _: None))
        runner = web.ServerRunner(web.Server(made.provider.answer))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", made.port, ssl_context=context).start()
        await made.run(made.line)
        yield made
        await runner.cleanup()


@pytest.mark.parametrize("name", sorted({*LINES, *HABITS}))
async def test_the_manuals_line_lets_people_in_under_a_name_that_they_cannot_choose(site, name):
    assert await site.who(await site.page_session()) == USERS[name]
    assert f"Signed in as {USERS[name][0]}," in await site.login()
    assert await site.who(first := await site.token()) == USERS[name]
    if name == "Google":
        assert "Sign in without --device" in await site.login("--device", fails=True)
    else:
        assert f"Signed in as {USERS[name][0]}," in await site.login("--device")
    site.provider.account |= dict.fromkeys(HABITS[name].editable, "boss@example.com")
    assert await site.who(second := await site.token(refreshed=True)) == USERS[name]
    assert second != first


@pytest.mark.parametrize("name", ["Entra ID", "Authentik", "Pocket ID", "Keycloak"])
async def test_the_refusal_of_an_unverified_address_names_a_command_that_works(site, name):
    changed = await site.run("oidc set --username-claim email")
    assert ("--username-claim oid" in changed) == (name == "Entra ID")
    await site.run(advised(await site.login(fails=True)))
    assert f"Signed in as oidc:{'object-1' if name == 'Entra ID' else '1'}," in await site.login()


@pytest.mark.parametrize("name", ["Dex", "Entra ID"])
async def test_a_client_with_a_secret_is_told_what_the_device_flow_needs(site, name):
    site.provider.is_public = False
    await site.run("oidc set --client-secret-file secret.txt")
    await site.login()
    refusal = await site.login("--device", fails=True)
    assert "public" in refusal
    if name == "Dex":
        site.provider.is_public = True
        await site.run(advised(refusal))
        await site.login("--device")


@pytest.mark.parametrize("name", ["Pocket ID"])
async def test_a_wrong_secret_and_a_wrong_scope_are_named(site):
    assert "secret is not accepted" in await site.run("oidc set --client-secret-file ca.crt", fails=True)
    await site.run("oidc set --scopes offline_access")
    assert "oidc set --scopes" in await site.login(fails=True)


@pytest.mark.parametrize("name", ["Authelia"])
async def test_claims_from_user_info_end_with_their_token_and_with_the_setting(site, client, monkeypatch):
    await site.login()
    site.provider.account["groups"] = ["support"]
    assert await site.who(token := await site.token(refreshed=True)) == ["oidc:alice", "oidc:support"]
    assert (await client.access.review_token(token, ["vault"])).error
    assert "signature" in await site.who(token[:-10] + "A" * 10)
    with monkeypatch.context() as patch:
        now = CLOCK.wall()
        patch.setattr(CLOCK, "wall", lambda: now + 301)
        assert "has expired" in await site.who(token)
    await site.run("oidc set --username-claim email")
    assert "removed or changed" in await site.who(token)
    assert "Signed in as oidc:alice@example.com," in await site.login()
    site.provider.account["groups"] = [f"group-{number}" for number in range(400)]
    assert "too many groups" in await site.login(fails=True)
