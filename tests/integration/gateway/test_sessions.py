"""Sign-in links and sessions, through gateways."""

from __future__ import annotations

import asyncio
import json
from datetime import datetime

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s._pb.access_pb2 import Delegation, RequestInfo, User, UserInfo
from h9s._pb.coordination_pb2 import Lease
from h9s.api.access.sessions import LINK_SECONDS, SESSION_SECONDS
from h9s.apiserver.auth import session_leases, sessions
from h9s.client import operations
from h9s.errors import ForbiddenError, UnavailableError
from h9s.monitoring.certificates import CertificateInfo
from tests.integration.apiserver.serving import CLOCK
from tests.integration.apiserver.users import allow, client_with, create_account, create_user
from tests.integration.gateway.serving import serving_gateway
from tests.integration.gateway.signing_in import CONFIG_MAPS, WHO_AM_I, bearer
from tests.integration.gateway.signing_in import apiserver as apiserver
from tests.integration.gateway.signing_in import browser as browser
from tests.integration.gateway.signing_in import later as later
from tests.waiting import until

SESSION = "/ui/session"
SYSTEM = "h9s-system"


async def new_code(client):
    return (await client.sessions.create_link()).code


async def sign_in(browser, client):
    answer = await browser.post(SESSION, {"code": await new_code(client)})
    assert answer.status == 201, answer.body
    return answer.json["token"]


async def refusal_of(browser, code):
    answer = await browser.post(SESSION, {"code": code})
    assert answer.status == 401, answer.body
    return answer.json["message"]


async def lease_of(client, code):
    return await client.get(Lease, session_leases.name_for(code), SYSTEM)


async def leases(client):
    return (await client.list(Lease, SYSTEM, label_selector=session_leases.LABEL)).items


async def test_an_administrator_signs_in_once_and_out_on_any_gateway(apiserver, client, browser):
    code = await new_code(client)
    answer = await browser.post(SESSION, {"code": code})
    assert (answer.status, answer.headers["Cache-Control"]) == (201, "no-store")
    ends_in = datetime.fromisoformat(answer.json["expirationTimestamp"]).timestamp() - CLOCK.wall()
    assert SESSION_SECONDS - 600 < ends_in <= SESSION_SECONDS
    session = bearer(answer.json["token"])
    async with serving_gateway(apiserver) as second, second.https(None) as elsewhere:
        assert "has been used" in await refusal_of(elsewhere, code)
        user = (await elsewhere.post(WHO_AM_I, {}, **session)).json["status"]["userInfo"]
        assert (user["username"], user["groups"][0]) == ("root", pki.ROLE_ADMIN)
        assert (await browser.post(CONFIG_MAPS, {"metadata": {"name": "a"}}, **session)).status == 201
        assert (await elsewhere.request("DELETE", SESSION, **session)).status == 204
    # The gateway still has the stream of this session's commits.
    for answer in (
        await browser.post(CONFIG_MAPS, {"metadata": {"name": "b"}}, **session),
        await browser.get(CONFIG_MAPS, **session),
    ):
        assert (answer.status, answer.json["message"]) == (
            401,
            "the session of 'root' has ended: sign in again",
        )
    await refusal_of(browser, code)
    assert not await leases(client)
    assert (await browser.request("DELETE", SESSION, **session)).status == 204


async def test_of_many_at_once_one_signs_in(client, browser):
    code = await new_code(client)
    answers = await asyncio.gather(*(browser.post(SESSION, {"code": code}) for _ in range(8)))
    assert sorted(each.status for each in answers) == [201, *[401] * 7]


async def test_signing_in_succeeds_if_the_leader_cannot_tell_the_outcome(
    apiserver, client, browser, monkeypatch
):
    code, submit = await new_code(client), apiserver.store.submit
    lost: list[object] = []

    def lose_outcome(transaction, on_outcome):
        if lost or not any("/session-" in each.key for each in transaction.mutations):
            return submit(transaction, on_outcome)
        lost.append(transaction)
        return submit(transaction, lambda _: on_outcome(UnavailableError("the leadership is lost")))

    monkeypatch.setattr(apiserver.store, "submit", lose_outcome)
    answer = await browser.post(SESSION, {"code": code})
    assert (answer.status, len(lost)) == (201, 1)
    assert (await browser.get(CONFIG_MAPS, **bearer(answer.json["token"]))).status == 200
    assert "has been used" in await refusal_of(browser, code)


async def test_a_session_has_the_rights_of_its_user_until_that_is_revoked(client, browser):
    credential = await create_user(client, "bob", "dev")
    await allow(client, "dev", "list", "configmaps", kind="Group")
    async with client_with(client, credential) as bob:
        session, unused = bearer(await sign_in(browser, bob)), await new_code(bob)
    assert (await browser.get(CONFIG_MAPS, **session)).status == 200
    assert (await browser.get("/api/v1/secrets", **session)).status == 403
    await client.delete(User, "bob")
    await create_user(client, "bob", "dev")
    assert "has been revoked" in (await browser.get(CONFIG_MAPS, **session)).json["message"]
    assert "has been revoked" in await refusal_of(browser, unused)


@pytest.mark.parametrize("end", ["sign out", "delete the lease", "expire"])
async def test_the_watches_of_an_administrator_end_with_the_session(client, browser, later, end):
    token = await sign_in(browser, client)
    async with browser.session.get(f"{CONFIG_MAPS}?watch=1", **bearer(token)) as watch:
        assert watch.status == 200
        if end == "sign out":
            await browser.request("DELETE", SESSION, **bearer(token))
        elif end == "expire":
            later(SESSION_SECONDS)
        else:
            (lease,) = await leases(client)
            lease.metadata.finalizers.append("example.com/keep")
            await client.update(lease)
            await client.delete(Lease, lease.metadata.name, SYSTEM)
        async with asyncio.timeout(scaled(30)):
            await watch.read()
    assert (await browser.get(f"{CONFIG_MAPS}?watch=1", **bearer(token))).status == 401


async def test_a_session_ends_with_the_certificate_that_made_it(client, browser):
    credential = await create_user(client, "bob", seconds=600)
    async with client_with(client, credential) as bob:
        link = await bob.sessions.create_link()
    answer = await browser.post(SESSION, {"code": link.code})
    ends_at = datetime.fromisoformat(answer.json["expirationTimestamp"]).timestamp()
    assert ends_at == link.expires_at.seconds == CertificateInfo.of(credential.certificate).not_after


async def test_links_and_sessions_expire_and_are_removed(apiserver, client, browser, later):
    code, session = await new_code(client), bearer(await sign_in(browser, client))
    later(LINK_SECONDS)
    assert "has expired" in await refusal_of(browser, code)
    await apiserver.server._sessions.remove_expired()
    assert [each.metadata.labels[session_leases.LABEL] for each in await leases(client)] == ["session"]
    assert (await browser.get(CONFIG_MAPS, **session)).status == 200
    later(SESSION_SECONDS)
    assert "has expired" in (await browser.get(CONFIG_MAPS, **session)).json["message"]
    await apiserver.server._sessions.remove_expired()
    assert not await leases(client)


async def test_too_many_links_displace_the_users_own_links_first(apiserver, client, browser, monkeypatch):
    monkeypatch.setattr(sessions, "MAX_PER_USER", 3)
    session = bearer(await sign_in(browser, client))
    async with apiserver.client("other") as other:
        of_other = await new_code(other)
    codes = [await new_code(client) for _ in range(5)]
    assert len(await leases(client)) == 4
    assert (await browser.get(CONFIG_MAPS, **session)).status == 200
    for code in (of_other, codes[-1]):
        assert (await browser.post(SESSION, {"code": code})).status == 201


async def test_only_the_owner_of_a_certificate_gets_a_link(apiserver, client, browser):
    token = await sign_in(browser, client)
    for role in (pki.ROLE_NODE, pki.ROLE_COMPONENT, pki.ROLE_REPLICA, pki.ROLE_GATEWAY):
        async with apiserver.client("x", role) as other:
            with pytest.raises(ForbiddenError):
                await new_code(other)
    with pytest.raises(ForbiddenError, match="impersonates"):
        await new_code(client.delegated(Delegation(impersonate=UserInfo(username="bob"))))
    async with apiserver.client("g1", pki.ROLE_GATEWAY) as gateway:
        with pytest.raises(ForbiddenError, match="through a gateway"):
            await new_code(gateway.delegated(Delegation(token=token)))
    with pytest.raises(ForbiddenError, match="not a gateway"):
        await client.sessions.sign_in(await new_code(client), RequestInfo())


async def test_writing_leases_makes_no_link(apiserver, client, browser):
    code = await new_code(client)
    link = await lease_of(client, code)
    signed = link.metadata.annotations[session_leases.SIGNED_LINK]
    assert (await browser.get(CONFIG_MAPS, **bearer(signed))).status == 401
    now = int(CLOCK.wall())
    for own_code, text in (("copied", signed), ("unsigned", "")):
        name = session_leases.name_for(own_code)
        own = session_leases.for_link(
            name, holder="admin/root", signed_link=text, now=now, expires_at=now + 60
        )
        with pytest.raises(ForbiddenError):
            await client.create(own)
        # Apiservers of the previous version let it be created.
        await apiserver.server._sessions._committer.commit_own(operations.create(own), timeout=scaled(30))
        assert "no trusted CA has signed" in await refusal_of(browser, own_code)
    assert (await browser.post(SESSION, {"code": code})).status == 201
    link.metadata.ClearField("resource_version")
    await client.update(link)
    assert "has been used" in await refusal_of(browser, code)


async def test_signing_out_leaves_other_tokens_alone(client, browser):
    token = await create_account(client, "robot")
    for each in (token, "nonsense"):
        assert (await browser.request("DELETE", SESSION, **bearer(each))).status == 204
    assert not (await client.access.review_token(token)).error


async def test_bad_requests_are_refused(browser):
    for body, status in [
        (b"", 400),
        (b"[]", 400),
        (b'{"code": 1}', 400),
        (b'{"code": "\\ud800"}', 400),
        (b'{"code": ""}', 401),
        ('{"code": "ü\\u0000"}'.encode(), 401),
        (b'{"code": "%b"}' % (b"a" * 2000), 413),
    ]:
        assert (await browser.request("POST", SESSION, data=body)).status == status, body
    assert (await browser.get(SESSION)).status == 405
    assert (await browser.request("DELETE", SESSION)).status == 401


async def test_an_administrators_session_needs_no_majority(apiserver, client, browser, monkeypatch):
    token = await sign_in(browser, client)

    async def no_leader(*, timeout):
        raise UnavailableError("there is no leader")

    monkeypatch.setattr(apiserver.store, "read_barrier", no_leader)
    await asyncio.sleep(0.6)
    async with apiserver.client("g1", pki.ROLE_GATEWAY) as gateway:
        assert (
            await gateway.delegated(Delegation(token=token)).cluster_status(timeout=scaled(10))
        ).replica_id


async def test_sign_ins_are_audited_and_no_secret_is_kept(client, browser, tmp_path, caplog):
    caplog.set_level("DEBUG")
    code = await new_code(client)
    token = (await browser.post(SESSION, {"code": code}, headers={"User-Agent": "Browser"})).json["token"]
    await refusal_of(browser, code)
    backup = b"".join([record async for record in client.backup()])
    await browser.request("DELETE", SESSION, **bearer(token))
    log = tmp_path / "audit.log"

    def events():
        lines = map(json.loads, log.read_text().splitlines(keepends=True))
        return [each for each in lines if each.get("resource") in ("signinlinks", "sessions")]

    await until(lambda: log.exists() and log.read_text().endswith("\n") and len(events()) == 4)
    name = session_leases.name_for(code)
    assert [(e["verb"], e["resource"], e.get("user"), e.get("name"), e["outcome"]) for e in events()] == [
        ("create", "signinlinks", "root", name, "OK"),
        ("create", "sessions", "root", name, "OK"),
        ("create", "sessions", None, None, "Unauthenticated"),
        ("delete", "sessions", "root", name, "OK"),
    ]
    assert [events()[1][key] for key in ("gateway", "source", "userAgent")] == ["g1", "127.0.0.1", "Browser"]
    assert name.encode() in backup
    kept = backup + log.read_bytes() + caplog.text.encode()
    assert code.encode() not in kept
    assert token.rpartition(".")[2].encode() not in kept


async def test_a_deleted_lease_cannot_be_put_back_to_use_its_link_again(apiserver, client, browser):
    code = await new_code(client)
    link = await lease_of(client, code)
    token = (await browser.post(SESSION, {"code": code})).json["token"]
    await browser.request("DELETE", SESSION, **bearer(token))
    named = {"kind": "Lease", "namespace": SYSTEM, "name": link.metadata.name}
    undo = {"spec": {"toRevision": int(link.metadata.resource_version), "objects": [named]}}
    answer = await browser.post("/apis/h9s.io/v1/undos", undo, **bearer(await sign_in(browser, client)))
    await refusal_of(browser, code)
    assert (answer.status, "howbectl web" in answer.json["message"]) == (403, True)
    link.metadata.ClearField("resource_version")
    async with apiserver.client("scheduler", pki.ROLE_COMPONENT) as scheduler:
        with pytest.raises(ForbiddenError, match="sign-in links"):
            await scheduler.create(link)
    link.metadata.name = "session-store"
    await client.create(link)


async def test_a_refused_token_is_audited_with_its_origin_also_for_computed_resources(browser, tmp_path):
    assert (await browser.get("/apis/h9s.io/v1/history", **bearer("nonsense"))).status == 401
    log = tmp_path / "audit.log"

    def refusals():
        return [line for line in log.read_text().split("\n")[:-1] if "Unauthenticated" in line]

    await until(lambda: log.exists() and bool(refusals()))
    event = json.loads(refusals()[0])
    assert (event.get("gateway"), event["source"]) == ("g1", "127.0.0.1")
