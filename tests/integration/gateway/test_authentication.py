"""Tokens, users and impersonation over REST."""

from __future__ import annotations

import base64
import time

import pytest

from h9s._pb.access_pb2 import User
from h9s._pb.config_pb2 import Secret, ServiceAccount
from h9s.apiserver.rpc import user_streams
from tests.integration.apiserver.serving import CLOCK
from tests.integration.apiserver.users import allow, create_account, create_user

APP = "system:serviceaccount:default:app"
MAPS = "/api/v1/namespaces/default/configmaps"
WHO = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
TOKEN = "/api/v1/namespaces/default/serviceaccounts/app/token"
AUTHORIZATION = "/apis/authorization.k8s.io/v1"
ROUTES = (
    *(("GET", path) for path in ("/", "/apis", "/openapi/v2", "/openid/v1/jwks", "/nowhere", MAPS)),
    ("GET", f"{MAPS}?watch=1"),
    ("GET", "/api/v1/namespaces/default/pods/a/proxy"),
    ("GET", "/apis/example.com/v1/widgets"),
    ("POST", MAPS),
    ("PUT", MAPS),
)


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


@pytest.fixture
async def anonymous(gateway):
    async with gateway.https(None) as made:
        yield made


async def test_every_route_refuses_bad_tokens_and_revoked_users(gateway, client, anonymous):
    revoked, token = await create_user(client, "bob"), await create_account(client, "app")
    await client.delete(User, "bob")
    await client.delete(ServiceAccount, "app")
    async with gateway.https(revoked) as bob:
        for method, path in ROUTES:
            assert (await bob.request(method, path)).status == 401, path
            assert (await anonymous.request(method, path, headers=bearer(token))).status == 401, path
    for token, cause in (
        ("", "neither"),
        ("x", "malformed"),
        ("é", "malformed"),
        ("x" * 60_000, "longer than"),
    ):
        answer = await anonymous.get(MAPS, headers=bearer(token))
        assert (answer.status, answer.json["reason"]) == (401, "Unauthorized")
        assert cause in answer.json["message"]
    assert (await anonymous.get("/version")).status == 200


async def test_a_token_is_requested_used_reviewed_and_expires(client, https, anonymous, monkeypatch):
    await create_account(client, "app")
    created = await https.post(TOKEN, {"spec": {"expirationSeconds": 600}})
    assert (created.status, created.json["kind"]) == (201, "TokenRequest")
    token = created.json["status"]["token"]
    for path in ("/apis", "/.well-known/openid-configuration", "/openid/v1/jwks"):
        assert (await anonymous.get(path, headers=bearer(token))).status == 200, path
    assert (await anonymous.get(MAPS, headers=bearer(token))).json["message"] == (
        f'configmaps is forbidden: User "{APP}" cannot list resource "configmaps" in API group "" '
        'in the namespace "default"'
    )
    encoded = base64.urlsafe_b64encode(token.encode()).decode().rstrip("=")
    protocols = {"Sec-WebSocket-Protocol": f"base64url.bearer.authorization.k8s.io.{encoded}, channel.k8s.io"}
    assert (await anonymous.post(WHO, {}, headers=protocols)).json["status"]["userInfo"]["username"] == APP
    reviews = "/apis/authentication.k8s.io/v1/tokenreviews"
    status = (await https.post(reviews, {"spec": {"token": token}})).json["status"]
    assert status["authenticated"]
    assert status["user"]["groups"] == [
        "system:serviceaccounts",
        "system:serviceaccounts:default",
        "system:authenticated",
    ]
    assert (await anonymous.post(reviews, {"spec": {"token": token}}, headers=bearer(token))).status == 403
    monkeypatch.setattr(CLOCK, "wall", lambda: time.time() + 601)
    assert "has expired" in (await anonymous.get(MAPS, headers=bearer(token))).json["message"]
    assert "authenticated" not in (await https.post(reviews, {"spec": {"token": token}})).json["status"]


async def test_a_browser_watches_with_a_token_that_is_never_logged(client, https, anonymous, caplog):
    await create_account(client, "app")
    await allow(client, APP, "watch", "configmaps")
    token = (await https.post(TOKEN, {})).json["status"]["token"]
    encoded = base64.urlsafe_b64encode(token.encode()).decode().rstrip("=")
    protocol, path = f"base64url.bearer.authorization.k8s.io.{encoded}", f"{MAPS}?watch=1"
    async with anonymous.session.ws_connect(path, protocols=[protocol, "binary.k8s.io"]) as socket:
        assert socket.protocol == "binary.k8s.io"
    upgrade = [("Connection", "Upgrade"), ("Upgrade", "websocket")]
    for lines in ([protocol], [protocol, "binary.k8s.io"]):
        headers = [*upgrade, *(("Sec-WebSocket-Protocol", line) for line in lines)]
        assert "needs a real protocol" in (await anonymous.get(path, headers=headers)).json["message"]
    assert encoded not in caplog.text


async def test_bad_token_requests_are_told_why(client, https):
    assert (await https.post(TOKEN, {})).status == 404
    await create_account(client, "app")
    for spec, code, cause in (
        ({"expirationSeconds": 0}, 422, "less than 10 minutes"),
        ({"expirationSeconds": 2**63}, 422, "more than"),
        ({"audiences": [1]}, 400, "list of strings"),
        ({"boundObjectRef": {"kind": "Service", "name": "a"}}, 422, "a Pod, a Secret or a Node"),
        ({"boundObjectRef": {"kind": "Pod", "name": "a"}}, 404, 'pods "a" not found'),
    ):
        answer = await https.post(TOKEN, {"spec": spec})
        assert answer.status == code
        assert cause in answer.json["message"]


async def test_the_token_in_a_secret_holds_until_the_secret_is_deleted(client, https, anonymous, monkeypatch):
    secrets = "/api/v1/namespaces/default/secrets"
    metadata = {"name": "a", "annotations": {"kubernetes.io/service-account.name": "app"}}
    secret = {"metadata": metadata, "type": "kubernetes.io/service-account-token"}
    answer = await https.post(f"{secrets}?fieldValidation=Strict", secret)
    assert answer.status == 201
    assert "no token is filled in: create the service account" in answer.headers["Warning"]
    await create_account(client, "app")
    filled = await https.request("PUT", f"{secrets}/a", json=secret)
    token = base64.b64decode(filled.json["data"]["token"]).decode()
    with monkeypatch.context() as later:
        later.setattr(CLOCK, "wall", lambda: time.time() + 2**33)
        assert (await client.access.review_token(token)).user.username == APP
    assert (await anonymous.get("/apis", headers=bearer(token))).status == 200
    await client.delete(Secret, "a")
    assert "Secret 'a' was deleted" in (await anonymous.get("/apis", headers=bearer(token))).json["message"]


@pytest.mark.parametrize("end", ["revoked", "expired"])
async def test_the_watch_of_a_user_ends_with_its_certificate(gateway, client, monkeypatch, end):
    monkeypatch.setattr(user_streams, "_CHECK_SECONDS", 0.01)
    await allow(client, "bob", "watch", "configmaps", "a")
    async with gateway.https(await create_user(client, "bob", seconds=600)) as bob:
        assert (await bob.get(f"{MAPS}?watch=1")).status == 403
        async with bob.session.get(f"{MAPS}?watch=1&fieldSelector=metadata.name=a") as watch:
            assert watch.status == 200
            if end == "revoked":
                await client.delete(User, "bob")
            else:
                monkeypatch.setattr(CLOCK, "wall", lambda: time.time() + 601)
            # kopf would exit on an event of type ERROR.
            assert await watch.text() == ""
        refused = await bob.get(f"{MAPS}?watch=1&fieldSelector=metadata.name=a")
        assert refused.status == 401
        assert ("revoked" if end == "revoked" else "valid client certificate") in refused.json["message"]


async def test_a_watch_ends_without_an_event_when_its_permission_goes(gateway, client):
    await allow(client, "bob", "watch", "configmaps", "a")
    path = f"{MAPS}?watch=1&fieldSelector=metadata.name=a"
    async with gateway.https(await create_user(client, "bob")) as bob, gateway.https() as alice:
        async with bob.session.get(path) as watch:
            assert watch.status == 200
            bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
            for binding in (await alice.get(bindings)).json["items"]:
                if "bob" in (subject["name"] for subject in binding.get("subjects", [])):
                    await alice.request("DELETE", f"{bindings}/{binding['metadata']['name']}")
            assert await watch.text() == ""
        assert (await bob.get(path)).status == 403


async def test_reading_pods_is_not_enough_for_a_websocket_into_them(gateway, client):
    await allow(client, "bob", "get", "pods pods/exec")
    async with gateway.https(await create_user(client, "bob")) as bob:
        answer = await bob.get("/api/v1/namespaces/default/pods/a/exec?command=sh&stdout=1")
    assert 'cannot create resource "pods/exec"' in answer.json["message"]


async def test_impersonation(https):
    headers = [
        ("Impersonate-User", "eve"),
        ("Impersonate-Group", "a"),
        ("Impersonate-Group", "b"),
        ("Impersonate-Extra-example.com%2fTeam", "red"),
    ]
    assert (await https.post(WHO, {}, headers=headers)).json["status"]["userInfo"] == {
        "username": "eve",
        "groups": ["a", "b", "system:authenticated"],
        "extra": {"example.com/team": ["red"]},
    }
    assert (await https.get(MAPS, headers=headers)).status == 403
    assert (await https.get(MAPS, headers=headers[1:])).status == 400
    assert (await https.get(MAPS, headers={"Impersonate-User": "x" * 9000})).status == 431


async def test_reviews_of_other_users(client, https, anonymous):
    token = await create_account(client, "app")
    await allow(client, "system:authenticated", "get", "pods", kind="Group")
    attributes = {"namespace": "default", "verb": "get", "resource": "pods"}

    async def status(**user):
        review = {"spec": {"resourceAttributes": attributes, **user}}
        return (await https.post(f"{AUTHORIZATION}/subjectaccessreviews", review)).json["status"]

    assert await status(user="eve") == {"allowed": True}
    assert await status(user="system:anonymous", groups=["system:unauthenticated"]) == {"allowed": False}
    await allow(client, APP, "create", "localsubjectaccessreviews")
    review = {"spec": {"resourceAttributes": attributes, "user": "eve"}}
    for path, code in (
        ("namespaces/default/localsubjectaccessreviews", 201),
        ("namespaces/other/localsubjectaccessreviews", 422),
        ("subjectaccessreviews", 403),
    ):
        assert (await anonymous.post(f"{AUTHORIZATION}/{path}", review, headers=bearer(token))).status == code
