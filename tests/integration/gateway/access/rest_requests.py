"""A request for each route that a running gateway says it has."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from typing import Any, NamedTuple

import aiohttp

from docs.access_table import page
from docs.access_table.cluster import AGGREGATED_VERSION, NAME, NAMESPACE
from docs.access_table.entries import path_pattern
from docs.access_table.page import Call
from h9s.gateway.authentication import ISSUER_PATHS
from h9s.gateway.health import CHECKS
from h9s.gateway.resources import ALL_VERBS
from tests.integration.gateway.access.objects import FIXED_NAMES, example_among
from tests.integration.gateway.serving import Https

_METHODS = {
    "create": "POST",
    "update": "PUT",
    "patch": "PATCH",
    "delete": "DELETE",
    "deletecollection": "DELETE",
}
_NAMED = {"metadata": {"name": NAME}}
_ACCESS = {"resourceAttributes": {"verb": "get", "resource": "pods", "namespace": NAMESPACE}}
#: By kind, for what is not stored.
_BODIES: dict[str, dict[str, Any]] = {
    "Binding": {**_NAMED, "target": {"name": NAME}},
    "Eviction": _NAMED,
    "LocalSubjectAccessReview": {"spec": {**_ACCESS, "user": NAME}},
    "Scale": {**_NAMED, "spec": {"replicas": 3}},
    "SelfSubjectAccessReview": {"spec": _ACCESS},
    "SelfSubjectRulesReview": {"spec": {"namespace": NAMESPACE}},
    "SubjectAccessReview": {"spec": {**_ACCESS, "user": NAME}},
    "TokenReview": {"spec": {"token": "none"}},
}
_SUFFIXES = {"exec": "?stdout=1&command=true", "attach": "?stdout=1", "proxy": "/healthz"}
#: The pod waits for a node, and nothing is measured. So these fail after they were allowed.
_FAILURES = {
    **dict.fromkeys(("pods/exec", "pods/attach", "pods/portforward", "pods/proxy"), (400,)),
    "services/proxy": (503,),
    "nodes/proxy": (503, 405),
}


class RestRequest(NamedTuple):
    call: Call
    url: str
    body: Any = None
    #: The statuses that are expected in place of a success.
    failures: tuple[int, ...] = ()

    async def send(self, https: Https, *, dry_run: bool) -> str:
        """The outcome as the page names it; or a description of an answer that is none of them."""
        method = _METHODS.get(self.call.action, "GET")
        headers = {"Content-Type": "application/merge-patch+json"} if method == "PATCH" else {}
        params = {"dryRun": "All"} if dry_run and method != "GET" else None
        try:
            async with https.session.request(
                method, self.url, json=self.body, headers=headers, params=params, allow_redirects=False
            ) as response:
                status = response.status
                text = "" if status == 200 and self.call.action == "watch" else await response.text()
        except aiohttp.ClientConnectionError as error:
            return page.TLS if "ALERT" in repr(error) else repr(error)
        if status in self.failures or (not self.failures and 200 <= status < 300):
            return page.YES
        return str(status) if status in (401, 403) else f"{status} {text[:300]}"


async def rest_requests(admin: Https) -> AsyncIterator[RestRequest]:
    paths = {"/", *(await admin.get("/")).json["paths"], *ISSUER_PATHS, "/openapi/v2", "/openapi/v3"}
    paths |= {f"/openapi/v3/{path}" for path in (await admin.get("/openapi/v3")).json["paths"]}
    paths |= {
        f"/{endpoint}/{check}".removesuffix("/") for endpoint in CHECKS for check in ("", *CHECKS[endpoint])
    }
    for path in sorted(paths):
        yield RestRequest(Call(page.PATHS, path_pattern(path), "get"), path)
    groups = (await admin.get("/apis")).json["groups"]
    for version in ("v1", *(each["groupVersion"] for group in groups for each in group["versions"])):
        base = "/api/v1" if version == "v1" else f"/apis/{version}"
        examples: dict[str, Any] = {}
        for resource in sorted((await admin.get(base)).json["resources"], key=lambda each: each["name"]):
            plural = resource["name"].partition("/")[0]
            collection = (
                f"{base}/namespaces/{NAMESPACE}/{plural}" if resource["namespaced"] else f"{base}/{plural}"
            )
            if version == AGGREGATED_VERSION:
                # All verbs are passed on, whatever the service says it has.
                resource["verbs"] = ALL_VERBS
            elif resource["name"] == plural and "watch" in resource["verbs"]:
                items = {
                    each["metadata"]["name"]: each for each in (await admin.get(collection)).json["items"]
                }
                examples[plural] = items[example_among(list(items))]
            for request in _requests(base, collection, resource, examples.get(plural, _NAMED)):
                yield request


def _requests(base: str, collection: str, resource: Any, example: Any) -> Iterator[RestRequest]:
    plural, _, subresource = resource["name"].partition("/")
    group, kind, name = (
        base.split("/")[2] if base != "/api/v1" else "",
        resource["kind"],
        example["metadata"]["name"],
    )
    target = f"{plural}.{group}".removesuffix(".") + (subresource and f"/{subresource}")
    table = page.NAMESPACED if resource["namespaced"] else page.CLUSTER_WIDE
    one = f"{collection}/{name}" + (subresource and f"/{subresource}{_SUFFIXES.get(subresource, '')}")
    labels = {"labels": {"changed": "yes"}}
    # Only custom objects need it. Others may change in the background.
    version = {"resourceVersion": example["metadata"]["resourceVersion"]} if kind == "Widget" else {}
    for verb in resource["verbs"]:
        call, failures = Call(table, target, verb), _FAILURES.get(target, ())
        if verb in ("list", "watch"):
            query = "?watch=1" if verb == "watch" else ""
            yield RestRequest(call, collection + query)
            if resource["namespaced"]:
                yield RestRequest(call._replace(table=page.CLUSTER_WIDE), f"{base}/{plural}{query}")
            if verb == "watch":
                yield RestRequest(call, collection.replace(base, f"{base}/watch"))
        elif verb == "deletecollection":
            yield RestRequest(call, collection)
        elif verb == "create" and not subresource:
            copy = {**example, "metadata": {"name": name if kind in FIXED_NAMES else "new"}}
            if kind == "Node":
                # Its range of addresses is taken.
                del copy["spec"]
            body = copy if example is not _NAMED else _BODIES.get(kind, {})
            yield RestRequest(call, collection, body, (409,) if kind in FIXED_NAMES else ())
        else:
            bodies = {
                "create": _BODIES.get(kind, {}),
                "update": _BODIES.get(kind, {**example, "metadata": {"name": name, **version, **labels}}),
                "patch": {"metadata": labels},
            }
            yield RestRequest(call, one, bodies.get(verb), (404,) if kind.endswith("Metrics") else failures)
