"""Heartbeats are not stored, but nodes' conditions and Leases show them."""

import json
from datetime import datetime

import pytest

from h9s import pki
from h9s._pb import meta_pb2
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Node
from h9s._pb.rbac_pb2 import PolicyRule, Role, RoleBinding, RoleRef, Subject
from h9s.api.nodes import heartbeats
from tests.integration.apiserver.serving import CLOCK, serving
from tests.integration.gateway.objects import created

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
LONG_AGO = 1_700_000_000


@pytest.fixture
async def apiserver():
    """Its leader leaves the conditions as the tests write them."""
    async with serving(node_grace_period_ms=600_000) as served:
        yield served


@pytest.fixture(autouse=True)
async def _nodes(client, monkeypatch):
    monkeypatch.setattr(heartbeats, "PERIOD_SECONDS", 1)
    for name, status, reason in (("lost", "Unknown", "NodeStatusUnknown"), ("up", "True", "HowbeletReady")):
        node = Node(metadata=meta_pb2.ObjectMeta(name=name))
        ready = node.status.conditions.add(type="Ready", status=status, reason=reason)
        ready.last_heartbeat_time.seconds = LONG_AGO
        node.status.conditions.add(type="MemoryPressure", status="False")
        node.status.conditions.add(type="Other", status="True").last_heartbeat_time.seconds = 5
        await client.create(node)


def seconds(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


async def names(https, query: str = "") -> list[str]:
    return [each["metadata"]["name"] for each in (await https.get(f"{LEASES}?{query}")).json["items"]]


async def test_conditions_have_the_time_of_the_last_heartbeat(https):
    start = int(CLOCK.wall())
    listed = (await https.get("/api/v1/nodes")).json["items"]
    for nodes in (listed, [(await https.get(f"/api/v1/nodes/{name}")).json for name in ("lost", "up")]):
        lost, up = ([seconds(each["lastHeartbeatTime"]) for each in n["status"]["conditions"]] for n in nodes)
        assert lost == [LONG_AGO, LONG_AGO, 5]
        assert start <= up[0] == up[1] <= CLOCK.wall()


async def test_each_node_has_a_lease_that_is_not_stored(https, client):
    start = int(CLOCK.wall())
    lost, up = (await https.get(LEASES)).json["items"]
    assert seconds(lost["spec"]["renewTime"]) == LONG_AGO
    assert start <= seconds(up["spec"]["renewTime"]) <= CLOCK.wall()
    assert (await https.get(f"{LEASES}/lost")).json["spec"] == lost["spec"]
    assert up["metadata"]["ownerReferences"][0]["uid"] == (await client.get(Node, "up")).metadata.uid
    assert await names(https, "fieldSelector=spec.holderIdentity=up") == ["up"]
    assert await names(https, "labelSelector=a=b") == []
    assert (await https.get(f"{LEASES}/none")).json[
        "message"
    ] == 'leases.coordination.k8s.io "none" not found'
    assert not (await client.list(Lease, "kube-node-lease")).items


async def test_a_stored_lease_comes_first(https):
    await created(https, LEASES, {"metadata": {"name": "up"}, "spec": {"holderIdentity": "mine"}})
    assert await names(https) == ["up", "lost"]
    assert (await https.get(f"{LEASES}/up")).json["spec"]["holderIdentity"] == "mine"


async def test_a_watch_has_renewals_and_deletions(https, client):
    async with https.session.get(f"{LEASES}?watch=1") as response:

        async def event() -> tuple[str, str]:
            found = json.loads(await response.content.readline())
            return found["type"], found["object"]["metadata"]["name"]

        assert {await event(), await event()} == {("ADDED", "lost"), ("ADDED", "up")}
        assert await event() == ("MODIFIED", "up")
        await client.delete(Node, "lost")
        while (found := await event()) == ("MODIFIED", "up"):
            continue
        assert found == ("DELETED", "lost")


async def test_the_permission_for_the_leases_is_enough_and_shows_no_nodes(gateway, https, client):
    await created(https, "/apis/h9s.io/v1/users", {"metadata": {"name": "bob"}})
    key, request = pki.make_csr("bob")
    issued = await client.access.issue_certificate("bob", request)
    metadata = meta_pb2.ObjectMeta(namespace="kube-node-lease", name="read")
    rule = PolicyRule(verbs=["get", "list"], api_groups=["coordination.k8s.io"], resources=["leases"])
    async with gateway.https(pki.Credential(issued.certificate_pem, key)) as bob:
        assert (await bob.get(LEASES)).status == 403
        await client.create(Role(metadata=metadata, rules=[rule]))
        subjects, role = [Subject(kind="User", name="bob")], RoleRef(kind="Role", name="read")
        await client.create(RoleBinding(metadata=metadata, subjects=subjects, role_ref=role))
        assert await names(bob) == ["lost", "up"]
        assert (await bob.get(f"{LEASES}/up")).status == 200
        assert (await bob.get("/api/v1/nodes/up")).status == 403
