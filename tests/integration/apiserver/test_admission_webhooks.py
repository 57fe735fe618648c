"""Admission webhooks on a real HTTPS server, called by an apiserver for gRPC and REST clients."""

import asyncio

import pytest
from aiohttp import web

from h9s import pki
from h9s._pb import apps_pb2, config_pb2, core_pb2, webhooks_pb2
from h9s.client import operations
from h9s.errors import AdmissionError, InvalidError, NotFoundError
from tests.builders.leases import lease
from tests.builders.metadata import meta, namespace
from tests.builders.nodes import node
from tests.builders.pods import pod
from tests.builders.workloads import replica_set
from tests.integration.apiserver.fake_howbelet import with_howbelet
from tests.integration.apiserver.serving import serving
from tests.integration.apiserver.webhook_server import (
    allow,
    deny,
    mutating,
    patch,
    put,
    serving_webhooks,
    validating,
)
from tests.integration.gateway.serving import serving_gateway
from tests.waiting import until

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


@pytest.fixture
async def hooks():
    async with serving_webhooks() as server:
        yield server


@pytest.fixture
async def api(hooks):
    async with serving() as served:
        yield served


@pytest.fixture
async def client(api):
    async with api.client() as made:
        yield made


@pytest.fixture
async def https(api):
    async with serving_gateway(api) as gateway, gateway.https() as made:
        yield made


def config_map(name="settings", ns="default", *, labels=None, **data):
    return config_pb2.ConfigMap(metadata=meta(name, ns, labels=labels), data=data or {"a": "1"})


async def refusal(call):
    with pytest.raises(AdmissionError) as raised:
        await call
    return raised.value


def names(requests):
    return [request["name"] for request in requests]


async def test_a_webhook_sees_each_write_as_kubernetes_shows_it(hooks, client):
    await client.create(validating(hooks.webhook("see")))
    stored = await client.create(config_map())
    stored.data["a"] = "2"
    await client.commit([operations.update(stored)], dry_run=True)
    await client.delete(config_pb2.ConfigMap, "settings", "default", propagation_policy="Background")

    created, updated, deleted = hooks.requests["see"]
    assert created.pop("object")["data"] == {"a": "1"}
    assert created.pop("uid") != updated["uid"]
    kind = {"group": "", "version": "v1", "kind": "ConfigMap"}
    resource = {"group": "", "version": "v1", "resource": "configmaps"}
    assert created == {
        "kind": kind,
        "requestKind": kind,
        "resource": resource,
        "requestResource": resource,
        "name": "settings",
        "namespace": "default",
        "operation": "CREATE",
        "userInfo": {"username": "root", "groups": ["h9s:admin", "system:masters", "system:authenticated"]},
        "oldObject": None,
        "dryRun": False,
        "options": {"kind": "CreateOptions", "apiVersion": "meta.k8s.io/v1"},
    }
    assert (updated["oldObject"]["data"], updated["object"]["data"]) == ({"a": "1"}, {"a": "2"})
    assert (updated["dryRun"], updated["options"]["dryRun"]) == (True, ["All"])
    assert (deleted["object"], deleted["oldObject"]["data"]) == (None, {"a": "1"})
    assert deleted["options"]["propagationPolicy"] == "Background"
    assert (hooks.http[0].path_qs, hooks.http[0].content_type) == ("/see?timeout=28s", "application/json")
    assert len(hooks.client_ports) == 1


async def test_a_denial_keeps_its_code_reason_and_message_and_is_not_repeated(hooks, client, https):
    causes = {"causes": [{"field": "data.a", "message": "too small"}]}
    hooks.handlers["no"] = lambda _: deny(code=503, reason="Closed", message="not\x1b today", details=causes)
    await client.create(validating(hooks.webhook("no")))
    message = 'admission webhook "no.example.com" denied the request: not  today'

    error = await refusal(client.create(config_map()))
    answer = await https.post(CONFIG_MAPS, {"metadata": {"name": "settings"}})

    assert (error.code, error.status_reason, error.message) == (503, "Closed", message)
    assert (answer.status, answer.json["reason"], answer.json["message"]) == (503, "Closed", message)
    assert answer.json["details"]["causes"][0]["field"] == "data.a"
    assert len(hooks.requests["no"]) == 2
    with pytest.raises(NotFoundError):
        await client.get(config_pb2.ConfigMap, "settings", "default")


async def test_mutations_run_in_order_and_again_if_needed_before_validation(hooks, client, https):
    def append(letter):
        return lambda request: patch(put("/data/a", request["object"]["data"]["a"] + letter), warnings=["hm"])

    hooks.handlers |= {letter: append(letter) for letter in "xyz"}
    again = {"reinvocationPolicy": "IfNeeded"}
    await client.create(mutating(hooks.webhook("z"), hooks.webhook("last", **again), name="b"))
    await client.create(mutating(hooks.webhook("y", **again), hooks.webhook("x"), name="a"))
    await client.create(validating(hooks.webhook("see")))

    answer = await https.post(CONFIG_MAPS, {"metadata": {"name": "settings"}, "data": {"a": ""}})

    assert answer.json["data"] == {"a": "yxzy"}
    assert [each["object"]["data"]["a"] for each in hooks.requests["last"]] == ["yxz", "yxzy"]
    assert [each["object"]["data"]["a"] for each in hooks.requests["see"]] == ["yxzy"]
    assert answer.headers.getall("Warning") == ['299 - "hm"']


async def test_a_mutated_object_gets_defaults_and_is_validated(hooks, client):
    container = {"name": "first", "image": "busybox:1"}
    hooks.handlers["inject"] = lambda _: patch(put("/spec/initContainers", [container]))
    await client.create(mutating(hooks.webhook("inject", "pods")))

    stored = await client.create(pod())
    assert stored.spec.init_containers[0].termination_message_policy == "File"

    container["name"] = "No Name"
    with pytest.raises(InvalidError, match=r"initContainers\[0\].name"):
        await client.create(pod("other"))


async def test_a_large_object_is_mutated_like_a_small_one(hooks, client):
    hooks.handlers["copy"] = lambda _: patch({"op": "copy", "from": "/data/a", "path": "/data/b"})
    await client.create(mutating(hooks.webhook("copy")))
    stored = await client.create(config_map(a="x" * 300_000))
    assert dict(stored.data) == dict.fromkeys("ab", "x" * 300_000)


async def test_selectors_and_conditions_choose_the_requests(hooks, client):
    marked = {"matchLabels": {"check": "yes"}}
    condition = {"name": "b", "expression": "object.data.b == 'x'"}
    await client.create(
        validating(
            hooks.webhook("namespace", "configmaps", "namespaces", namespaceSelector=marked),
            hooks.webhook("object", objectSelector=marked),
            hooks.webhook("condition", matchConditions=[condition], failurePolicy="Ignore"),
        )
    )
    await client.create(namespace("other"))
    made = (namespace("shop", labels={"check": "yes"}), config_map("inside", "shop"))
    await client.commit([operations.create(each) for each in made])
    labelled = await client.create(config_map("labelled", labels={"check": "yes"}))
    labelled.metadata.labels.clear()
    await client.update(labelled)
    await client.create(config_map("chosen", b="x"))
    await client.create(config_map("spared", b="y"))

    assert sorted(names(hooks.requests["namespace"])) == ["inside", "shop"]
    assert names(hooks.requests["object"]) == ["labelled", "labelled"]
    assert names(hooks.requests["condition"]) == ["chosen"]

    await client.create(validating(hooks.webhook("strict", matchConditions=[condition]), name="strict"))
    error = await refusal(client.create(config_map("without-b")))
    assert error.code == 403
    assert 'matchConditions of webhook "strict.example.com"' in error.message


async def test_a_webhook_for_another_version_gets_that_one(hooks, client, https):
    old = {"apiGroups": ["autoscaling"], "apiVersions": ["v1"]}
    hooks.handlers["old"] = lambda _: patch(put("/spec/targetCPUUtilizationPercentage", 35))
    await client.create(
        mutating(
            hooks.webhook("old", "*", rule=old), hooks.webhook("exact", "*", rule=old, matchPolicy="Exact")
        )
    )
    spec = {
        "maxReplicas": 3,
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
    }
    path = "/apis/autoscaling/{}/namespaces/default/horizontalpodautoscalers"

    answer = await https.post(path.format("v2"), {"metadata": {"name": "new"}, "spec": spec})
    await https.post(path.format("v1"), {"metadata": {"name": "old"}, "spec": spec})

    assert answer.json["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 35
    versions = [(each["kind"]["version"], each["requestKind"]["version"]) for each in hooks.requests["old"]]
    assert versions == [("v1", "v2"), ("v1", "v1")]
    assert names(hooks.requests["exact"]) == ["old"]


async def test_a_change_of_scale_is_shown_as_a_scale(hooks, client, https):
    await client.create(replica_set())
    hooks.handlers["double"] = lambda request: patch(
        put("/spec/replicas", 2 * request["object"]["spec"]["replicas"])
    )
    await client.create(mutating(hooks.webhook("double", "*/scale")))
    await client.create(validating(hooks.webhook("parts", "pods/*"), hooks.webhook("whole", "*")))

    await https.request(
        "PATCH",
        "/apis/apps/v1/namespaces/default/replicasets/web/scale",
        json={"spec": {"replicas": 3}},
        headers={"Content-Type": "application/merge-patch+json"},
    )

    assert (await client.get(apps_pb2.ReplicaSet, "web", "default")).spec.replicas == 6
    (scale,) = hooks.requests["double"]
    assert scale["kind"] == {"group": "autoscaling", "version": "v1", "kind": "Scale"}
    assert (scale["resource"]["resource"], scale["oldObject"]["spec"]) == ("replicasets", {"replicas": 1})
    assert not hooks.requests["whole"]


async def test_subresources_of_pods_are_shown_as_their_own_kinds(hooks, client):
    waiting = await client.create(pod())
    await client.create(node())
    await client.create(validating(hooks.webhook("parts", "pods/*"), hooks.webhook("whole", "*")))

    waiting.spec.node_name = "n1"
    bound = await client.update(waiting)
    bound.status.phase = "Running"
    await client.update_status(bound)
    await client.commit([operations.evict(bound, grace_period_seconds=7)])

    binding, status, eviction = hooks.requests["parts"]
    shown = [
        (each["operation"], each["subResource"], each["object"]["kind"]) for each in hooks.requests["parts"]
    ]
    assert shown == [
        ("CREATE", "binding", "Binding"),
        ("UPDATE", "status", "Pod"),
        ("CREATE", "eviction", "Eviction"),
    ]
    assert (binding["object"]["target"]["name"], binding["oldObject"]) == ("n1", None)
    assert status["object"]["status"]["phase"] == "Running"
    assert eviction["object"]["deleteOptions"]["gracePeriodSeconds"] == 7
    assert not hooks.requests["whole"]


async def test_a_patch_of_a_status_cannot_change_the_spec(hooks, client):
    stored = await client.create(replica_set())
    hooks.handlers["both"] = lambda _: patch(put("/spec/replicas", 9), put("/status/replicas", 5))
    await client.create(mutating(hooks.webhook("both", "replicasets/status")))
    updated = await client.update_status(stored)
    assert (updated.spec.replicas, updated.status.replicas) == (1, 5)


async def test_connections_to_pods_can_be_denied(hooks):
    hooks.handlers["no"] = lambda _: deny(code=403, message="keep out")
    async with (
        with_howbelet() as (howbelet, _, api),
        api.client() as client,
        serving_gateway(api) as gateway,
        gateway.https() as https,
    ):
        await client.create(validating(hooks.webhook("no", "pods/*", rule={"operations": ["CONNECT"]})))
        for path in (
            "exec?container=main&command=sh&stdout=1",
            "attach?container=main&stdin=1",
            "portforward",
        ):
            answer = await https.post(f"/api/v1/namespaces/default/pods/web/{path}")
            assert answer.status == 403
            assert "denied the request: keep out" in answer.json["message"]
        assert (
            "keep out" in (await https.get("/api/v1/namespaces/default/pods/web:80/proxy/")).json["message"]
        )

    assert not howbelet.requests
    run, attach, forward, proxy = (each["object"] for each in hooks.requests["no"])
    assert (run["kind"], run["command"], run["container"]) == ("PodExecOptions", ["sh"], "main")
    assert (attach["kind"], attach["stdin"]) == ("PodAttachOptions", True)
    assert (forward["kind"], proxy["kind"]) == ("PodPortForwardOptions", "PodProxyOptions")
    assert set(names(hooks.requests["no"])) == {"web"}


async def test_the_failure_policy_decides_about_nonsense_but_not_about_a_patch_that_does_not_fit(
    hooks, client
):
    hooks.handlers["odd"] = lambda _: web.Response(text="<html>")
    stored = await client.create(mutating(hooks.webhook("odd")))
    error = await refusal(client.create(config_map()))
    assert (error.code, error.status_reason) == (500, "InternalError")
    assert "failed calling webhook \"odd.example.com\": its answer is not JSON: '<html>'" in error.message

    stored.webhooks[0].failure_policy = "Ignore"
    await client.update(stored)
    await client.create(config_map())

    hooks.handlers["odd"] = lambda _: patch(put("/metadata/name", "another"))
    error = await refusal(client.create(config_map("second")))
    assert "metadata.name cannot be changed" in error.message


async def test_validating_webhooks_run_at_the_same_time(hooks, client):
    hooks.handlers |= {"one": hooks.hang, "two": hooks.hang}
    await client.create(validating(hooks.webhook("one"), hooks.webhook("two")))
    writing = asyncio.create_task(client.create(config_map()))
    await until(lambda: len(hooks.http) == 2)
    hooks.released.set()
    await writing


async def test_a_hanging_webhook_holds_up_only_the_writes_that_it_matches(hooks, client):
    hooks.handlers["slow"] = hooks.hang
    await client.create(validating(hooks.webhook("slow"), hooks.webhook("quick", "pods")))
    held = [asyncio.create_task(client.create(config_map(f"held-{number}"))) for number in range(80)]
    await until(lambda: len(hooks.requests["slow"]) == 64)

    await client.create(pod())
    await client.create(lease())

    assert not any(task.done() for task in held)
    assert len(hooks.requests["slow"]) == 64
    hooks.released.set()
    await asyncio.gather(*held)
    assert len(hooks.requests["slow"]) == 80


async def test_a_webhook_that_refuses_everything_leaves_the_control_plane_working(hooks, api, client):
    hooks.handlers["no"] = lambda _: deny()
    await client.create(validating(hooks.webhook("no", "*/*")))
    await client.create(mutating(hooks.webhook("no", "*/*")))

    async with api.client("howbe-scheduler", pki.ROLE_COMPONENT) as scheduler:
        await scheduler.create(lease("howbe-scheduler", "kube-system"))
    assert not hooks.http
    error = await refusal(client.create(lease()))
    assert error.message.endswith("denied the request without explanation")

    await client.delete(webhooks_pb2.ValidatingWebhookConfiguration, "test")
    await client.delete(webhooks_pb2.MutatingWebhookConfiguration, "test")
    assert isinstance(await client.create(pod()), core_pb2.Pod)


async def test_a_webhook_of_v1beta1_need_not_repeat_uid_and_type(hooks, client):
    changed = patch(put("/data/b", "2"))["patch"]
    hooks.handlers["beta"] = lambda _: web.json_response({"response": allow(patch=changed)})
    await client.create(mutating(hooks.webhook("beta", admissionReviewVersions=["v9", "v1beta1", "v1"])))
    assert (await client.create(config_map())).data["b"] == "2"
