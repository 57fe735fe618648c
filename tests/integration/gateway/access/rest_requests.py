"""A request for each route that a running gateway says it has."""

from __future__ import annotations

import asyncio
import json
import re
import ssl
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import closing
from typing import Any, NamedTuple

from h9s.api.access.oidc import PROVIDER_PATH
from h9s.api.access.sessions import PAGE_PATH
from h9s.api.kinds.absent import absence_of
from h9s.client.http.streams import SocketConnection
from h9s.client.http.tls import TlsStream
from h9s.errors import UnavailableError
from h9s.gateway.authentication import ISSUER_PATHS
from h9s.gateway.health import CHECKS
from h9s.gateway.resources import ALL_VERBS
from h9s.gateway.web.sessions import SESSION_PATH
from tests.integration.gateway.access.objects import FIXED_NAMES, example_among
from tests.integration.gateway.objects import DEPLOYMENT
from tests.integration.gateway.serving import Https
from tools.reference.access import page
from tools.reference.access.cluster import AGGREGATED_VERSION, NAME, NAMESPACE
from tools.reference.access.entries import path_pattern
from tools.reference.access.page import Call

_METHODS = {
    "create": "POST",
    "update": "PUT",
    "patch": "PATCH",
    "delete": "DELETE",
    "deletecollection": "DELETE",
}
_NAMED = {"metadata": {"name": NAME}}
_ACCESS = {"resourceAttributes": {"verb": "get", "resource": "pods", "namespace": NAMESPACE}}
_DEPLOYMENT = {**DEPLOYMENT, "metadata": {"name": "new", "namespace": NAMESPACE}}
#: By kind, for what is not stored.
_BODIES: dict[str, dict[str, Any]] = {
    "BackupTargetAction": {"spec": {"action": "Remove", "name": NAME}},
    "Binding": {**_NAMED, "target": {"name": NAME}},
    "Drain": {"spec": {"node": NAME}},
    "Eviction": _NAMED,
    "Failover": {"spec": {"kill": "r1"}},
    "LocalSubjectAccessReview": {"spec": {**_ACCESS, "user": NAME}},
    "RecipientAction": {"spec": {"action": "Test", "recipient": "none"}},
    "Scale": {**_NAMED, "spec": {"replicas": 3}},
    "SelfSubjectAccessReview": {"spec": _ACCESS},
    "SelfSubjectRulesReview": {"spec": {"namespace": NAMESPACE}},
    "StackAction": {"spec": {"stack": NAME, "action": "Stop"}},
    "SubjectAccessReview": {"spec": {**_ACCESS, "user": NAME}},
    "Submission": {"spec": {"text": json.dumps(_DEPLOYMENT)}},
    "SyncAction": {"spec": {"name": NAME, "action": "Pause"}},
    "Undo": {
        "spec": {
            "to": "latest",
            "objects": [{"kind": "Service", "namespace": "kube-system", "name": "kube-dns"}],
        }
    },
    "TokenReview": {"spec": {"token": "none"}},
}
_SUFFIXES = {"exec": "?stdout=1&command=true", "attach": "?stdout=1", "proxy": "/healthz"}
#: The pod waits for a node, and nothing is measured. So these fail after they were allowed.
_FAILURES = {
    **dict.fromkeys(("pods/exec", "pods/attach", "pods/portforward", "pods/proxy"), (400,)),
    "services/proxy": (503,),
    # With resources it would never end.
    "changes.h9s.io": (400,),
    "nodes/proxy": (503, 405),
}
#: There is no replica, recipient or failover of the example's name, and this gateway kills no leader.
#: The latest revision may be in another namespace.
_OWN_FAILURES = {
    ("failovers.h9s.io", "create"): (405,),
    ("failovers.h9s.io", "get"): (404,),
    ("recipientactions.h9s.io", "create"): (404,),
    ("replicas.h9s.io", "get"): (404,),
    ("revisions.h9s.io", "get"): (200, 404),
    ("savedlogs.h9s.io", "get"): (404,),
    ("volumefiles.h9s.io", "get"): (400, 404),
}
#: Several requests in one turn of the event loop take less time than each in its own.
_CONNECTIONS = 16
#: Its answer shows that the one before was complete.
_LAST_REQUEST = b"GET /version HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"
_STATUS_LINE = re.compile(rb"HTTP/1\.1 (?=[0-9]{3} )")


class RestRequest(NamedTuple):
    call: Call
    url: str
    body: Any = None
    #: The statuses that are expected in place of a success.
    failures: tuple[int, ...] = ()

    def encode(self, *, dry_run: bool) -> bytes:
        method, url = _METHODS.get(self.call.action, "GET"), self.url
        if dry_run and method != "GET":
            url += f"{'&' if '?' in url else '?'}dryRun=All"
        body = "" if self.body is None else json.dumps(self.body)
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = f"Host: h\r\nContent-Type: {media_type}\r\nContent-Length: {len(body)}\r\n"
        return f"{method} {url} HTTP/1.1\r\n{headers}\r\n{body}".encode()

    def outcome(self, response: bytes) -> str:
        """As the page names it; or a description of an answer that is none of them. `response` begins with
        its status."""
        status = int(response[:3])
        if self.call.target == "submissions.h9s.io" and status == 422 and b" is forbidden: User " in response:
            # It reports a missing permission as the problem of a line.
            status = 403
        if status in self.failures or (not self.failures and 200 <= status < 300):
            return page.YES
        return str(status) if status in (401, 403) else repr(response[:500])


async def send_rest(
    port: int, context: ssl.SSLContext, requests: Sequence[RestRequest], *, dry_run: Callable[[Call], bool]
) -> list[tuple[Call, str]]:
    """The outcome of each request. Watches must end by themselves.

    A connection sends all its requests together with the client's certificate, which TLS 1.3 allows. So the
    gateway gets them even if it refuses the certificate, without a handshake of 8 ms for each.
    """

    async def send(share: Sequence[RestRequest]) -> list[tuple[Call, str]]:
        received = bytearray()
        with closing(await SocketConnection.open("127.0.0.1", port)) as connection:
            stream = await TlsStream(connection, context, "127.0.0.1").handshake()
            encoded = (each.encode(dry_run=dry_run(each.call)) for each in share)
            await stream.write(b"".join([*encoded, _LAST_REQUEST]))
            try:
                while data := await stream.read():
                    received += data
            except UnavailableError as error:
                if received or "ALERT" not in error.message:
                    raise
                return [(each.call, page.TLS) for each in share]
        responses = _STATUS_LINE.split(received)[1:]
        assert len(responses) == len(share) + 1, f"the connection has ended after {received[-500:]!r}"
        return [(each.call, each.outcome(response)) for each, response in zip(share, responses, strict=False)]

    shares = await asyncio.gather(*(send(requests[start::_CONNECTIONS]) for start in range(_CONNECTIONS)))
    return [answer for share in shares for answer in share]


async def rest_requests(admin: Https) -> AsyncIterator[RestRequest]:
    paths = {
        "/",
        PAGE_PATH,
        PROVIDER_PATH,
        *(await admin.get("/")).json["paths"],
        *ISSUER_PATHS,
        "/openapi/v2",
        "/openapi/v3",
    }
    paths |= {f"/openapi/v3/{path}" for path in (await admin.get("/openapi/v3")).json["paths"]}
    paths |= {
        f"/{endpoint}/{check}".removesuffix("/") for endpoint in CHECKS for check in ("", *CHECKS[endpoint])
    }
    for path in sorted(paths):
        yield RestRequest(Call(page.PATHS, path_pattern(path), "get"), path)
    for verb in ("create", "delete"):
        yield RestRequest(Call(page.PATHS, SESSION_PATH, verb), SESSION_PATH, {"code": "wrong"})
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
            elif resource["name"] == plural and {"list", "watch"} <= set(resource["verbs"]):
                items = {
                    each["metadata"]["name"]: each for each in (await admin.get(collection)).json["items"]
                }
                examples[plural] = _NAMED if absence_of(plural) else items[example_among(list(items))]
            for request in _requests(base, collection, resource, examples.get(plural, _NAMED)):
                yield request


def _requests(base: str, collection: str, resource: Any, example: Any) -> Iterator[RestRequest]:
    plural, _, subresource = resource["name"].partition("/")
    group, kind, name = (
        base.split("/")[2] if base != "/api/v1" else "",
        resource["kind"],
        example["metadata"]["name"],
    )
    name = "latest" if plural in ("history", "revisions") else name
    name = "any-node" if plural == "plans" else name
    name = f"pod.{name}" if plural == "diagnoses" else name
    target = f"{plural}.{group}".removesuffix(".") + (subresource and f"/{subresource}")
    table = page.NAMESPACED if resource["namespaced"] else page.CLUSTER_WIDE
    one = f"{collection}/{name}" + (subresource and f"/{subresource}{_SUFFIXES.get(subresource, '')}")
    labels = {"labels": {"changed": "yes"}}
    # Only custom objects need it. Others may change in the background.
    version = {"resourceVersion": example["metadata"]["resourceVersion"]} if kind == "Widget" else {}
    for verb in resource["verbs"]:
        call, failures = Call(table, target, verb), _FAILURES.get(target, ())
        if (target, verb) in _OWN_FAILURES:
            url, sent = (collection, _BODIES[kind]) if verb == "create" else (one, None)
            yield RestRequest(call, url, sent, _OWN_FAILURES[target, verb])
        elif verb in ("list", "watch"):
            query = "?watch=1" if verb == "watch" else ""
            yield RestRequest(call, collection + query, failures=failures)
            if resource["namespaced"]:
                yield RestRequest(call._replace(table=page.CLUSTER_WIDE), f"{base}/{plural}{query}")
            if verb == "watch":
                yield RestRequest(call, collection.replace(base, f"{base}/watch"), failures=failures)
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
            is_missing = kind.endswith("Metrics") or absence_of(kind)
            yield RestRequest(call, one, bodies.get(verb), (404,) if is_missing else failures)
