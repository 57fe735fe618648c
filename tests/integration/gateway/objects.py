"""Paths, documents and requests that the tests of objects share."""

from __future__ import annotations

from h9s._pb import config_pb2, meta_pb2
from h9s.client import operations

MAPS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
POD_SPEC = {"containers": [{"name": "app", "image": "app:1"}]}
POD = {"metadata": {"name": "web", "labels": {"app": "web"}}, "spec": POD_SPEC}
DEPLOYMENT = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web"},
    "spec": {
        "replicas": 2,
        "selector": {"matchLabels": {"app": "web"}},
        "template": {"metadata": {"labels": {"app": "web"}}, "spec": POD_SPEC},
    },
}


def config_map(name="a", **data):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def version_of(document):
    return document["metadata"]["resourceVersion"]


def names_in(document):
    return [item["metadata"]["name"] for item in document["items"]]


async def created(https, path, document):
    answer = await https.post(path, document)
    assert answer.status == 201, answer.body
    return answer.json


async def patch(https, path, body, kind="merge-patch+json", **params):
    return await https.request(
        "PATCH", path, json=body, params=params, headers={"Content-Type": f"application/{kind}"}
    )


async def create_together(client, names, **data):
    """Create ConfigMaps in one transaction; each has its name as the label `name`."""
    metadata = (meta_pb2.ObjectMeta(name=name, namespace="default", labels={"name": name}) for name in names)
    return await client.commit(
        [operations.create(config_pb2.ConfigMap(metadata=each, data=data)) for each in metadata]
    )
