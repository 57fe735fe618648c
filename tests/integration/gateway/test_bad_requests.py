"""Each bad request gets Kubernetes' code and a message with the cause, and changes nothing."""

from __future__ import annotations

import asyncio
import io
import json
import threading

import pytest

from h9s.api.kubernetes.documents import from_document
from h9s.gateway import bodies
from h9s.gateway.objects import changes
from tests.integration.gateway.objects import MAPS, config_map, created

ONE = f"{MAPS}/a"
ALIASES = "a0: &a0 [x]\n" + "".join(f"a{n}: &a{n} [*a{n - 1}, *a{n - 1}]\n" for n in range(1, 60))
#: Method, path, media type, body, code, part of the message.
CASES = [
    ("POST", MAPS, "json", "{", 400, "not valid JSON"),
    ("POST", MAPS, "json", "[]", 400, "must be an object"),
    ("POST", MAPS, "json", '{"data": {"a": "\\ud800"}}', 400, "not valid JSON"),
    ("POST", MAPS, "json", '{"data": {"a": "\xe4"}}', 400, "not UTF-8"),
    ("POST", MAPS, "json", "[" * 500 + "]" * 500, 400, "levels deep"),
    ("POST", MAPS, "json", '{"metadata": 5}', 400, "metadata must be an object"),
    ("POST", MAPS, "json", '{"data": {"a": 1}}', 400, "data[a]: expected a string"),
    ("POST", MAPS, "json", '{"kind": "Pod"}', 400, "(Pod) does not match"),
    ("POST", MAPS, "json", '{"metadata": {"namespace": "x"}}', 400, "namespace of the object"),
    ("POST", MAPS, "json", '{"metadata": {"name": "A"}}', 422, 'ConfigMap "A" is invalid: metadata.name'),
    ("POST", MAPS, "json", " " * (bodies.MAX_BODY_BYTES + 1), 413, "limit is 3145728"),
    ("POST", MAPS, "yaml", "a:\n\tb: c", 400, "not with tabs"),
    ("POST", MAPS, "yaml", "a: b\n---\nc: d", 400, "one YAML document"),
    ("POST", MAPS, "yaml", ALIASES, 400, "aliases repeat"),
    ("POST", MAPS, "yaml", f"---\n{ALIASES.partition('a15:')[0]}" * 20, 400, "aliases repeat"),
    ("POST", MAPS, "vnd.kubernetes.protobuf", "k8s\0\xff", 400, "protobuf"),
    ("POST", MAPS, "xml", "<a/>", 415, "application/xml"),
    ("POST", f"{MAPS}?dryRun=yes", "json", "{}", 422, "dryRun"),
    ("POST", ONE, "json", "{}", 405, "POST"),
    ("PUT", ONE, "json", '{"metadata": {"name": "b"}}', 400, "name on the URL"),
    ("PUT", f"{MAPS}/b", "json", '{"metadata": {"name": "b"}}', 404, '"b" not found'),
    ("PATCH", ONE, "json", "{}", 415, "merge-patch+json"),
    ("PATCH", ONE, "json-patch+json", "{}", 400, "list of operations"),
    ("PATCH", ONE, "json-patch+json", '[{"op": "remove", "path": "/nothing"}]', 422, "nothing"),
    ("PATCH", ONE, "merge-patch+json", '{"metadata": {"name": "b"}}', 400, "name on the URL"),
    ("PATCH", ONE, "merge-patch+json", '{"kind": "Secret"}', 422, "cannot change the kind"),
    ("PATCH", ONE, "apply-patch+yaml", "{}", 422, "fieldManager"),
    ("DELETE", ONE, "json", '{"gracePeriodSeconds": "1"}', 400, "must be an integer"),
    ("DELETE", f"{ONE}?propagationPolicy=x", "json", "", 422, "propagationPolicy"),
    ("DELETE", f"{MAPS}?labelSelector=a+in", "json", "", 400, "selector"),
    ("DELETE", "/api/v1/configmaps", "json", "", 405, "DELETE"),
    ("DELETE", "/api/v1/namespaces", "json", "", 405, "DELETE"),
    ("GET", f"{MAPS}?limit=x", "json", "", 400, "limit"),
    ("GET", f"{MAPS}?continue=x", "json", "", 400, "continue token"),
    ("GET", f"{MAPS}?timeout=soon", "json", "", 400, "duration"),
    ("GET", f"{MAPS}?resourceVersionMatch=Exact", "json", "", 422, "needs a resourceVersion"),
    ("GET", f"{MAPS}?watch=1&resourceVersion=1&fieldSelector=x%3Dy", "json", "", 400, "no field 'x'"),
    ("GET", f"{MAPS}/a%2Fb", "json", "", 400, "cannot be the name"),
    ("GET", f"{ONE}/status", "json", "", 404, "could not find"),
    ("GET", "/apis/h9s.io/v1/jointokens", "json", "", 404, "could not find"),
]


async def test_bad_requests_are_named_and_change_nothing(https):
    await created(https, MAPS, config_map())
    before = (await https.get(MAPS)).json["items"]
    wrong = []
    for method, path, media, body, code, cause in CASES:
        headers = {"Content-Type": f"application/{media}"}
        answer = await https.request(method, path, data=io.BytesIO(body.encode("latin-1")), headers=headers)
        if answer.status != code or cause not in answer.json["message"]:
            wrong.append((method, path, body[:50], answer.body))
    assert wrong == []
    assert (await https.request("DELETE", ONE, headers={"Accept": "text/html"})).status == 406
    assert (await https.request("DELETE", ONE, headers={"Impersonate-User": "bob"})).status == 403
    assert (await https.get(MAPS)).json["items"] == before


async def test_slow_and_endless_bodies_are_ended(https, monkeypatch):
    async def body(chunks):
        for _ in range(chunks):
            yield b" " * 65536
        await asyncio.Event().wait()

    headers = {"Content-Type": "application/json"}
    assert (await https.post(MAPS, data=body(50), headers=headers)).status == 413
    monkeypatch.setattr(bodies, "BODY_SECONDS", 0.1)
    assert (
        "the body did not arrive" in (await https.post(MAPS, data=body(1), headers=headers)).json["message"]
    )


@pytest.mark.parametrize(
    ("media", "body", "is_inline"),
    [
        ("json-patch+json", json.dumps([{"op": "copy", "from": "/data", "path": "/metadata/labels"}]), False),
        ("json-patch+json", json.dumps([{"op": "remove", "path": "/data"}]), True),
        ("apply-patch+yaml", "{kind: ConfigMap, apiVersion: v1, data: {b: &x c, d: *x}}", False),
        ("apply-patch+yaml", "{kind: ConfigMap, apiVersion: v1, data: {b: c}}", True),
    ],
)
async def test_a_short_body_that_may_expand_leaves_the_event_loop(https, monkeypatch, media, body, is_inline):
    await created(https, MAPS, config_map(a="1"))
    threads = set()

    def recorded(*arguments):
        threads.add(threading.current_thread())
        return from_document(*arguments)

    monkeypatch.setattr(changes, "from_document", recorded)
    headers = {"Content-Type": f"application/{media}"}
    answer = await https.request("PATCH", f"{ONE}?fieldManager=test", data=body, headers=headers)
    assert answer.status == 200, answer.body
    assert (threads == {threading.current_thread()}) is is_inline


OWN, IN_DEFAULT = "/apis/h9s.io/v1", "/apis/h9s.io/v1/namespaces/default"
#: Each path ends where a time, a revision or a number belongs.
OWN_PARAMETERS = [
    *(f"{IN_DEFAULT}/savedlogs?fieldSelector={name}=" for name in ("since", "until")),
    f"{OWN}/savedlogs?fieldSelector=since=",
    *(f"{IN_DEFAULT}/{plural}?fieldSelector=at=" for plural in ("stacks", "diagnoses")),
    *(
        f"{OWN}/{plural}?fieldSelector={name}="
        for plural in ("revisions", "diffs")
        for name in ("from", "to")
    ),
    *(f"{OWN}/{plural}?fieldSelector=kind=" for plural in ("revisions", "diffs", "diagnoses")),
    *(f"{OWN}/{plural}?continue=" for plural in ("revisions", "diffs")),
    *(f"{OWN}/changes?resources=pods&{name}=" for name in ("after", "at")),
    f"{IN_DEFAULT}/diagnoses?fieldSelector=kind=pod,name=a,lastLines=",
    f"{OWN}/revisions?limit=",
    f"{OWN}/history/",
    f"{OWN}/replicas?sampleSeconds=",
]
UNREADABLE = ("yesterday", "2026-13-01", "0001-01-01T00:00:00", "9" * 30, "9" * 400 + "h", "\u00b2", "1e999s")


async def test_an_unreadable_parameter_of_an_own_resource_is_a_bad_request(https):
    wrong = []
    for path in OWN_PARAMETERS:
        for value in UNREADABLE:
            answer = await https.get(path + value)
            if answer.status != 400:
                wrong.append((path, value[:40], answer.status, answer.json.get("message", "")[:100]))
    assert not wrong, "\n".join(map(str, wrong))


@pytest.mark.parametrize("selector", ["labelSelector=a+in", "fieldSelector=x", "fieldSelector=x=y"])
async def test_an_unreadable_selector_of_an_own_resource_is_a_bad_request(https, selector):
    resources = (await https.get(OWN)).json["resources"]
    statuses = {}
    for each in resources:
        if "list" in each["verbs"]:
            where = IN_DEFAULT if each["namespaced"] else OWN
            statuses[each["name"]] = (await https.get(f"{where}/{each['name']}?{selector}")).status
    assert "savedlogs" in statuses
    assert {name: status for name, status in statuses.items() if status != 400} == {}
