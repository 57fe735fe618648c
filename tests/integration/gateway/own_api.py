"""Calls of h9s' own REST API: users with given rights, and submissions of manifests."""

from __future__ import annotations

from contextlib import asynccontextmanager

from tests.integration.gateway.objects import created

OWN = "/apis/h9s.io/v1"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
SUBMISSIONS = "/apis/h9s.io/v1/submissions"


@asynccontextmanager
async def user_with(role, https, client, gateway, *, rules=(), namespace="default"):
    await created(https, f"{OWN}/users", {"metadata": {"name": role}})
    await created(https, f"{RBAC}/clusterroles", {"metadata": {"name": role}, "rules": list(rules)})
    binding = {
        "metadata": {"name": role},
        "subjects": [{"kind": "User", "name": role}],
        "roleRef": {"kind": "ClusterRole", "name": role},
    }
    path = f"namespaces/{namespace}/rolebindings" if namespace else "clusterrolebindings"
    await created(https, f"{RBAC}/{path}", binding)
    token = (await client.access.create_token(role, "")).token
    async with gateway.https(None) as user:
        user.session.headers["Authorization"] = f"Bearer {token}"
        yield user


def rule(verbs, resource):
    return {"apiGroups": ["*"], "resources": [resource], "verbs": verbs.split()}


async def submit(https, text, *, dry_run=False, **spec):
    params = {"dryRun": "All"} if dry_run else {}
    return await https.post(SUBMISSIONS, {"spec": {"text": text, **spec}}, params=params)


async def verbs(https, text, **options):
    answer = await submit(https, text, **options)
    assert answer.status == 201, answer.body
    assert not answer.json["status"]["problems"]
    return [f"{each['verb']} {each['name']}" for each in answer.json["status"]["objects"]]


async def problems(https, text, **spec):
    answer = await submit(https, text, dry_run=True, **spec)
    assert answer.status == 201, answer.body
    return [
        f"{each['severity']} {each.get('line', '-')} {each.get('path', '-')} {each['message']}"
        for each in answer.json["status"]["problems"]
    ]
