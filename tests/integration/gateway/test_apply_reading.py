"""An apply patch is read like the body of a create."""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.client import Client
from tests.integration.gateway.objects import patch
from tests.integration.gateway.serving import Https


async def test_applying_what_was_created_changes_no_field(https: Https, client: Client) -> None:
    container = {"name": "app", "image": "app", "resources": {}}
    metadata = {"name": "web", "labels": {"open": None}}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}}
    path = "/api/v1/namespaces/default/pods"
    await https.post(path, pod)
    created = await client.get(core_pb2.Pod, "web", "default")
    headers = {"Content-Type": "application/apply-patch+yaml"}
    answer = await https.request("PATCH", f"{path}/web?fieldManager=a", json=pod, headers=headers)
    assert answer.status == 200, answer.body
    applied = await client.get(core_pb2.Pod, "web", "default")
    assert (applied.spec, dict(applied.metadata.labels)) == (created.spec, {"open": ""})


async def test_a_key_of_string_data_without_a_value_is_stored_empty(https: Https) -> None:
    secret = {"apiVersion": "v1", "kind": "Secret", "stringData": {"open": None}}
    answer = await patch(
        https, "/api/v1/namespaces/default/secrets/a", secret, "apply-patch+yaml", fieldManager="a"
    )
    assert answer.json["data"] == {"open": ""}
