from __future__ import annotations

import json
from contextlib import aclosing

import aiohttp
import pytest
import yaml

from cluster.slowness import scaled
from h9s._pb import log_pb2
from h9s.api.kubernetes.documents import item_text
from h9s.errors import UnavailableError
from h9s.gateway.encoding import protobuf
from h9s.gateway.negotiation import PROTOBUF
from h9s.gateway.objects import cache, reads, watches
from h9s.gateway.resources import RESOURCES
from h9s.store.state_snapshot import with_revision_gap
from tests.integration.apiserver.serving import serving
from tests.integration.gateway.objects import (
    MAPS,
    config_map,
    create_together,
    created,
    names_in,
    patch,
    version_of,
)
from tests.integration.gateway.serving import serving_gateway


def accept(form):
    return {"Accept": f"application/json;as={form};v=v1;g=meta.k8s.io,application/json"}


async def read_events(response, count):
    return [json.loads(await response.content.readline()) for _ in range(count)]


async def watched(https, count, *, headers=None, **params):
    async with https.session.get(MAPS, params={"watch": "1", **params}, headers=headers) as response:
        return await read_events(response, count)


async def test_every_stored_resource_can_be_listed(https):
    for resource in (each for each in RESOURCES.values() if each.stored):
        path = f"/{'apis' if resource.group else 'api'}/{resource.api_version}/{resource.plural}"
        listed = (await https.get(path)).json
        assert (listed["kind"], listed["apiVersion"]) == (f"{resource.kind}List", resource.api_version)
        assert len((await https.get(path, headers=accept("Table"))).json["rows"]) == len(listed["items"])


async def test_a_whole_list_is_the_same_however_many_pages_it_has(https, client, monkeypatch):
    async def forms():
        plain = [{"Accept-Encoding": "identity"}, {"Accept-Encoding": "gzip"}, {"Accept": "application/yaml"}]
        answers = [await https.get(MAPS, headers=each) for each in (*plain, accept("PartialObjectMetadata"))]
        table = (await https.get(MAPS, headers=accept("Table"))).json
        return [each.body for each in answers], [row["object"] for row in table["rows"]]

    await create_together(client, "abcde")
    in_one = await forms()
    monkeypatch.setattr(reads, "_PAGE_SIZE", 2)
    assert await forms() == in_one
    assert (await https.get(MAPS)).headers["Transfer-Encoding"] == "chunked"


async def test_a_list_that_fails_after_its_first_page_does_not_look_complete(https, client, monkeypatch):
    async def failing(request, options):
        async with aclosing(list_pages(request, options)) as pages:
            yield await anext(pages)
        raise UnavailableError("no apiserver answers")

    await create_together(client, "abcde")
    list_pages = reads.list_pages
    monkeypatch.setattr(reads, "_PAGE_SIZE", 2)
    monkeypatch.setattr(reads, "list_pages", failing)
    with pytest.raises(aiohttp.ClientError):
        await https.get(MAPS)


async def test_pages_show_one_state(https, client, monkeypatch):
    monkeypatch.setattr(reads, "_PAGE_SIZE", 2)
    await create_together(client, "abcde")
    first = (await https.get(MAPS, params={"limit": 3})).json
    await https.request("DELETE", f"{MAPS}/d")
    second = (await https.get(MAPS, params={"limit": 3, "continue": first["metadata"]["continue"]})).json
    assert (names_in(first), names_in(second)) == ([*"abc"], [*"de"])
    assert second["metadata"] == {"resourceVersion": version_of(first)}
    for match, names in (("Exact", "abcde"), ("NotOlderThan", "abce")):
        params = {"resourceVersion": version_of(first), "resourceVersionMatch": match}
        assert names_in((await https.get(MAPS, params=params)).json) == [*names]
    params = {"labelSelector": "name in (a,b)", "fieldSelector": "metadata.name!=a"}
    assert names_in((await https.get(MAPS, params=params)).json) == ["b"]


async def test_forms_and_media_types(https):
    made = await created(https, MAPS, config_map(key="ü"))
    (row,) = (await https.get(MAPS, headers=accept("Table"))).json["rows"]
    partial = {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": made["metadata"]}
    assert (row["cells"][0], row["object"]) == ("a", partial)
    assert (await https.get(f"{MAPS}/a?includeObject=Object", headers=accept("Table"))).json["rows"][0][
        "object"
    ] == made
    assert (await https.get(MAPS, headers=accept("PartialObjectMetadataList"))).json["items"] == [partial]
    assert yaml.safe_load((await https.get(f"{MAPS}/a", headers={"Accept": "application/yaml"})).body) == made
    assert protobuf.decode((await https.get(f"{MAPS}/a", headers={"Accept": PROTOBUF})).body) == made
    assert (await https.get(f"{MAPS}/a", headers={"Accept": f"{PROTOBUF}, */*"})).json == made


async def test_long_answers_are_compressed_on_request(https, client):
    await create_together(client, "abc", key="x" * 100_000)
    plain, compressed = [
        await https.get(MAPS, headers={"Accept-Encoding": each}) for each in ("gzip;q=0", "gzip")
    ]
    assert (plain.headers.get("Content-Encoding"), compressed.headers["Content-Encoding"]) == (None, "gzip")
    assert names_in(plain.json) == [*"abc"]
    assert plain.json["items"] == compressed.json["items"]


async def test_an_object_is_serialized_once_per_revision(https, client, monkeypatch):
    serialized = []

    def counting(message, api_version):
        serialized.append(message.metadata.name)
        return item_text(message, api_version)

    monkeypatch.setattr(cache, "item_text", counting)
    await create_together(client, "ab")
    for path in (MAPS, MAPS, f"{MAPS}/a"):
        await https.get(path)
    await watched(https, 2)
    assert serialized == ["a", "b"]


async def test_a_watch_resumes_after_any_event_of_a_transaction_on_another_gateway(apiserver, https, client):
    start = version_of((await https.get(MAPS)).json)
    await create_together(client, "abcde")
    await patch(https, f"{MAPS}/a", {"data": {"key": "1"}})
    await https.request("DELETE", f"{MAPS}/b")
    events = await watched(https, 7, resourceVersion=start)
    assert [event["type"] for event in events] == [*["ADDED"] * 5, "MODIFIED", "DELETED"]
    assert events[5]["object"] == (await https.get(f"{MAPS}/a")).json
    async with serving_gateway(apiserver) as other, other.https() as again:
        for seen, event in enumerate(events[:-1], 1):
            assert (
                await watched(again, 7 - seen, resourceVersion=version_of(event["object"])) == events[seen:]
            )


async def test_initial_events_end_with_a_bookmark(https, client):
    await create_together(client, "ab")
    options = {"resourceVersionMatch": "NotOlderThan", "allowWatchBookmarks": "true"}
    events = await watched(https, 3, sendInitialEvents="true", **options)
    assert [event["type"] for event in events] == ["ADDED", "ADDED", "BOOKMARK"]
    assert events[2]["object"]["metadata"]["annotations"] == {"k8s.io/initial-events-end": "true"}
    params = {"watch": "1", "sendInitialEvents": "false", "timeoutSeconds": "1", **options}
    assert (await https.get(MAPS, params=params)).json["type"] == "BOOKMARK"


async def test_bookmarks_advance_an_idle_watch(monkeypatch):
    monkeypatch.setattr(watches, "BOOKMARK_SECONDS", 0.1)
    async with (
        serving(bookmark_ms=20) as apiserver,
        serving_gateway(apiserver) as gateway,
        gateway.https() as https,
        https.session.get("/api/v1/pods?watch=1&allowWatchBookmarks=1") as response,
    ):
        made = await created(https, MAPS, config_map())
        while int(version_of((event := (await read_events(response, 1))[0])["object"])) < int(
            version_of(made)
        ):
            continue
        assert (event["type"], event["object"]["kind"]) == ("BOOKMARK", "Pod")


async def test_watches_of_tables_of_one_name_and_over_websockets(https, client):
    await create_together(client, "ab")
    tables = await watched(https, 2, headers=accept("Table"))
    assert [bool(event["object"]["columnDefinitions"]) for event in tables] == [True, False]
    async with https.session.ws_connect("/api/v1/watch/namespaces/default/configmaps/b") as socket:
        await https.request("DELETE", MAPS)
        events = [await socket.receive_json() for _ in range(2)]
    assert [(each["type"], each["object"]["metadata"]["name"]) for each in events] == [
        ("ADDED", "b"),
        ("DELETED", "b"),
    ]


async def test_versions_that_are_too_old_or_too_new(apiserver, https):
    old, *_ = [version_of(await created(https, MAPS, config_map(name))) for name in "abc"]
    await apiserver.store.apply(log_pb2.Transaction(), compact_revision=apiserver.store.revision)
    (event,) = await watched(https, 1, resourceVersion=old)
    assert (event["type"], event["object"]["code"], event["object"]["reason"]) == ("ERROR", 410, "Expired")
    assert (await https.get(f"{MAPS}?resourceVersion={old}&resourceVersionMatch=Exact")).status == 410
    for path in (f"{MAPS}?", f"{MAPS}/a?", f"{MAPS}?watch=1&"):
        status = (await https.get(f"{path}resourceVersion={old}000")).json
        assert (status["code"], status["details"]["causes"][0]["reason"]) == (504, "ResourceVersionTooLarge")


async def test_without_a_certificate_there_are_only_health_and_version(apiserver, gateway, monkeypatch):
    monkeypatch.setattr("h9s.gateway.health._TIMEOUT", scaled(30))
    async with gateway.https(None) as nobody:
        assert [
            (await nobody.get(path)).status for path in ("/livez", "/healthz", "/readyz", "/version")
        ] == [200] * 4
        assert [(await nobody.get(path)).status for path in (MAPS, "/api", "/openapi/v2")] == [401] * 3
        apiserver.store.set_leadership(apiserver.store.leadership()._replace(leader_id=""))
        unready = await nobody.get("/readyz")
        assert (unready.status, (await nobody.get("/livez")).status) == (500, 200)
        assert b"[-]apiservers failed: there is no leader" in unready.body
        assert unready.headers["H9s-Fault"] == "NoLeader"


async def test_both_forms_of_a_version_work_after_a_restore(apiserver, https):
    before, store = version_of(await created(https, MAPS, config_map("a"))), apiserver.store
    store._machine.restore(with_revision_gap(store.capture(), seed=bytes(16)))
    rest, plain = version_of(await created(https, MAPS, config_map("b"))), store.revision
    await created(https, MAPS, config_map("c"))
    exact = f"{MAPS}?resourceVersionMatch=Exact&resourceVersion="
    for version in (rest, plain, f"{plain}99999999"):
        listed = (await https.get(f"{exact}{version}")).json
        assert [each["metadata"]["name"] for each in listed["items"]] == ["a", "b"]
        (event,) = await watched(https, 1, resourceVersion=version)
        assert event["object"]["metadata"]["name"] == "c"
    assert (await https.get(f"{exact}{before}")).status == 410
    assert (await https.get(f"{MAPS}?resourceVersion={plain + 1000}")).status == 504


@pytest.mark.parametrize(
    ("query", "names"),
    [
        ({"fieldSelector": "metadata.name=a,"}, "a"),
        ({"fieldSelector": ",metadata.name=a,,metadata.namespace=default"}, "a"),
        ({"fieldSelector": "=,"}, "abc"),
        ({"labelSelector": "n>5"}, "b"),
        ({"labelSelector": "n > 04 , n < 10"}, "a"),
    ],
)
async def test_selectors_that_kubernetes_accepts(https, query, names):
    for name, value in zip("abc", ("5", "10", "x"), strict=True):
        await created(https, MAPS, {**config_map(name), "metadata": {"name": name, "labels": {"n": value}}})
    listed = (await https.get(MAPS, params=query)).json
    assert [each["metadata"]["name"] for each in listed["items"]] == list(names)
