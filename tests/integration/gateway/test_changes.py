"""The stream of changes, from an apiserver through a gateway."""

from __future__ import annotations

import asyncio
import gzip
import json
import logging
import time
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import datetime
from unittest.mock import AsyncMock

import aiohttp
import pytest

from cluster.slowness import scaled
from h9s._pb import config_pb2, meta_pb2
from h9s.api.kinds import unknown_kind_error
from h9s.errors import UnavailableError
from h9s.gateway.own_api.changes import lines
from tests.integration.apiserver.serving import CLOCK, serving
from tests.integration.gateway.objects import (
    DEPLOYMENT,
    DEPLOYMENTS,
    MAPS,
    POD,
    PODS,
    config_map,
    create_together,
    created,
    names_in,
    patch,
    version_of,
)
from tests.integration.gateway.serving import serving_gateway

CHANGES = "/apis/h9s.io/v1/changes"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
SECRETS = "/api/v1/namespaces/default/secrets"


@pytest.fixture(autouse=True)
def frequent_bookmarks(monkeypatch):
    monkeypatch.setattr("h9s.gateway.own_api.changes.BOOKMARK_SECONDS", 0.02)


class Reader:
    """A stream that is read up to SYNCED."""

    def __init__(self, response):
        self.response = response
        self.lists = {}
        self.synced = {}
        self.diagnoses = {}

    def note(self, line):
        self.diagnoses |= {uid: each for each in line.get("diagnoses", ()) for uid in each["uids"]}

    async def diagnosis(self, obj, state):
        while self.diagnoses.get(obj["metadata"]["uid"], {}).get("state") != state:
            self.note(await self.line())
        return self.diagnoses[obj["metadata"]["uid"]]

    async def line(self, condition=lambda line: line["type"] != "BOOKMARK"):
        async with asyncio.timeout(scaled(30)):
            while not condition(line := json.loads(await self.response.content.readline())):
                assert line["type"] == "BOOKMARK", line
        return line

    async def events(self, count):
        """Each as its type, resource and name."""
        found: list[tuple[str, str, str]] = []
        while len(found) < count:
            line = await self.line()
            assert line["type"] == "CHANGE", line
            found += [(e["type"], e["resource"], e["object"]["metadata"]["name"]) for e in line["events"]]
        return found

    async def error_code(self):
        line = await self.line()
        assert line["type"] == "ERROR", line
        assert await self.response.content.read() == b""
        return line["status"]["code"]

    def names(self, resource):
        return names_in({"items": self.lists.get(resource, [])})


@asynccontextmanager
async def stream(https, resources, headers=None, **params):
    options = {"params": {"resources": resources, **params}, "headers": headers, "read_bufsize": 2**20}
    async with https.session.get(CHANGES, **options) as response:
        assert response.status == 200, await response.text()
        reader = Reader(response)
        while (line := await reader.line())["type"] == "LIST":
            reader.lists.setdefault(line["resource"], []).extend(line["items"])
        while line["type"] == "DIAGNOSES":
            reader.note(line)
            line = await reader.line()
        reader.synced = line
        yield reader


@pytest.fixture
async def bob(https, client, gateway):
    """A user without rights, and the namespaces a and b with a pod each."""
    await created(https, "/apis/h9s.io/v1/users", {"metadata": {"name": "bob"}})
    for name in "ab":
        await created(https, "/api/v1/namespaces", {"metadata": {"name": name}})
        await create_pod(https, name, f"in-{name}")
    async with gateway.https(None) as made:
        made.session.headers["Authorization"] = (
            f"Bearer {(await client.access.create_token('bob', '')).token}"
        )
        yield made


async def create_pod(https, namespace, name):
    return await created(https, f"/api/v1/namespaces/{namespace}/pods", {**POD, "metadata": {"name": name}})


async def bind(https, namespace, role="view", user="bob"):
    binding = {
        "metadata": {"name": f"{user}-{role}"},
        "subjects": [{"kind": "User", "name": user}],
        "roleRef": {"kind": "ClusterRole", "name": role},
    }
    path = f"{RBAC}/namespaces/{namespace}/rolebindings" if namespace else f"{RBAC}/clusterrolebindings"
    await created(https, path, binding)
    return f"{path}/{user}-{role}"


async def define_role(https, name, *verbs):
    rules = [{"apiGroups": [""], "resources": ["pods"], "verbs": verbs}]
    await created(https, f"{RBAC}/clusterroles", {"metadata": {"name": name}, "rules": rules})


async def test_a_kind_that_the_leader_is_too_old_for_has_no_objects(https, client, monkeypatch):
    page = type(client.stored).page

    async def older(self, request):
        if request.key.kind == "ReplicatedVolume":
            raise unknown_kind_error("ReplicatedVolume.h9s.io")
        return await page(self, request)

    await created(https, PODS, POD)
    monkeypatch.setattr(type(client.stored), "page", older)
    async with stream(https, "pods,replicatedvolumes") as reader:
        assert (list(reader.lists), reader.synced["forbidden"]) == (["pods"], [])


@pytest.mark.parametrize("encoding", ["gzip", "identity"])
async def test_lists_and_then_changes_of_all_resources_in_their_order(https, apiserver, encoding):
    pod = await created(https, PODS, POD)
    async with stream(https, "pods,deployments.apps,configmaps", {"Accept-Encoding": encoding}) as reader:
        assert reader.response.headers.get("Content-Encoding", "identity") == encoding
        assert reader.response.headers["Cache-Control"] == "no-store"
        del pod["metadata"]["managedFields"]
        assert reader.lists["pods"] == [pod]
        assert (reader.synced["type"], reader.synced["forbidden"]) == ("SYNCED", [])
        await created(https, DEPLOYMENTS, DEPLOYMENT)
        await patch(https, f"{PODS}/web", {"metadata": {"labels": {"a": "b"}}})
        await created(https, SECRETS, {"metadata": {"name": "not-asked-for"}})
        await https.request("DELETE", f"{DEPLOYMENTS}/web")
        assert await reader.events(3) == [
            ("ADDED", "deployments.apps", "web"),
            ("MODIFIED", "pods", "web"),
            ("DELETED", "deployments.apps", "web"),
        ]
        bookmark = await reader.line(lambda _: True)
        assert bookmark == {"type": "BOOKMARK", "revision": apiserver.store.revision}


async def test_a_list_of_many_pages_is_whole(https, client, monkeypatch):
    monkeypatch.setattr("h9s.gateway.own_api.changes._PAGE_SIZE", 7)
    names = [f"m{number:02}" for number in range(30)]
    await create_together(client, names)
    async with stream(https, "pods,configmaps") as reader:
        assert [name for name in reader.names("configmaps") if name in names] == names


async def test_no_value_of_a_secret_or_config_map_is_sent(https):
    copies = {"kubectl.kubernetes.io/last-applied-configuration": "hunter2"}
    secret = {"metadata": {"name": "s", "annotations": {**copies, "copy": "hunter2"}}, "type": "Opaque"}
    await created(https, SECRETS, {**secret, "stringData": {"password": "hunter2"}})
    settings = {"data": {"a": "hunter2"}, "binaryData": {"b": "aHVudGVyMg=="}}
    await created(https, MAPS, {"metadata": {"name": "m", "annotations": copies}, **settings})
    async with stream(https, "secrets,configmaps") as reader:
        await https.request("DELETE", f"{SECRETS}/s")
        sent = json.dumps([reader.lists, await reader.line()])
    assert "hunter2" not in sent
    assert "aHVudGVyMg" not in sent
    assert [(each["type"], each["data"]) for each in reader.lists["secrets"]] == [
        ("Opaque", {"password": ""})
    ]
    listed = reader.lists["configmaps"][reader.names("configmaps").index("m")]
    assert (listed["data"], listed["binaryData"]) == ({"a": ""}, {"b": ""})


async def test_it_resumes_on_another_gateway_also_within_a_transaction(https, client, apiserver, monkeypatch):
    monkeypatch.setattr(lines, "MAX_LINE_BYTES", 1)
    async with stream(https, "configmaps") as reader:
        await create_together(client, ["a", "b"])
        half = await reader.line()
    await created(https, MAPS, config_map("c"))
    async with (
        serving_gateway(apiserver) as other,
        other.https() as again,
        stream(again, "configmaps", after=half["revision"]) as reader,
    ):
        assert (reader.lists, reader.synced["revision"]) == ({}, half["revision"])
        assert [name for *_, name in await reader.events(3)] == ["a", "b", "c"]


async def test_a_revision_that_the_cluster_does_not_have_means_to_start_again(https):
    async with stream(https, "pods", after=10**7) as reader:
        assert (reader.synced["type"], reader.synced["status"]["code"]) == ("ERROR", 410)


async def test_at_shows_the_past_and_ends(https, apiserver):
    before = time.time()
    pod = await created(https, PODS, POD)
    revision = apiserver.store.revision
    await https.request("DELETE", f"{PODS}/web")
    async with stream(https, "pods", at=revision) as reader:
        assert list(map(version_of, reader.lists["pods"])) == [version_of(pod)]
        assert reader.synced["revision"] == revision
        assert abs(datetime.fromisoformat(reader.synced["time"]).timestamp() - before) < 60
        assert await reader.response.content.read() == b""


async def test_bad_parameters_are_named(https):
    for query, words in {
        "": "the parameter resources is missing",
        "resources=pods,widgets.example.com": "'widgets.example.com' is no built-in resource",
        "resources=tokenreviews": "'tokenreviews' is no built-in resource",
        "resources=pods&after=x": "after must be an integer",
        "resources=pods&at=0": "at must be a revision",
        "resources=pods&at=1&after=1": "specify only one of them",
    }.items():
        answer = await https.get(f"{CHANGES}?{query}")
        assert (answer.status, words in answer.json["message"]) == (400, True), answer.json


async def test_a_user_gets_only_what_it_may_both_list_and_watch(https, bob):
    await define_role(https, "lister", "list")
    await bind(https, "a")
    await bind(https, "b", "lister")
    async with stream(bob, "pods,secrets,nodes") as reader:
        assert list(reader.lists) == ["pods"]
        assert reader.names("pods") == ["in-a"]
        assert reader.synced["forbidden"] == ["secrets", "nodes"]
        await create_pod(https, "b", "hidden")
        await created(https, "/api/v1/namespaces/a/secrets", {"metadata": {"name": "hidden"}})
        await create_pod(https, "a", "shown")
        assert await reader.events(1) == [("ADDED", "pods", "shown")]


async def test_it_ends_when_the_user_may_see_more_or_less_and_only_then(https, bob):
    async with stream(bob, "pods") as reader:
        assert reader.synced["forbidden"] == ["pods"]
        binding = await bind(https, "a")
        assert await reader.error_code() == 410
    async with stream(bob, "pods") as reader:
        await bind(https, "b", user="eve")
        await bind(https, "a", "edit")
        await https.request("DELETE", binding)
        await create_pod(https, "a", "shown")
        assert await reader.events(1) == [("ADDED", "pods", "shown")]
        await https.request("DELETE", binding.replace("view", "edit"))
        await create_pod(https, "a", "hidden")
        assert await reader.error_code() == 410


async def test_it_does_not_resume_across_a_change_of_the_users_rights(https, bob, apiserver):
    await bind(https, "a")
    revision = apiserver.store.revision
    await bind(https, "b", user="eve")
    async with stream(bob, "pods,nodes", after=revision) as reader:
        assert reader.synced["forbidden"] == ["nodes"]
    await bind(https, "b")
    async with stream(bob, "pods", after=revision) as reader:
        assert (reader.synced["type"], reader.synced["status"]["code"]) == ("ERROR", 410)


async def test_it_ends_when_the_user_is_revoked(https, bob):
    await bind(https, "")
    async with stream(bob, "pods") as reader:
        assert reader.names("pods") == ["in-a", "in-b"]
        await https.request("DELETE", "/apis/h9s.io/v1/users/bob")
        assert await reader.error_code() == 401
    assert (await bob.get(f"{CHANGES}?resources=pods")).status == 401


async def test_the_past_needs_history(https, bob, apiserver, monkeypatch):
    revision = apiserver.store.revision
    await define_role(https, "watcher", "list", "watch")
    await bind(https, "b", "watcher")
    monkeypatch.setattr(type(apiserver.store), "oldest_recent_revision", apiserver.store.revision)
    assert (await bob.get(f"{CHANGES}?resources=pods&at={revision}")).status == 403
    await bind(https, "a")
    async with stream(bob, "pods", at=revision) as reader:
        assert reader.names("pods") == ["in-a"]


async def test_the_audit_log_gets_two_lines_for_secrets_and_no_refusal(tmp_path):
    path = tmp_path / "audit.log"
    async with (
        serving(audit=path) as apiserver,
        apiserver.client() as client,
        serving_gateway(apiserver) as gateway,
        gateway.https() as https,
    ):
        for name in "ab":
            await created(https, "/api/v1/namespaces", {"metadata": {"name": name}})
            await bind(https, name, "edit")
        await created(https, "/apis/h9s.io/v1/users", {"metadata": {"name": "bob"}})
        headers = {"Authorization": f"Bearer {(await client.access.create_token('bob', '')).token}"}
        async with gateway.https(None) as bob, stream(bob, "pods,nodes,secrets,clusterroles", headers):
            pass
    logged = [each for each in map(json.loads, path.read_text().splitlines()) if each.get("user") == "bob"]
    assert [(each["verb"], each["resource"], each["outcome"], each["source"]) for each in logged] == [
        ("list", "secrets", "OK", "127.0.0.1"),
        ("watch", "secrets", "OK", "127.0.0.1"),
    ]


async def test_bookmarks_say_why_no_changes_come_and_the_stream_outlasts_it(monkeypatch):
    async with (
        serving(bookmark_ms=20) as only,
        serving_gateway(only) as gateway,
        gateway.https() as https,
        stream(https, "pods") as reader,
    ):
        leadership = only.store.leadership()
        only.store.set_leadership(leadership._replace(leader_id=""))
        await reader.line(lambda line: line.get("problem") == "NoLeader")
        start = time.monotonic()
        with monkeypatch.context() as patched:
            # Longer than a watch waits.
            patched.setattr(CLOCK, "monotonic", lambda: start + (time.monotonic() - start) * 1000)
            for _ in range(20):
                await reader.line(lambda line: "problem" in line)
        only.store.set_leadership(leadership)
        await reader.line(lambda line: "problem" not in line)
        await created(https, PODS, POD)
        assert await reader.events(1) == [("ADDED", "pods", "web")]


async def test_it_moves_to_another_apiserver():
    async with AsyncExitStack() as stack:
        stacks = [await stack.enter_async_context(AsyncExitStack()) for _ in range(2)]
        servers = [await each.enter_async_context(serving(bookmark_ms=20)) for each in stacks]
        https = await stack.enter_async_context(
            (await stack.enter_async_context(serving_gateway(*servers))).https()
        )
        reader = await stack.enter_async_context(stream(https, "configmaps"))
        async with servers[0].client() as client:
            used = 0 if (await client.cluster_status()).watchers else 1
        lost, other = servers[used], servers[1 - used]
        async with other.client() as client:
            # These two stores share no log: one change must be after all of the other's.
            for _ in range(1 + max(0, lost.store.revision - other.store.revision)):
                await client.create(
                    config_pb2.ConfigMap(
                        metadata=meta_pb2.ObjectMeta(generate_name="a-", namespace="default")
                    )
                )
        await stacks[used].aclose()
        assert (await reader.events(1))[0][:2] == ("ADDED", "configmaps")


async def test_a_gateway_that_stops_ends_it_regularly(apiserver):
    async with AsyncExitStack() as outer:
        async with serving_gateway(apiserver) as gateway:
            https = await outer.enter_async_context(gateway.https())
            response = await https.session.get(f"{CHANGES}?resources=pods", auto_decompress=False)
        assert b'"SYNCED"' in gzip.decompress(await response.read())


async def test_a_client_that_does_not_read_is_cut_off(https, client, monkeypatch, caplog):
    monkeypatch.setattr("h9s.gateway.responses.WRITE_SECONDS", 0.2)
    caplog.set_level(logging.DEBUG, "h9s.gateway.router")
    large = meta_pb2.ObjectMeta(generate_name="a-", namespace="default", annotations={"a": "x" * 250_000})
    async with https.session.get(
        f"{CHANGES}?resources=configmaps", headers={"Accept-Encoding": "identity"}
    ) as response:
        for _ in range(1000):
            await client.create(config_pb2.ConfigMap(metadata=large))
            if "the client has read nothing" in caplog.text:
                break
        with pytest.raises(aiohttp.ClientPayloadError):
            await asyncio.wait_for(response.read(), scaled(30))


async def test_diagnoses_need_no_leader(https, apiserver, monkeypatch):
    ingress = await create_ingress(https, "default")
    apiserver.store.set_leadership(apiserver.store.leadership()._replace(leader_id=""))
    monkeypatch.setattr(apiserver.store, "read_barrier", AsyncMock(side_effect=UnavailableError("no leader")))
    async with stream(https, DIAGNOSED, diagnoses="true") as reader:
        assert reader.diagnoses[ingress["metadata"]["uid"]]["state"] == "No Service"


async def test_without_a_leader_an_admin_gets_what_an_apiserver_knows(https, apiserver, monkeypatch):
    await created(https, PODS, POD)
    leadership = apiserver.store.leadership()
    apiserver.store.set_leadership(leadership._replace(leader_id=""))
    monkeypatch.setattr(apiserver.store, "read_barrier", AsyncMock(side_effect=UnavailableError("no leader")))
    async with stream(https, "pods") as reader:
        assert reader.names("pods") == ["web"]
        assert (await reader.line(lambda _: True))["problem"] == "NoLeader"
        apiserver.store.set_leadership(leadership)
        await create_pod(https, "default", "new")
        assert await reader.events(1) == [("ADDED", "pods", "new")]


async def create_ingress(https, namespace):
    """It lacks its Service and its Secret."""
    spec = {
        "defaultBackend": {"service": {"name": "web", "port": {"number": 80}}},
        "tls": [{"secretName": "tls"}],
    }
    path = f"/apis/networking.k8s.io/v1/namespaces/{namespace}/ingresses"
    return await created(https, path, {"metadata": {"name": "front"}, "spec": spec})


async def create_service(https, namespace):
    """With a ready endpoint."""
    endpoints = {
        "metadata": {"name": "web", "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": ["192.0.2.1"]}],
        "ports": [{"port": 80}],
    }
    await created(https, f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices", endpoints)
    service = {"metadata": {"name": "web"}, "spec": {"clusterIP": "None", "ports": [{"port": 80}]}}
    await created(https, f"/api/v1/namespaces/{namespace}/services", service)


DIAGNOSED = "ingresses,services,endpointslices,networkpolicies,secrets,events"


async def test_diagnoses_follow_other_objects_also_after_a_resume_and_in_the_past(https):
    ingress = await create_ingress(https, "default")
    async with stream(https, DIAGNOSED, diagnoses="true") as reader:
        assert reader.diagnoses[ingress["metadata"]["uid"]]["state"] == "No Service"
        await create_service(https, "default")
        assert "create secret tls" in (await reader.diagnosis(ingress, "No certificate"))["nextStep"]
    for when, state in (("after", "No certificate"), ("at", "No Service")):
        async with stream(https, DIAGNOSED, diagnoses="true", **{when: reader.synced["revision"]}) as again:
            assert "does not exist" in (await again.diagnosis(ingress, state))["cause"]
            assert bool(again.lists) == (when == "at")


async def test_the_diagnosis_of_an_ingress_follows_the_settings_of_servers(https):
    async def set_status(path, obj, status):
        path += f"/{obj['metadata']['name']}/status"
        async with https.session.put(path, json=obj | {"status": status}) as response:
            assert response.status == 200, await response.text()

    ingress, vip = await create_ingress(https, "default"), "192.0.2.9"
    await create_service(https, "default")
    path = "/apis/networking.k8s.io/v1/namespaces/default/ingresses"
    await set_status(path, ingress, {"loadBalancer": {"ingress": [{"ip": vip}]}})
    path = "/apis/h9s.io/v1/clustersettings"
    settings = await created(https, path, {"metadata": {"name": "cluster"}})
    async with stream(https, DIAGNOSED, diagnoses="true") as reader:
        await reader.diagnosis(ingress, "No certificate")
        await set_status(path, settings, {"servers": [{"name": "n2", "shared": {"vip": vip}}]})
        await reader.diagnosis(ingress, "Partly served")
    async with stream(https, DIAGNOSED, diagnoses="true") as reader:
        assert (
            "does not run the ingress controller: n2"
            in (await reader.diagnosis(ingress, "Partly served"))["cause"]
        )


async def test_diagnoses_tell_a_hidden_object_from_a_missing_one(https, bob):
    ingresses = {name: await create_ingress(https, name) for name in ("a", "b", "default")}
    for namespace, role in (("a", "view"), ("b", "edit")):
        await create_service(https, namespace)
        await bind(https, namespace, role)
    hidden = ["ingressclasses", "nodes"]
    async with stream(bob, DIAGNOSED, diagnoses="true") as reader:
        assert (await reader.diagnosis(ingresses["a"], "Unknown"))["unseen"] == [*hidden, "secrets"]
        assert (await reader.diagnosis(ingresses["b"], "No certificate"))["unseen"] == hidden
        assert ingresses["default"]["metadata"]["uid"] not in reader.diagnoses

    async def asked(path):
        async with bob.session.get(f"/apis/h9s.io/v1/{path}") as response:
            return await response.json()

    assert (await asked("namespaces/a/diagnoses/ingress.front"))["unseen"] == [*hidden, "secrets"]
    assert "ingress.front" in names_in(await asked("namespaces/b/diagnoses"))
    for path in ("diagnoses", "namespaces/default/diagnoses/ingress.front", "namespaces/a/diagnoses/node.n1"):
        assert (await asked(path))["code"] == 403
