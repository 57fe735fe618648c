"""Roles, custom kinds and the audit log, through gRPC."""

from __future__ import annotations

import json
import stat
from contextlib import aclosing

import pytest

from h9s import pki
from h9s._pb import access_pb2, api_pb2, api_pb2_grpc, config_pb2, core_pb2, rbac_pb2
from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.custom_resources.custom_kinds import kind_of_definition
from h9s.api.kinds import ALL_KINDS_LEVEL, is_unknown_kind
from h9s.client import operations
from h9s.client.connection.transport import WATCH
from h9s.errors import CompactedError, ForbiddenError, InvalidError, NotFoundError, UnauthenticatedError
from tests.builders.access import binding, granted, rule
from tests.builders.configuration import secret
from tests.builders.metadata import meta, namespace
from tests.builders.pods import pod
from tests.integration.apiserver.serving import serving
from tests.unit.api.custom_resources.samples import definition, widget
from tests.unit.apiserver.auth.roles import behind_gateway


def annotated_secret(name="password", ns="default"):
    return secret(name, ns, data={"key": b"hunter2"}, annotations={"last-applied": "hunter2"})


async def create_all(client, *objects):
    return await client.commit([operations.create(each) for each in objects])


def one_watch(api, client, key):
    """A single stream: the client's own would hide its end by opening another."""
    return aclosing(client._transport.stream(api.address, WATCH, api_pb2.WatchRequest(key=key)))


async def drain(batches):
    return [batch async for batch in batches]


async def test_reads_need_their_permissions_and_a_watch_ends_without_its_own():
    async with serving(bookmark_ms=3_600_000) as api, api.client() as admin:
        await create_all(admin, pod("a"), pod("b"), *granted(rule("get list watch", "pods", names="a")))
        async with await api.user(admin, "alice") as alice:
            assert (await alice.get(core_pb2.Pod, "a", "default")).metadata.name == "a"
            assert (
                len((await alice.list(core_pb2.Pod, "default", field_selector="metadata.name=a")).items) == 1
            )
            logs = api_pb2.LogsRequest(namespace="default", pod="missing")
            for refused, missing in (
                (alice.get(core_pb2.Pod, "b", "default"), 'get resource "pods"'),
                (alice.get(core_pb2.Pod, "missing", "default"), 'get resource "pods"'),
                (alice.list(core_pb2.Pod, "default", field_selector="metadata.name!=a"), "list"),
                (alice.get(core_pb2.Pod, "a", "default", revision=1), 'get resource "history"'),
                (alice.history.revisions(operations.key_of(pod("a"))), 'get resource "history"'),
                (drain(alice.watch_kinds([core_pb2.Pod], after_revision=0)), r'watch resource "\*"'),
                (drain(alice.logs(logs)), 'get resource "pods/log"'),
                (drain(alice.backup()), 'create resource "backups"'),
                (alice.usage("default"), 'list resource "pods" in API group "metrics'),
                (alice.inspect_node("n1"), 'get resource "nodes/proxy"'),
            ):
                with pytest.raises(ForbiddenError, match=f'User "alice" cannot {missing}'):
                    await refused
            assert (await alice.cluster_status()).cluster_id == "test"
            async with one_watch(api, alice, operations.key_of(pod("a"))) as batches:
                await anext(batches)
                await admin.delete(rbac_pb2.RoleBinding, "granted", "default")
                with pytest.raises(ForbiddenError, match="cannot watch"):
                    await anext(batches)


async def test_who_runs_pods_asks_nodes_for_their_images_and_nothing_else():
    async with serving() as api, api.client() as admin:
        await create_all(admin, *granted(rule("create", "pods")))
        async with await api.user(admin, "alice") as alice:
            own = "image-id/default/a/main"
            with pytest.raises(NotFoundError, match="n1"):
                await alice.inspect_node("n1", path=own)
            for asked in (
                {"path": "image-id/other/a/main"},
                {"path": "image-id//a/main"},
                {"path": "stats/summary"},
                {"path": own, "pods": True},
                {"path": own, "metrics": True},
            ):
                with pytest.raises(ForbiddenError):
                    await alice.inspect_node("n1", **asked)


async def test_the_past_of_a_namespace_begins_with_its_creation():
    async with serving() as api, api.client() as admin:
        await create_all(admin, namespace("team"), annotated_secret("theirs", "team"))
        earlier = api.store.revision
        await admin.delete(config_pb2.Secret, "theirs", "team")
        await admin.delete(config_pb2.ServiceAccount, "default", "team")
        ending = await admin.delete(core_pb2.Namespace, "team")
        ending.spec.ClearField("finalizers")
        ending.metadata.ClearField("finalizers")
        await admin.update(ending)
        editor = binding("edit", "edit", kind="ClusterRole", ns="team")
        await create_all(admin, namespace("team"), editor, annotated_secret("ours", "team"))
        key = operations.key_of(config_pb2.Secret, "", "team")
        async with await api.user(admin, "alice") as alice:
            assert len((await admin.history.revisions(key)).changes) == 3
            assert len((await alice.history.revisions(key)).changes) == 1
            assert len(await drain(alice.history.differences(key, from_revision=earlier))) == 1
            with pytest.raises(CompactedError, match="too old"):
                await alice.list(config_pb2.Secret, "team", revision=earlier)
            with pytest.raises(CompactedError, match="too old"):
                await drain(alice.watch(config_pb2.Secret, "team", after_revision=earlier - 1))


async def test_the_permission_for_a_request_covers_the_calls_of_a_gateway():
    async with serving() as api, api.client() as admin, api.client("g1", pki.ROLE_GATEWAY) as gateway:
        await create_all(admin, pod("a"), annotated_secret(), *granted(rule("patch", "pods")))
        user = await admin.create(access_pb2.User(metadata=meta("alice")))

        def for_request(verb):
            request = behind_gateway(verb, "pods", "a").request
            return gateway.delegated(
                access_pb2.Delegation(
                    name="alice", role=pki.ROLE_USER, uid=user.metadata.uid, request=request
                )
            )

        await for_request("patch").update(await for_request("patch").get(core_pb2.Pod, "a", "default"))
        for refused in (
            for_request("get").get(core_pb2.Pod, "a", "default"),
            for_request("patch").get(config_pb2.Secret, "password", "default"),
            gateway.list(core_pb2.Pod),
        ):
            with pytest.raises(ForbiddenError):
                await refused
        assert (await gateway.list(CustomResourceDefinition)).items == []


async def test_the_controller_manager_collects_secrets_without_seeing_them():
    async with (
        serving() as api,
        api.client() as admin,
        api.client("controller-manager", pki.ROLE_COMPONENT) as manager,
    ):
        before = api.store.revision
        await admin.create(annotated_secret())
        (seen,) = (await manager.list(config_pb2.Secret)).items
        seen.metadata.owner_references.add(api_version="v1", kind="Pod", name="a", uid="1")
        answers = [seen, await manager.get(config_pb2.Secret, "password", "default")]
        answers += (await manager.commit([operations.update_owners(seen)])).objects
        assert (await admin.get(config_pb2.Secret, "password", "default")).data == annotated_secret().data
        answers.append(await manager.delete(config_pb2.Secret, "password", "default"))
        async with aclosing(
            manager.watch(config_pb2.Secret, after_revision=before, previous=True)
        ) as batches:
            answers += [
                each for event in (await anext(batches)).events for each in (event.object, event.previous)
            ]
        assert len(answers) == 10
        assert "hunter2" not in str(answers)
        with pytest.raises(ForbiddenError, match="old versions of secrets"):
            await manager.history.revisions(operations.key_of(annotated_secret()))


async def test_custom_objects_are_read_until_their_definition_is_deleted():
    kind = kind_of_definition(definition())
    async with serving(bookmark_ms=3_600_000) as api, api.client() as admin:
        await create_all(admin, definition(), widget(spec={"size": 1}))
        assert (await admin.get(kind, "w", "default")).content == b'{"spec":{"size":1}}'
        (bare,) = (await admin.list(kind, metadata_only=True)).items
        assert (bare.kind, bare.metadata.name, bare.content) == ("Widget", "w", b"")
        for name, role, level, is_shown in (
            ("root", pki.ROLE_ADMIN, ALL_KINDS_LEVEL, True),
            ("root", pki.ROLE_ADMIN, 4, False),
            ("n1", pki.ROLE_NODE, ALL_KINDS_LEVEL, False),
        ):
            async with api.channel(name, role) as channel:
                request = api_pb2.ListRequest(key=api_pb2.ObjectKey(feature_level=level))
                listed = await api_pb2_grpc.ObjectsStub(channel).List(request)
            assert any(each.value.type_url == kind.type_url for each in listed.objects) is is_shown
        async with one_watch(api, admin, operations.key_of(kind)) as batches:
            await anext(batches)
            ending = await admin.delete(CustomResourceDefinition, "widgets.example.com")
            await admin.delete(kind, "w", "default")
            assert len((await anext(batches)).events) == 1
            ending.metadata.ClearField("finalizers")
            await admin.commit([operations.update_owners(ending)])
            with pytest.raises(InvalidError) as raised:
                await anext(batches)
        assert is_unknown_kind(raised.value)
        assert len((await admin.history.revisions(api_pb2.ObjectKey(), limit=2)).changes) == 2


async def test_the_audit_log_has_writes_refusals_and_reads_of_secrets(tmp_path):
    path = tmp_path / "audit" / "audit.log"
    async with serving(audit=path) as api, api.client() as admin:
        created = await admin.create(pod("", generate_name="web-"))
        await admin.create(annotated_secret())
        await admin.list(core_pb2.Pod)
        await admin.get(config_pb2.Secret, "password", "default")
        with pytest.raises(NotFoundError):
            await admin.delete(core_pb2.Pod, "missing", "default")
        bob = admin.delegated(access_pb2.Delegation(impersonate=access_pb2.UserInfo(username="bob")))
        for refused in (bob.list(config_pb2.Secret), bob.create(annotated_secret("other"))):
            with pytest.raises(ForbiddenError):
                await refused
        await drain(admin.backup())
        async with api.client("mallory", "strangers") as stranger:
            with pytest.raises(UnauthenticatedError):
                await stranger.list(core_pb2.Pod)
    text = path.read_text()
    lines = [line for line in map(json.loads, text.splitlines()) if line.get("role") != "h9s:system"]
    fields = ("user", "impersonator", "verb", "resource", "name", "outcome")
    assert [tuple(line.get(field, "") for field in fields) for line in lines] == [
        ("root", "", "create", "pods", created.metadata.name, "OK"),
        ("root", "", "create", "secrets", "password", "OK"),
        ("root", "", "get", "secrets", "password", "OK"),
        ("root", "", "delete", "pods", "missing", "NotFound"),
        ("bob", "root", "list", "secrets", "", "Forbidden"),
        ("bob", "root", "create", "secrets", "other", "Forbidden"),
        ("root", "", "create", "backups", "", "OK"),
        ("", "", "", "", "", "Unauthenticated"),
    ]
    assert all(line["source"].startswith("127.0.0.1") for line in lines)
    assert lines[0]["revision"] == int(created.metadata.resource_version)
    assert "hunter2" not in text
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


async def test_the_audit_log_names_the_client_behind_a_gateway_whose_token_is_refused(tmp_path):
    path = tmp_path / "audit.log"
    request = access_pb2.RequestInfo(
        verb="list", resource="pods", source_address="10.1.2.3", user_agent="curl"
    )
    async with serving(audit=path) as api, api.client("g1", pki.ROLE_GATEWAY) as gateway:
        with pytest.raises(UnauthenticatedError):
            await gateway.delegated(access_pb2.Delegation(token="a.b.c", request=request)).list(core_pb2.Pod)
    (line,) = (each for each in map(json.loads, path.read_text().splitlines()) if "user" not in each)
    fields = ("outcome", "gateway", "source", "userAgent", "resource")
    assert [line[field] for field in fields] == ["Unauthenticated", "g1", "10.1.2.3", "curl", "pods"]


async def test_the_audit_log_has_renewed_certificates_and_that_of_the_front_proxy(tmp_path):
    path, request = tmp_path / "audit.log", pki.make_csr("any")[1]
    async with serving(audit=path) as api, api.client("g1", pki.ROLE_GATEWAY) as gateway:
        await gateway.certificates.renew(request)
        await gateway.access.issue_front_proxy_certificate(request)
    lines = map(json.loads, path.read_text().splitlines())
    issued = [(line["user"], line["name"]) for line in lines if line.get("resource") == "certificates"]
    assert issued == [("g1", "g1"), ("g1", pki.FRONT_PROXY_NAME)]
