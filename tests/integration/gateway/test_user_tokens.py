"""A User's token through the REST API."""

from __future__ import annotations

import pytest

USERS = "/apis/h9s.io/v1/users"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
WHO = "/apis/authentication.k8s.io/v1/selfsubjectreviews"


@pytest.fixture
async def anonymous(gateway):
    async with gateway.https(None) as made:
        yield made


async def create_user(https, name: str) -> dict[str, str]:
    """Create a User, and return the headers with a token of it."""
    assert (await https.post(USERS, {"metadata": {"name": name}})).status == 201
    created = await https.post(f"{USERS}/{name}/token", {"spec": {"expirationSeconds": 86_400}})
    assert (created.status, created.json["metadata"]) == (201, {"name": name})
    return {"Authorization": f"Bearer {created.json['status']['token']}"}


async def test_a_token_ends_with_its_user_even_if_the_name_is_used_again(https, anonymous):
    old = await create_user(https, "bob")
    assert (await anonymous.post(WHO, {}, headers=old)).json["status"]["userInfo"]["username"] == "bob"
    await https.request("DELETE", f"{USERS}/bob")
    assert (await https.post(f"{USERS}/bob/token", {})).status == 404
    new = await create_user(https, "bob")
    refused = await anonymous.post(WHO, {}, headers=old)
    assert refused.status == 401
    assert "revoked and created again" in refused.json["message"]
    assert (await anonymous.post(WHO, {}, headers=new)).status == 201


async def test_a_token_needs_a_permission_and_that_of_another_user_also_impersonation(https, anonymous):
    bob = await create_user(https, "bob")
    await create_user(https, "boss")
    assert (await anonymous.post(f"{USERS}/bob/token", {}, headers=bob)).status == 403

    rule = {"verbs": ["create"], "apiGroups": ["h9s.io"], "resources": ["users/token"]}
    await https.post(f"{RBAC}/clusterroles", {"metadata": {"name": "tokens"}, "rules": [rule]})
    binding = {
        "metadata": {"name": "tokens"},
        "roleRef": {"kind": "ClusterRole", "name": "tokens"},
        "subjects": [{"kind": "User", "name": "bob"}],
    }
    await https.post(f"{RBAC}/clusterrolebindings", binding)
    assert (await anonymous.post(f"{USERS}/bob/token", {}, headers=bob)).status == 201
    refused = await anonymous.post(f"{USERS}/boss/token", {}, headers=bob)
    assert refused.status == 403
    assert "impersonate" in refused.json["message"]
