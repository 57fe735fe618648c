from __future__ import annotations

import asyncio

from h9s._pb import config_pb2
from h9s.api.manifests.codec import from_dict, to_dict
from tests.integration.gateway.objects import (
    DEPLOYMENT,
    DEPLOYMENTS,
    MAPS,
    POD,
    POD_SPEC,
    PODS,
    config_map,
    create_together,
    created,
    names_in,
    patch,
    version_of,
)
from tests.integration.gateway.serving import serving_gateway

APPLY = "apply-patch+yaml"
WEB = f"{DEPLOYMENTS}/web"


async def test_the_life_of_an_object(https):
    made = await created(https, MAPS, config_map(key="1"))
    assert (await https.post(MAPS, config_map())).json["message"] == 'configmaps "a" already exists'
    assert (await https.request("PUT", f"{MAPS}/a", json=made)).json == made
    changed = (await https.request("PUT", f"{MAPS}/a", json=made | {"data": {"key": "2"}})).json
    assert int(version_of(changed)) > int(version_of(made))
    assert (
        "the object has been modified" in (await https.request("PUT", f"{MAPS}/a", json=made)).json["message"]
    )
    for stale in ({"uid": "other"}, {"resourceVersion": version_of(made)}):
        assert (await https.request("DELETE", f"{MAPS}/a", json={"preconditions": stale})).status == 409
    current = {"preconditions": {"resourceVersion": version_of(changed)}}
    assert (await https.request("DELETE", f"{MAPS}/a", json=current)).json["details"]["uid"] == made[
        "metadata"
    ]["uid"]
    assert (await https.get(f"{MAPS}/a")).json["message"] == 'configmaps "a" not found'


async def test_each_api_accepts_the_resource_version_of_the_other(https, client):
    made = await created(https, MAPS, config_map())
    over_grpc = await client.update(from_dict(made | {"data": {"by": "grpc"}}))
    await https.request("PUT", f"{MAPS}/a", json=to_dict(over_grpc) | {"data": {"by": "rest"}})
    assert (await client.get(config_pb2.ConfigMap, "a")).data == {"by": "rest"}


async def test_a_dry_run_changes_nothing(https):
    made = await created(https, MAPS, config_map())
    new = (await https.post(f"{MAPS}?dryRun=All", {"metadata": {"generateName": "b-"}})).json
    assert new["metadata"]["name"].startswith("b-")
    patched = (await patch(https, f"{MAPS}/a", {"data": {"key": "1"}}, dryRun="All")).json
    assert (patched["data"], version_of(patched)) == ({"key": "1"}, version_of(made))
    assert (await https.request("DELETE", f"{MAPS}/a", json={"dryRun": ["All"]})).status == 200
    assert names_in((await https.request("DELETE", f"{MAPS}?dryRun=All")).json) == ["a"]
    assert [item["metadata"] for item in (await https.get(MAPS)).json["items"]] == [made["metadata"]]


async def test_concurrent_patches_through_two_gateways_all_take_effect(apiserver, https):
    await created(https, MAPS, config_map())
    async with serving_gateway(apiserver) as gateway, gateway.https() as other:
        patches = (
            patch(each, f"{MAPS}/a", {"data": {f"k{n}": ""}}) for n, each in enumerate([https, other] * 10)
        )
        assert {answer.status for answer in await asyncio.gather(*patches)} == {200}
    assert len((await https.get(f"{MAPS}/a")).json["data"]) == 20


async def test_the_types_of_patches(https):
    await created(https, DEPLOYMENTS, DEPLOYMENT)
    sidecar = {"spec": {"template": {"spec": {"containers": [{"name": "side", "image": "side:1"}]}}}}
    rename = [{"op": "replace", "path": "/spec/template/spec/containers/0/name", "value": "new"}]
    for kind, body, names in (
        ("strategic-merge-patch+json", sidecar, ["side", "app"]),
        ("json-patch+json", rename, ["new", "app"]),
        ("merge-patch+json", sidecar, ["side"]),
    ):
        spec = (await patch(https, WEB, body, kind)).json["spec"]["template"]["spec"]
        assert [container["name"] for container in spec["containers"]] == names


async def test_apply_conflicts_with_a_scale(https):
    first = await patch(https, WEB, DEPLOYMENT, APPLY, fieldManager="ci")
    again = await patch(https, WEB, DEPLOYMENT, APPLY, fieldManager="ci")
    assert (first.status, again.status, again.json) == (201, 200, first.json)
    scale = (await https.get(f"{WEB}/scale")).json
    assert (scale["spec"], scale["status"]) == ({"replicas": 2}, {"replicas": 0, "selector": "app=web"})
    await https.request("PUT", f"{WEB}/scale", json=scale | {"spec": {}})
    assert (await https.get(WEB)).json["spec"]["replicas"] == 0
    (cause,) = (await patch(https, WEB, DEPLOYMENT, APPLY, fieldManager="ci")).json["details"]["causes"]
    assert (cause["reason"], cause["field"]) == ("FieldManagerConflict", ".spec.replicas")
    assert (await patch(https, WEB, DEPLOYMENT, APPLY, fieldManager="ci", force="true")).json["spec"][
        "replicas"
    ] == 2
    wanted = {"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": 7}}
    assert (await patch(https, f"{WEB}/scale", wanted, APPLY, fieldManager="x", force="true")).json[
        "spec"
    ] == {"replicas": 7}


async def test_an_immutable_field_is_named_in_the_words_of_kubernetes(https):
    await created(https, DEPLOYMENTS, DEPLOYMENT)
    answer = await patch(https, WEB, {"spec": {"selector": {"matchLabels": {"app": "other"}}}})
    assert "field is immutable" in answer.json["message"]


async def test_status_and_spec_are_written_apart(https):
    await created(https, DEPLOYMENTS, DEPLOYMENT)
    for path, number, expected in ((f"{WEB}/status", 5, (2, 5)), (WEB, 6, (6, 5))):
        both = {
            "metadata": {"annotations": {"n": str(number)}},
            "spec": {"replicas": number},
            "status": {"replicas": number},
        }
        found = (await patch(https, path, both)).json
        assert (found["spec"]["replicas"], found["status"]["replicas"]) == expected
        assert found["metadata"]["annotations"] == {"n": str(number)}


async def test_subresources_of_a_pod(https):
    await created(https, PODS, POD)
    assert (await patch(https, f"{PODS}/web", {"spec": {"nodeName": "n1"}})).status == 422
    binding = {"metadata": {"name": "web"}, "target": {"name": "n1"}}
    assert [(await https.post(f"{PODS}/web/binding", binding)).status for _ in range(2)] == [201, 409]
    debug = {"spec": {"ephemeralContainers": [{"name": "debug", "image": "tools:1"}]}}
    assert (await patch(https, f"{PODS}/web", debug)).status == 422
    spec = (await patch(https, f"{PODS}/web/ephemeralcontainers", debug)).json["spec"]
    assert (spec["nodeName"], spec["ephemeralContainers"][0]["name"]) == ("n1", "debug")
    await patch(https, f"{PODS}/web/status", {"status": {"phase": "Running"}})
    budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
    await created(https, budgets, {"metadata": {"name": "all"}, "spec": {"selector": {}, "minAvailable": 1}})
    eviction = {"metadata": {"name": "web"}, "deleteOptions": {"gracePeriodSeconds": 7}}
    assert (await https.post(f"{PODS}/web/eviction", eviction)).status == 429
    await https.request("DELETE", budgets)
    await created(https, f"{PODS}/web/eviction", eviction)
    assert (await https.get(f"{PODS}/web")).json["metadata"]["deletionGracePeriodSeconds"] == 7


async def test_propagation_policies_and_finalizers(https):
    await created(https, DEPLOYMENTS, DEPLOYMENT)
    deleted = await https.request("DELETE", f"{WEB}?propagationPolicy=Foreground")
    assert deleted.json["metadata"]["finalizers"] == ["foregroundDeletion"]
    assert (await patch(https, WEB, {"metadata": {"finalizers": None}})).status == 200
    assert (await https.get(WEB)).status == 404
    jobs = "/apis/batch/v1/namespaces/default/jobs"
    await created(
        https,
        jobs,
        {"metadata": {"name": "a"}, "spec": {"template": {"spec": {**POD_SPEC, "restartPolicy": "Never"}}}},
    )
    assert (await https.request("DELETE", f"{jobs}/a")).json["metadata"]["finalizers"] == ["orphan"]


async def test_a_namespace_ends_through_finalize(https):
    shop = "/api/v1/namespaces/shop"
    await created(https, "/api/v1/namespaces", {"metadata": {"name": "shop"}})
    terminating = (await https.request("DELETE", shop)).json
    refused = (await https.post(f"{shop}/configmaps", config_map())).json
    assert (refused["code"], refused["details"]["causes"][0]["reason"]) == (403, "NamespaceTerminating")
    assert (await https.request("PUT", shop, json=terminating | {"spec": {}})).json == terminating
    await https.request("PUT", f"{shop}/finalize", json=terminating | {"spec": {}})
    missing = await patch(https, f"{shop}/configmaps/a", config_map(), APPLY, fieldManager="ci")
    assert missing.json["message"] == 'namespaces "shop" not found'


async def test_delete_collection_takes_only_the_selected(https, client):
    await create_together(client, "abc")
    assert names_in((await https.request("DELETE", f"{MAPS}?labelSelector=name!%3Db")).json) == ["a", "c"]
    assert names_in((await https.get(MAPS)).json) == ["b"]


async def test_field_validation(https):
    body, headers = (
        rb'{"metadata": {"name": "a", "name": "b"}, "x\r\ny": 1}',
        {"Content-Type": "application/json"},
    )
    strict, warn, ignore = [
        await https.post(f"{MAPS}?dryRun=All&fieldValidation={mode}", data=body, headers=headers)
        for mode in ("Strict", "", "Ignore")
    ]
    assert (strict.status, warn.status, ignore.status) == (400, 201, 201)
    assert warn.headers.getall("Warning") == [
        r'299 - "duplicate field \"metadata.name\""',
        r'299 - "unknown field \"x  y\""',
    ]
    assert "Warning" not in ignore.headers


async def test_bodies_as_people_save_them(https):
    texts = {
        "yaml": "metadata:\r\n  name: a\r\ndata: {key: ü}\r\n",
        "json": '{\r\n\t"metadata": {"name": "a"}, "data": {"key": "ü"}}',
    }
    for media, text in texts.items():
        for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be"):
            answer = await https.post(
                f"{MAPS}?dryRun=All",
                data=text.encode(encoding),
                headers={"Content-Type": f"application/{media}"},
            )
            assert answer.json["data"] == {"key": "ü"}


async def test_the_answer_to_removing_the_last_finalizer_does_not_have_it(https):
    await created(https, MAPS, {"metadata": {"name": "a", "finalizers": ["example.com/hold"]}})
    marked = (await https.request("DELETE", f"{MAPS}/a")).json["metadata"]
    last = (await patch(https, f"{MAPS}/a", {"metadata": {"finalizers": None}})).json["metadata"]
    assert (last["uid"], last.get("finalizers")) == (marked["uid"], None)
    assert (await https.get(f"{MAPS}/a")).status == 404


async def test_a_write_is_not_refused_afterwards_for_the_form_of_its_answer(https):
    await created(https, DEPLOYMENTS, DEPLOYMENT)
    headers = {"Accept": "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"}
    scaled = await https.request("PUT", f"{WEB}/scale", json={"metadata": {"name": "web"}}, headers=headers)
    deleted = await https.request("DELETE", WEB, headers=headers)
    assert (scaled.status, deleted.status) == (200, 200)
