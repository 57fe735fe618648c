"""One permission is enough for each REST request, whichever calls the gateway needs for it."""

from __future__ import annotations

from typing import Any

from tests.integration.gateway.custom.widgets import WIDGETS, define, widget
from tests.integration.gateway.objects import (
    DEPLOYMENT,
    DEPLOYMENTS,
    MAPS,
    POD,
    PODS,
    config_map,
    created,
    patch,
)

RBAC = "/apis/rbac.authorization.k8s.io/v1"
MERGE = "application/merge-patch+json"
APPLY = "application/apply-patch+yaml"
JSON = "application/json"
LABEL = {"metadata": {"labels": {"a": "b"}}}
NAMED = {"metadata": {"name": "web"}}
SCALE = {**NAMED, "spec": {"replicas": 3}}
DEBUGGER = {"spec": {"ephemeralContainers": [{"name": "debug", "image": "debug:1"}]}}
#: In this order, each as the permissions that it needs, method, path, media type and body.
REQUESTS: list[tuple[list[str], str, str, str, Any]] = [
    (["create configmaps"], "POST", MAPS, JSON, config_map("web")),
    (["get configmaps web"], "GET", f"{MAPS}/web", JSON, None),
    (["list configmaps"], "GET", MAPS, JSON, None),
    (["list configmaps web"], "GET", f"{MAPS}?fieldSelector=metadata.name=web", JSON, None),
    (["watch configmaps"], "GET", f"{MAPS}?watch=1", JSON, None),
    (["watch configmaps web"], "GET", f"{MAPS}?watch=1&fieldSelector=metadata.name=web", JSON, None),
    (["update configmaps web"], "PUT", f"{MAPS}/web", JSON, config_map("web", a="1")),
    (["patch configmaps web"], "PATCH", f"{MAPS}/web", MERGE, LABEL),
    (["patch configmaps web"], "PATCH", f"{MAPS}/web?fieldManager=m", APPLY, config_map("web", b="1")),
    (
        ["patch configmaps", "create configmaps"],
        "PATCH",
        f"{MAPS}/new?fieldManager=m",
        APPLY,
        config_map("new"),
    ),
    (["delete configmaps web"], "DELETE", f"{MAPS}/web", JSON, None),
    (["deletecollection configmaps"], "DELETE", MAPS, JSON, None),
    (["get deployments/scale"], "GET", f"{DEPLOYMENTS}/web/scale", JSON, None),
    (["update deployments/scale"], "PUT", f"{DEPLOYMENTS}/web/scale", JSON, SCALE),
    (["patch deployments/scale"], "PATCH", f"{DEPLOYMENTS}/web/scale", MERGE, {"spec": {"replicas": 4}}),
    (["patch deployments/status"], "PATCH", f"{DEPLOYMENTS}/web/status", MERGE, {"status": {"replicas": 1}}),
    (["patch pods/ephemeralcontainers"], "PATCH", f"{PODS}/web/ephemeralcontainers", MERGE, DEBUGGER),
    (["patch pods/resize"], "PATCH", f"{PODS}/web/resize", MERGE, {"spec": {}}),
    (["create pods/binding"], "POST", f"{PODS}/web/binding", JSON, {**NAMED, "target": {"name": "n1"}}),
    (["create pods/eviction"], "POST", f"{PODS}/web/eviction", JSON, NAMED),
    (["create widgets"], "POST", WIDGETS, JSON, widget()),
    (["watch widgets"], "GET", f"{WIDGETS}?watch=1", JSON, None),
    (["patch widgets"], "PATCH", f"{WIDGETS}/a", MERGE, LABEL),
    (["patch widgets/status"], "PATCH", f"{WIDGETS}/a/status", MERGE, {"status": {"ready": 1}}),
    (["patch widgets/scale"], "PATCH", f"{WIDGETS}/a/scale", MERGE, {"spec": {"replicas": 4}}),
    (["deletecollection widgets"], "DELETE", WIDGETS, JSON, None),
]
VERBS = {"get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"}


def rule(permission, *, others=False):
    """`others`: every verb but that of the permission."""
    verb, resource, *names = permission.split()
    verbs = sorted(VERBS - {verb}) if others else [verb]
    return {"apiGroups": ["*"], "resources": [resource], "verbs": verbs, "resourceNames": names}


async def test_each_request_needs_its_own_permission_and_no_other(https, client, gateway):
    await define(https)
    await created(https, DEPLOYMENTS, DEPLOYMENT)
    await created(https, PODS, POD)
    await created(https, "/apis/h9s.io/v1/users", {"metadata": {"name": "bob"}})
    await created(https, f"{RBAC}/namespaces/default/roles", NAMED)
    binding = {"subjects": [{"kind": "User", "name": "bob"}], "roleRef": {"kind": "Role", "name": "web"}}
    await created(https, f"{RBAC}/namespaces/default/rolebindings", NAMED | binding)
    token = (await client.access.create_token("bob", "")).token

    async with gateway.https(None) as bob:

        async def status_with(rules, method, path, media_type, body):
            assert (
                await patch(https, f"{RBAC}/namespaces/default/roles/web", {"rules": rules})
            ).status == 200
            headers = {"Authorization": f"Bearer {token}", "Content-Type": media_type}
            async with bob.session.request(method, path, json=body, headers=headers) as response:
                return "done" if response.ok else response.status

        got = []
        for permissions, *request in REQUESTS:
            *first, last = permissions
            without = await status_with([*map(rule, first), rule(last, others=True)], *request)
            got.append((permissions, without, await status_with(list(map(rule, permissions)), *request)))
    assert got == [(permissions, 403, "done") for permissions, *_ in REQUESTS]
