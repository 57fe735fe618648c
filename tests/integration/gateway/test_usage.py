"""PodUsage and NodeUsage, through a gateway and an apiserver, from howbelets with given points."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc.aio
import pytest

from h9s import pki
from h9s._pb import api_pb2, api_pb2_grpc, core_pb2, meta_pb2
from h9s.client import Client
from h9s.gateway.own_api import usage
from tests.builders.access import binding, role, rule
from tests.integration.apiserver.serving import CA
from tests.integration.apiserver.users import create_user

OWN = "/apis/h9s.io/v1"
PODS = f"{OWN}/namespaces/default/podusages"
TABLE = {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
SERIES = api_pb2.UsageSeries(times=[100, 220], cpu_micros=[250_000, 1500], memory_kibibytes=[1024, 2048])
SHOWN = {"times": [100, 220], "cpuMillis": [250, 1.5], "memoryBytes": [2**20, 2**21]}


async def history(request: api_pb2.UsageHistoryRequest, _: Any) -> api_pb2.UsageHistoryResponse:
    pods = [
        api_pb2.PodUsageHistory(uid=uid, containers={"b": SERIES, "a": SERIES}) for uid in request.pod_uids
    ]
    return api_pb2.UsageHistoryResponse(node=None if pods else SERIES, pods=pods, interval_seconds=15)


@asynccontextmanager
async def howbelet(client: Client, name: str, *, is_old: bool = False) -> AsyncIterator[None]:
    own = pki.issue(
        CA, common_name=name, organization=pki.ROLE_NODE, dns_names=[pki.HOWBELET_NAME], server=True
    )
    server = grpc.aio.server()
    if not is_old:
        servicer: Any = type("Metrics", (), {"Usage": None, "UsageHistory": staticmethod(history)})
        api_pb2_grpc.add_MetricsServicer_to_server(servicer, server)
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(own.key, own.certificate)]))
    await server.start()
    try:
        node = await client.create(core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=name)))
        node.status.conditions.add(type="Ready", status="True")
        node.status.addresses.add(type="InternalIP", address="127.0.0.1")
        node.status.daemon_endpoints.kubelet_endpoint.port = port
        await client.update_status(node)
        yield
    finally:
        await server.stop(None)


@pytest.fixture(autouse=True)
async def _nodes(client: Client) -> AsyncIterator[None]:
    """Each pod has the name of its node."""
    async with howbelet(client, "new"), howbelet(client, "old", is_old=True):
        await client.create(core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="down")))
        for name in ("new", "old", "down", "gone"):
            pod = core_pb2.Pod(
                metadata=meta_pb2.ObjectMeta(name=name, namespace="default", labels={"a": name})
            )
            pod.spec.node_name = name
            pod.spec.containers.add(name="a", image="a")
            await client.create(pod)
        yield


async def test_nodes_that_do_not_answer_give_warnings_and_empty_series(https):
    answer = await https.get(PODS)
    assert {each["metadata"]["name"]: each["containers"] for each in answer.json["items"]} == {
        "new": [{"name": "a", **SHOWN}, {"name": "b", **SHOWN}],
        **{name: [] for name in ("down", "gone", "old")},
    }
    assert answer.headers.getall("Warning") == [
        '299 - "no usage from node down: the node is not ready"',
        '299 - "no usage from node gone: the node does not exist"',
        '299 - "no usage from node old: its howbelet is too old: upgrade it"',
    ]
    node = await https.get(f"{OWN}/nodeusages/new")
    assert node.json.items() >= {"kind": "NodeUsage", "intervalSeconds": 15, **SHOWN}.items()
    assert "Warning" not in node.headers
    assert (await https.get(f"{PODS}/none")).json["message"] == 'podusages.h9s.io "none" not found'


async def test_a_table_has_the_latest_and_the_highest_sum(https):
    answer = await https.get(PODS, params={"labelSelector": "a in (new,old)"}, headers=TABLE)
    assert [row["cells"] for row in answer.json["rows"]] == [
        ["new", "3m", "500m", "4Mi", "4Mi", "2m"],
        ["old", *["<unknown>"] * 5],
    ]


@pytest.mark.parametrize(("micros", "shown"), [(200, "0m"), (2_000_000, "2000m")])
async def test_a_table_has_cpu_in_thousandths_as_kubectl_top(https, monkeypatch, micros, shown):
    series = api_pb2.UsageSeries(times=[100], cpu_micros=[micros], memory_kibibytes=[1024])
    monkeypatch.setitem(globals(), "SERIES", series)
    answer = await https.get(f"{OWN}/nodeusages/new", headers=TABLE)
    assert answer.json["rows"][0]["cells"] == ["new", shown, shown, "1Mi", "1Mi", "0s"]


async def test_too_many_objects_are_refused(https, monkeypatch):
    monkeypatch.setattr(usage, "MAX_OBJECTS", 3)
    assert (await https.get(PODS)).json["message"] == "4 pods match, but at most 3 may: use a selector"


@pytest.mark.parametrize("measured", ["pods", "nodes"])
async def test_a_user_needs_what_kubectl_top_needs(gateway, client, measured):
    await create_user(client, "bob")
    bob = {"Authorization": f"Bearer {(await client.access.create_token('bob', '')).token}"}
    namespace = "default" if measured == "pods" else ""
    await client.create(role("top", rule("get list", measured, "metrics.k8s.io"), ns=namespace))
    await client.create(binding("top", "top", ns=namespace, subject="User/bob"))
    paths = [PODS, f"{PODS}/new", f"{OWN}/podusages", f"{OWN}/nodeusages", f"{OWN}/nodeusages/new"]
    async with gateway.https(None) as https:
        statuses = [(await https.get(path, headers=bob)).status for path in paths]
    assert statuses == ([200, 200, 403, 403, 403] if measured == "pods" else [403, 403, 403, 200, 200])
