"""ID tokens at a gateway and over gRPC, with a provider that the tests control."""

# ruff: noqa: F811  the fixtures are imported

from __future__ import annotations

import asyncio
import json
import random
import ssl
from contextlib import aclosing
from dataclasses import replace
from urllib.parse import parse_qsl, urlsplit

import pytest
from aiohttp import web

from cluster.slowness import scaled
from h9s import pki
from h9s._pb.access_pb2 import AskProviderRequest
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s.api.access.oidc import NAMESPACE, PROVIDER_PATH, SECRET_NAME
from h9s.apiserver.oidc import http
from h9s.apiserver.rpc.providers import MAX_STEPS_OF_A_NETWORK
from h9s.cli.login.gateways import Gateways
from h9s.cli.resources.settings import apply_settings
from h9s.cli.root import howbectl
from h9s.cli.session import Session
from h9s.client import Client
from h9s.client.cluster.settings import read_settings
from h9s.config import ClientConfig
from h9s.errors import CommandError, ForbiddenError, InvalidError, RefusedError, UnauthenticatedError
from h9s.gateway.tls import _server_context
from h9s.settings.document import as_yaml
from h9s.settings.table import Oidc
from tests.id_tokens import Issuer
from tests.integration.apiserver.serving import CA, CLOCK, PATIENT
from tests.integration.apiserver.users import allow, create_account, create_user, named
from tests.integration.gateway.serving import gateway_config
from tests.integration.gateway.signing_in import (
    CONFIG_MAPS,
    apiserver,  # noqa: F401
    bearer,
    browser,  # noqa: F401
    later,  # noqa: F401
)
from tests.integration.ports import free_ports
from tests.waiting import expiring, until


class Provider(Issuer):
    """Gives a token for any code."""

    def __init__(self, port: int) -> None:
        super().__init__(f"https://127.0.0.1:{port}")
        self.setting = Oidc(self.url, "h9s", ca=CA.certificate.decode())
        self.nonce, self.requests = "", 0
        self.override: web.Response | None = None
        self.is_answering = asyncio.Event()
        self.is_answering.set()

    async def answer(self, request: web.BaseRequest) -> web.Response:
        self.requests += 1
        await self.is_answering.wait()
        if self.override is not None:
            return self.override
        if request.method == "GET":
            return web.json_response(self.document(request.path))
        if (await request.post()).get("code") == "trial":
            return web.json_response({"error": "invalid_grant"}, status=400)
        return web.json_response({"id_token": self.sign(CLOCK.wall(), nonce=self.nonce)})


@pytest.fixture
async def provider(client):
    port = free_ports(1)[0]
    made = Provider(port)
    own = pki.issue(CA, common_name="id", organization="test", ip_addresses=["127.0.0.1"], server=True)
    context = _server_context(ClientConfig((), CA.certificate, own.certificate, own.key), ssl.CERT_NONE)
    runner = web.ServerRunner(web.Server(made.answer))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", port, ssl_context=context).start()
    await client.create(Secret(metadata=named(SECRET_NAME, NAMESPACE), data=made.setting.data()))
    await allow(client, "oidc:shop", "list watch create", "configmaps", kind="Group")
    yield made
    made.is_answering.set()
    await runner.cleanup()


@pytest.fixture
async def login(apiserver, browser, provider):
    """The configuration that `howbectl login` would write, with its token."""
    key, request = pki.make_csr("any")
    body = {"step": "refresh", "code": "any", "certificateSigningRequest": request.decode()}
    answer = (await browser.post(PROVIDER_PATH, body)).json
    ca, certificate = answer["ca"].encode(), answer["certificate"].encode()
    return ClientConfig((apiserver.address,), ca, certificate, key, id_token=lambda: answer["idToken"])


def client_of(config: ClientConfig) -> Client:
    return Client(config, clock=CLOCK, rng=random.Random(), retry=PATIENT, name="test")


async def page_session(browser, provider) -> str:
    begun = (await browser.post(PROVIDER_PATH, {"step": "begin-page", "redirectUri": "https://h/ui/"})).json
    provider.nonce = dict(parse_qsl(urlsplit(begun["url"]).query))["nonce"]
    link = await browser.post(PROVIDER_PATH, {"step": "redeem-page", "verifier": begun["verifier"]})
    assert link.json.keys() == {"code"}
    return str((await browser.post("/ui/session", link.json)).json["token"])


async def test_an_id_token_is_a_bearer_token(client, browser, provider, later):
    token = provider.sign(CLOCK.wall())
    assert (await browser.get(CONFIG_MAPS, **bearer(token))).status == 200
    assert (await browser.get("/api/v1/secrets", **bearer(token))).status == 403
    user = (await client.access.review_token(token)).user
    assert (user.username, user.groups) == ("oidc:alice@example.com", ["oidc:shop", "system:authenticated"])
    assert (await client.access.review_token(token, ["vault"])).error
    assert (
        await browser.get(CONFIG_MAPS, **bearer(Issuer("https://other").sign(CLOCK.wall())))
    ).status == 401
    assert provider.requests == 2
    later(301)
    assert "has expired" in (await browser.get(CONFIG_MAPS, **bearer(token))).json["message"]


async def test_the_certificate_of_a_login_counts_only_with_an_id_token(client, login):
    async with client_of(login) as alice:
        assert (await alice.access.identify()).username == "oidc:alice@example.com"
        with pytest.raises(ForbiddenError, match="with an ID token"):
            await alice.sessions.create_link()
        with pytest.raises(ForbiddenError, match="renew"):
            await alice.certificates.renew(pki.make_csr("any")[1])
    own_token = await create_account(client, "robot")
    for id_token in (None, lambda: own_token):
        async with client_of(replace(login, id_token=id_token)) as nobody:
            with pytest.raises(UnauthenticatedError, match="no ID token"):
                await nobody.access.identify()


async def test_a_stream_outlasts_its_token_but_not_the_provider(client, browser, provider, later):
    token, session = provider.sign(CLOCK.wall()), await page_session(browser, provider)
    async with browser.session.get(CONFIG_MAPS, params={"watch": "1"}, **bearer(token)) as watch:
        later(400)
        await client.create(ConfigMap(metadata=named("late", "default")))
        events = (json.loads(line) async for line in watch.content)
        async with aclosing(events):
            while (await anext(events))["object"]["metadata"].get("name") != "late":
                pass
            assert (await browser.get(CONFIG_MAPS, **bearer(session))).status == 200
            await client.delete(Secret, SECRET_NAME, NAMESPACE)
            assert not [each async for each in events]
    assert "removed or changed" in (await browser.get(CONFIG_MAPS, **bearer(session))).json["message"]
    assert (await browser.get(CONFIG_MAPS, **bearer(provider.sign(CLOCK.wall())))).status == 401
    assert (await browser.get(PROVIDER_PATH)).json == {}


async def test_writes_go_on_with_the_next_token_only(provider, login, later):
    tokens = [provider.sign(CLOCK.wall())]
    async with client_of(replace(login, id_token=lambda: tokens[-1])) as alice:
        await asyncio.gather(*(alice.create(ConfigMap(metadata=named(f"c{n}", "default"))) for n in range(9)))
        later(301)
        with pytest.raises(UnauthenticatedError, match="expired"):
            await alice.create(ConfigMap(metadata=named("late", "default")))
        tokens.append(provider.sign(CLOCK.wall()))
        await alice.create(ConfigMap(metadata=named("late", "default")))


async def test_a_provider_that_hangs_holds_up_only_its_own_users(https, browser, provider, monkeypatch):
    monkeypatch.setattr(http, "TIMEOUT_SECONDS", scaled(600))
    provider.is_answering.clear()
    waiting = asyncio.create_task(browser.get(CONFIG_MAPS, **bearer(provider.sign(CLOCK.wall()))))
    await until(lambda: provider.requests)
    assert (await https.get(CONFIG_MAPS)).status == 200
    assert (await browser.get(PROVIDER_PATH)).json == {"issuer": provider.url}
    provider.is_answering.set()
    assert (await waiting).status == 200


async def test_one_network_cannot_take_all_places_at_the_provider(apiserver, provider, monkeypatch):
    monkeypatch.setattr(http, "TIMEOUT_SECONDS", scaled(600))
    async with client_of(gateway_config(apiserver.address)) as gateway:

        async def refresh(source: str) -> str:
            request = AskProviderRequest(step="refresh", code="any")
            request.request.source_address = source
            return (await gateway.sessions.ask_provider(request)).id_token

        assert await refresh("2001:db8::1")
        provider.is_answering.clear()
        provider.requests = 0
        sources = [*(f"2001:db8::{number}" for number in range(MAX_STEPS_OF_A_NETWORK)), "192.0.2.1"]
        waiting = asyncio.gather(*map(refresh, sources))
        await until(lambda: provider.requests == len(sources))
        with pytest.raises(RefusedError, match="from your address"):
            await refresh("2001:db8::ff")
        provider.is_answering.set()
        assert all(await waiting)
        assert await refresh("2001:db8::ff")


async def test_a_login_at_the_apiservers_port_is_told_the_right_one(client):
    for ca, told in ((CA, "but is not a gateway: .* 7404"), (pki.create_ca("other"), "not trusted .* --ca")):
        with pytest.raises(CommandError, match=told):
            await asyncio.to_thread(Gateways(client.config.servers, ca.certificate).ask, "begin")


async def test_a_trial_names_the_fault(client, provider, monkeypatch):
    async def refuses(message: str, **changes) -> None:
        with pytest.raises(RefusedError, match=message):
            await client.sessions.try_provider(replace(provider.setting, **changes).data())

    assert "no device flow" in (await client.sessions.try_provider(provider.setting.data())).warnings[0]
    await refuses("is not trusted .*oidc set --ca", ca=pki.create_ca("other").certificate.decode())
    await refuses("not a list of certificates", ca="text")
    provider.override = web.Response(status=302, headers={"Location": f"{provider.url}/keys"})
    await refuses("status 302")
    provider.override = web.Response(body=bytes(http.MAX_ANSWER_BYTES + 1))
    await refuses("more than")
    provider.override = None
    provider.is_answering.clear()
    monkeypatch.setattr(http, "TIMEOUT_SECONDS", expiring(0.05))
    await refuses("did not respond")


async def test_writing_secrets_is_not_enough_to_set_the_provider(apiserver, gateway, client):
    secret = Secret(metadata=named(SECRET_NAME, NAMESPACE))
    await allow(client, "eve", "create", "secrets")
    async with await apiserver.user(client, "eve") as eve:
        with pytest.raises(ForbiddenError, match="identityproviders"):
            await eve.create(secret)
    async with gateway.https(await create_user(client, "mallory")) as mallory:
        await allow(client, "mallory", "create", "secrets")
        answer = await mallory.post(
            f"/api/v1/namespaces/{NAMESPACE}/secrets", {"metadata": {"name": SECRET_NAME}}
        )
        assert (answer.status, "identityproviders" in answer.json["message"]) == (403, True)


async def test_the_setting_is_not_changed_in_place(client, provider):
    secret = await client.get(Secret, SECRET_NAME, NAMESPACE)
    secret.metadata.labels["team"] = "ops"
    secret = await client.update(secret)
    secret.string_data.update(dict.fromkeys(secret.data, "other"))
    with pytest.raises(InvalidError, match="howbectl oidc set"):
        await client.update(secret)


async def test_a_providers_user_can_change_the_setting(client, browser, provider, login, tmp_path, capsys):
    await allow(client, "oidc:shop", "*", "*", kind="Group")
    session = await page_session(browser, provider)
    replace(login, login=("127.0.0.1:1",)).save(tmp_path / "config")
    tokens = {"id_token": login.id_token(), "refresh_token": "", "refresh_at": 2**32, "expires_at": 2**32}
    (tmp_path / "config.tokens").write_text(json.dumps(tokens))

    def run(*arguments: str) -> object:
        with pytest.raises(SystemExit) as ended:
            howbectl.main(["--config", str(tmp_path / "config"), *arguments], obj=Session())
        return ended.value.code

    assert await asyncio.to_thread(run, "oidc", "set", "--username-prefix=system:") == 1
    assert (await browser.get(CONFIG_MAPS, **bearer(session))).status == 200
    assert await asyncio.to_thread(run, "oidc", "set", "--username-prefix=corp:") == 0
    assert (await browser.get(CONFIG_MAPS, **bearer(session))).status == 401
    assert await asyncio.to_thread(run, "oidc", "show") == 0
    assert capsys.readouterr().out.count("corp:<email>") == 2


async def test_a_document_of_settings_changes_the_provider_only_after_a_trial(client, browser, provider):
    await allow(client, "oidc:shop", "*", "*", kind="Group")
    session = await page_session(browser, provider)
    printed = as_yaml(await read_settings(client))
    await apply_settings(client, printed)
    with pytest.raises(InvalidError, match=r"oidc: .*certificate"):
        await apply_settings(client, "oidc: {ca: null}")
    assert (await browser.get(CONFIG_MAPS, **bearer(session))).status == 200
    await apply_settings(client, printed.replace("usernamePrefix: 'oidc:'", "usernamePrefix: 'corp:'"))
    assert (await browser.get(CONFIG_MAPS, **bearer(session))).status == 401
    stored = await client.get(Secret, SECRET_NAME, NAMESPACE)
    assert Oidc.of(stored) == replace(provider.setting, username_prefix="corp:")


async def test_sign_ins_are_audited_without_tokens(browser, provider, login, tmp_path):
    assert (await browser.post(PROVIDER_PATH, {"step": "redeem", "verifier": "other"})).status == 401
    for body in ({"step": "other"}, {"step": 1}, {"request": "forged"}):
        assert (await browser.post(PROVIDER_PATH, body)).status in (400, 422)
    log = tmp_path / "audit.log"
    await until(lambda: log.exists() and "nonce" in log.read_text())
    signed_in, _ = [line for line in log.read_text().splitlines() if '"logins"' in line]
    assert "oidc:alice@example.com" in signed_in
    assert login.id_token().rpartition(".")[2] not in log.read_text()
