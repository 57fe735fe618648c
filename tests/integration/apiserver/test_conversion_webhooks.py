"""Custom objects in two versions that only a webhook can convert."""

import pytest

from h9s import pki
from h9s._pb import extensions_pb2
from h9s.api.custom_resources.custom_kinds import content_of
from h9s.api.kinds import RBAC_GROUP
from h9s.api.manifests import codec
from h9s.errors import AdmissionError, ForbiddenError, InvalidError
from tests.builders.metadata import meta
from tests.integration.apiserver.serving import serving
from tests.integration.apiserver.webhook_server import ca_bundle, mutating, patch, put, serving_webhooks
from tests.integration.gateway.serving import serving_gateway

V1, V2 = "example.com/v1", "example.com/v2"


def convert(request):
    """`minutes` in v1, `seconds` in v2. It leaves the other field in."""
    objects = [each | {"apiVersion": request["desiredAPIVersion"]} for each in request["objects"]]
    for each in objects:
        if each["apiVersion"] == V2:
            each["seconds"] = each["minutes"] * 60
        else:
            each["minutes"] = each["seconds"] // 60
    return {"convertedObjects": objects, "result": {"status": "Success"}}


def definition(url):
    def version(name, field):
        schema = {"type": "object", "properties": {field: {"type": "integer"}}}
        return {"name": name, "served": True, "storage": name == "v1", "schema": {"openAPIV3Schema": schema}}

    webhook = {"clientConfig": {"url": url, "caBundle": ca_bundle()}, "conversionReviewVersions": ["v1"]}
    spec = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": "Timer", "plural": "timers"},
        "versions": [version("v1", "minutes"), version("v2", "seconds")],
        "conversion": {"strategy": "Webhook", "webhook": webhook},
    }
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    return codec.from_dict({**head, "metadata": {"name": "timers.example.com"}, "spec": spec})


def timer(name="tea", api_version=V1, content=b'{"minutes":3}', kind="Timer"):
    return extensions_pb2.CustomObject(
        metadata=meta(name, "default"), api_version=api_version, kind=kind, content=content
    )


@pytest.fixture
async def hooks():
    async with serving_webhooks() as server:
        server.handlers["convert"] = convert
        yield server


@pytest.fixture
async def api(hooks):
    async with serving() as served:
        yield served


@pytest.fixture
async def client(api, hooks):
    async with api.client() as made:
        await made.create(definition(hooks.client_config("convert").url))
        yield made


async def test_objects_are_stored_in_one_version_and_served_in_both(api, client):
    await client.create(timer())
    async with serving_gateway(api) as gateway, gateway.https() as https:
        path = f"/apis/{V2}/namespaces/default/timers"
        document = {"apiVersion": V2, "kind": "Timer", "metadata": {"name": "egg"}, "seconds": 420}
        assert (await https.post(path, document)).json["seconds"] == 420
        new, old = [(await https.get(each)).json["items"] for each in (path, path.replace("v2", "v1"))]
    assert [(each["seconds"], each.get("minutes")) for each in new] == [(420, None), (180, None)]
    assert [(each["minutes"], each.get("seconds")) for each in old] == [(7, None), (3, None)]


async def test_only_objects_of_other_versions_go_to_the_webhook_a_batch_at_a_time(hooks, client):
    objects = [timer("done", V2, b'{"seconds":1}'), *(timer(f"t{number}") for number in range(1100))]
    converted = await client.convert(objects, V2)
    assert [each.metadata.name for each in converted] == [each.metadata.name for each in objects]
    assert [content_of(each) for each in converted] == [{"seconds": 1}] + [{"seconds": 180}] * 1100
    sizes = [len(request["objects"]) for request in hooks.requests["convert"]]
    assert (len(sizes), sum(sizes)) == (2, 1100)


async def test_an_admission_webhook_gets_the_version_that_it_asks_for(hooks, client):
    hooks.handlers["longer"] = lambda request: patch(put("/seconds", request["object"]["seconds"] + 60))
    await client.create(mutating(hooks.webhook("longer", "timers", rule={"apiVersions": ["v2"]})))
    stored = await client.create(timer())
    assert (stored.api_version, content_of(stored)) == (V1, {"minutes": 4})


async def test_a_failed_conversion_fails_the_write(hooks, client):
    hooks.handlers["convert"] = lambda _: {"result": {"status": "Failure", "message": "too odd"}}
    with pytest.raises(AdmissionError, match=r"conversion webhook for timers\.example\.com failed: too odd"):
        await client.create(timer("egg", V2, b'{"seconds":1}'))


async def test_bad_calls_do_not_reach_the_webhook(hooks, api, client):
    with pytest.raises(InvalidError, match="has no version"):
        await client.convert([timer()], "example.com/v3")
    with pytest.raises(InvalidError, match="of the kind of the first"):
        await client.convert([timer(), timer(kind="Clock")], V2)
    with pytest.raises(InvalidError, match="not a JSON object"):
        await client.convert([timer(content=b"[]")], V2)
    async with api.client("n1", pki.ROLE_NODE) as howbelet:
        with pytest.raises(ForbiddenError):
            await howbelet.convert([timer()], V2)
    assert not hooks.http


async def test_a_user_converts_only_where_a_role_names_the_kind(hooks, api, client):
    head = {"apiVersion": f"{RBAC_GROUP}/v1", "metadata": {"name": "timers", "namespace": "default"}}
    rule = {"apiGroups": ["example.com"], "resources": ["timers"], "verbs": ["list"]}
    binding = {"roleRef": {"kind": "Role", "name": "timers"}, "subjects": [{"kind": "User", "name": "bob"}]}
    await client.create(codec.from_dict({**head, "kind": "Role", "rules": [rule]}))
    await client.create(codec.from_dict({**head, "kind": "RoleBinding", **binding}))
    elsewhere = timer()
    elsewhere.metadata.namespace = "kube-system"
    async with await api.user(client, "bob") as bob:
        with pytest.raises(ForbiddenError, match="kube-system"):
            await bob.convert([timer(), elsewhere], V2)
        assert not hooks.http
        assert content_of((await bob.convert([timer()], V2))[0]) == {"seconds": 180}
