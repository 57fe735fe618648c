"""Past values of Secrets, failed sign-ins, and an Undo by kubectl, for users who are no administrators."""

from __future__ import annotations

import asyncio
import json

import pytest

from h9s._pb import api_pb2, config_pb2, history_pb2
from h9s.apiserver.auth.failed_sign_ins import BURST
from h9s.client import operations
from h9s.errors import ForbiddenError
from tests.integration.apiserver.users import allow, client_with, create_user, named
from tests.kubernetes.tools import kubectl

SECRETS = "/api/v1/namespaces/default/secrets"
KEY = api_pb2.ObjectKey(kind="Secret", namespace="default")


async def test_past_values_need_their_own_right(client, gateway):
    then, token = await change_and_delete_secrets(client)
    credential = await create_user(client, "eve")
    await allow(client, "eve", "get list watch", "secrets history")

    async with client_with(client, credential) as eve, gateway.https(credential) as https:
        exact = await check_the_right_to_history_shows_no_past_value(then, token, eve, https)
        await check_the_right_to_secret_history_shows_them(client, then, token, eve, https, exact)


async def change_and_delete_secrets(client):
    for name in "abc":
        secret = config_pb2.Secret(metadata=named(name, "default"), data={"k": b"former"})
        secret.metadata.annotations["copy"] = "former"
        await client.create(secret)
    then = (await client.cluster_status()).revision
    token = (await client.stored.page(api_pb2.ListRequest(key=KEY, limit=1))).continue_token
    await client.update(config_pb2.Secret(metadata=named("b", "default"), data={"k": b"new"}))
    await client.delete(config_pb2.Secret, "c", "default")
    await client.delete(config_pb2.Secret, "a", "default")
    return then, token


async def check_the_right_to_history_shows_no_past_value(then, token, eve, https):
    answers = await read_the_past(then, token, eve)
    assert [b"former" in each.SerializeToString() for each in answers] == [False] * 5
    types = [api_pb2.WatchEvent.Type.Name(each.type) for each in answers[0].events]
    assert types == ["MODIFIED", "DELETED", "DELETED"]
    assert [b"new" in each.value.value for each in answers[1].objects] == [True]
    with pytest.raises(ForbiddenError, match="secrethistory"):
        await eve.get(config_pb2.Secret, "b", "default", revision=then)
    exact = {"resourceVersion": then, "resourceVersionMatch": "Exact"}
    assert (await https.get(SECRETS, params=exact)).status == 410
    return exact


async def check_the_right_to_secret_history_shows_them(client, then, token, eve, https, exact):
    await allow(client, "eve", "get", "secrethistory")
    assert [b"former" in each.SerializeToString() for each in await read_the_past(then, token, eve)] == [
        True
    ] * 5
    assert (await https.get(SECRETS, params=exact)).status == 200


async def read_the_past(then, token, eve):
    watch = eve.stored.watch(api_pb2.WatchRequest(key=KEY, after_revision=1, previous=True))
    events = await anext(watch)
    await watch.aclose()
    diff = history_pb2.DiffRequest(from_revision=then, filter=history_pb2.HistoryFilter())
    return [
        events,
        await eve.stored.page(api_pb2.ListRequest(key=KEY, continue_token=token)),
        await eve.stored.page(
            api_pb2.ListRequest(key=api_pb2.ObjectKey(kind="Secret"), revision=then, permitted_only=True)
        ),
        await eve.history.revisions_page(history_pb2.RevisionsRequest(key=KEY)),
        await eve.history.differences_page(diff),
    ]


async def test_a_repeated_request_id_shows_no_past_value(client, monkeypatch):
    await client.create(config_pb2.Secret(metadata=named("a", "default"), data={"k": b"former"}))
    credential = await create_user(client, "eve")
    await allow(client, "eve", "create", "configmaps")
    async with client_with(client, credential) as eve:
        request_id = eve._request_ids.new()
        monkeypatch.setattr(eve._request_ids, "new", lambda: request_id)
        await eve.create(config_pb2.ConfigMap(metadata=named("a", "default")))

        async def shows_value():
            answer = await eve.commit([operations.check(config_pb2.Secret, "a", "default")])
            return b"former" in answer.SerializeToString()

        await allow(client, "eve", "get", "secrets")
        assert await shows_value()
        await client.update(config_pb2.Secret(metadata=named("a", "default"), data={"k": b"new"}))
        assert not await shows_value()
        await allow(client, "eve", "get", "secrethistory")
        assert await shows_value()


async def test_failed_sign_ins_are_limited_and_lock_nobody_out(client, gateway):
    await create_user(client, "eve")
    token = (await client.access.create_token("eve", "")).token
    async with gateway.https(None) as https:
        for attempt in (
            lambda: https.get("/api", headers={"Authorization": "Bearer wrong"}),
            lambda: https.post("/ui/session", {"code": "0" * 32}),
        ):
            answers = [await attempt() for _ in range(2 * BURST)]
            assert {each.status for each in answers[:BURST]} == {401}
            assert "2" in {each.headers["Retry-After"] for each in answers if each.status == 429}
        assert (await https.get("/api", headers={"Authorization": f"Bearer {token}"})).status == 200
        code = (await client.sessions.create_link()).code
        assert (await https.post("/ui/session", {"code": code})).status == 201


async def test_kubectl_creates_an_undo_without_reading_definitions(client, gateway, tmp_path):
    made = await client.create(config_pb2.ConfigMap(metadata=named("a", "default"), data={"k": "1"}))
    await client.update(config_pb2.ConfigMap(metadata=named("a", "default"), data={"k": "2"}))
    kubeconfig = gateway.write_kubeconfig(tmp_path / "kubeconfig", await create_user(client, "eve"))
    await allow(client, "eve", "get update", "configmaps history")
    objects = [{"kind": "ConfigMap", "namespace": "default", "name": "a"}]
    spec = {"toRevision": int(made.metadata.resource_version), "objects": objects}
    (tmp_path / "undo").write_text(json.dumps({"apiVersion": "h9s.io/v1", "kind": "Undo", "spec": spec}))
    options = (f"--kubeconfig={kubeconfig}", f"--cache-dir={tmp_path}")
    process = await asyncio.create_subprocess_exec(kubectl(), *options, "create", "-f", tmp_path / "undo")
    assert await process.wait() == 0
    assert (await client.get(config_pb2.ConfigMap, "a", "default")).data == {"k": "1"}
