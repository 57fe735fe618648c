"""Reviews say what the apiservers really allow."""

from __future__ import annotations

from collections.abc import Awaitable

import pytest

from h9s import pki
from h9s._pb import cluster_pb2, config_pb2, core_pb2, meta_pb2, network_pb2
from h9s._pb.cluster_pb2 import ResourceAccess
from h9s.api.kinds import kind_of
from h9s.client import operations
from h9s.errors import ForbiddenError, NotFoundError
from tests.integration.apiserver.serving import CA

WHO = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
ACCESS = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
RULES = "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews"
OF_PATH = {"spec": {"nonResourceAttributes": {"path": "/version", "verb": "get"}}}


async def test_who_am_i(https):
    answer = await https.post(WHO, {"kind": "SelfSubjectReview", "status": {"userInfo": {"username": "bob"}}})
    assert answer.status == 201
    assert answer.json["status"]["userInfo"] == {
        "username": "alice",
        "groups": ["h9s:admin", "system:masters", "system:authenticated"],
    }


async def test_what_an_admin_may_do(https):
    async def status(**attributes: str):
        return (await https.post(ACCESS, {"spec": {"resourceAttributes": attributes}})).json["status"]

    assert await status(verb="create", resource="pods", subresource="exec") == {"allowed": True}
    assert await status(verb="*", resource="*") == {"allowed": True}
    assert await status(verb="*", group="*", resource="*") == {"allowed": True}
    assert (await https.post(ACCESS, OF_PATH)).json["status"] == {"allowed": True}
    assert (await status(verb="impersonate", resource="users"))["allowed"]
    assert await status(verb="delete", group="h9s.io", resource="allocations", name="a") == {
        "allowed": False,
        "reason": "h9s:admin 'alice' may not delete allocation 'a'",
    }


async def test_the_rules_of_an_admin(https):
    status = (await https.post(RULES, {"spec": {"namespace": "default"}})).json["status"]
    assert status["resourceRules"] == [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}]
    assert status["nonResourceRules"] == [{"verbs": ["*"], "nonResourceURLs": ["*"]}]


async def test_others_than_users_get_no_review(gateway):
    node = pki.issue(CA, common_name="n1", organization=pki.ROLE_NODE)
    async with gateway.https(node) as as_node, gateway.https(None) as nobody:
        for path, document in ((WHO, {}), (ACCESS, OF_PATH), (RULES, {"spec": {"namespace": "default"}})):
            answer = await as_node.post(path, document)
            assert answer.status == 403
            assert "h9s:node 'n1' may not use a gateway" in answer.json["message"]
            assert (await nobody.post(path, document)).status == 401


async def test_a_malformed_review_is_told_why(https):
    for path, document, code, cause in (
        (WHO, {"kind": "Pod"}, 400, "does not match that of the URL (SelfSubjectReview)"),
        (ACCESS, {}, 422, "give either"),
        (ACCESS, {"spec": {"resourceAttributes": {}, "nonResourceAttributes": {}}}, 422, "give either"),
        (ACCESS, {"spec": []}, 400, "spec must be an object"),
        (ACCESS, {"spec": {"resourceAttributes": {"verb": 1}}}, 400, "verb must be a string"),
        (RULES, {}, 400, "spec.namespace"),
    ):
        answer = await https.post(path, document)
        assert answer.status == code
        assert cause in answer.json["message"]


async def is_forbidden(call: Awaitable[object]) -> bool:
    try:
        await call
    except (ForbiddenError, NotFoundError) as error:
        return isinstance(error, ForbiddenError)
    return False


@pytest.mark.parametrize(
    ("name", "role"),
    [
        ("alice", pki.ROLE_ADMIN),
        ("scheduler", pki.ROLE_COMPONENT),
        ("n1", pki.ROLE_NODE),
        ("n2", pki.ROLE_NODE),
        ("r1", pki.ROLE_REPLICA),
    ],
)
async def test_a_review_agrees_with_the_call(apiserver, client, name, role):
    pod = core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="a", namespace="default"))
    pod.spec.node_name = "n1"
    pod.spec.containers.add(name="main", image="x").env_from.add().secret_ref.name = "a"
    await client.create(pod)
    async with apiserver.client(name, role) as caller:
        for cls in (core_pb2.Pod, config_pb2.Secret, cluster_pb2.JoinToken, network_pb2.Allocation):
            kind = kind_of(cls)
            real = {
                "get": await is_forbidden(caller.get(cls, "a")),
                "list": await is_forbidden(caller.list(cls)),
                "delete": await is_forbidden(
                    caller.commit([operations.delete(cls, "a", "default")], dry_run=True)
                ),
            }
            answer = await caller.review_self(
                ResourceAccess(
                    verb=verb, group=kind.group, resource=kind.plural, namespace="default", name="a"
                )
                for verb in real
            )
            assert dict(zip(real, map(bool, answer.denials), strict=True)) == real, kind.kind
