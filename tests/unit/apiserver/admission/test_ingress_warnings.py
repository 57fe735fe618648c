"""Ingresses that nobody will serve are stored, with a warning and an event."""

import pytest

from h9s._pb import core_pb2, meta_pb2
from h9s._pb.services_pb2 import Service
from h9s.api.ingress.ingress_classes import CLASS_ANNOTATION, NODE_CLASSES_PREFIX
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.client.operations import create, update
from tests.builders.ingress import MIDDLEWARES, ingress, ingress_class, rule
from tests.unit.apiserver.support import Cluster, virtual

CANARY = {f"{NGINX_PREFIX}canary": "true"}
FOREIGN = ingress_class("nginx", controller="k8s.io/ingress-nginx", default=True)
NODE = core_pb2.Node(
    metadata=meta_pb2.ObjectMeta(name="n1", annotations={f"{NODE_CLASSES_PREFIX}80": "nginx,traefik"})
)


def site(annotations=None, **spec):
    return ingress("site", rule("a.example"), annotations=annotations, **spec)


@pytest.mark.parametrize(
    ("objects", "warning"),
    [
        ([site(ingressClassName="nginx")], "no controller has the class 'nginx'"),
        ([site({CLASS_ANNOTATION: "traefik"})], "use the class howbe"),
        ([site(ingressClassName="kong"), NODE], "--ingress-class"),
        ([site(CANARY)], "canaries are not served"),
        ([site(CANARY, ingressClassName="nginx"), NODE], "canaries are not served"),
        ([site({MIDDLEWARES: "a@file"})], "h9s.io/guards-nothing=a@file"),
        ([site({f"{NGINX_PREFIX}auth-tls-secret": "ca"})], "all requests get 503"),
        ([site({MIDDLEWARES: "a@file", "h9s.io/guards-nothing": "a@file"})], ""),
        ([site({MIDDLEWARES: "a@file"}), FOREIGN], ""),
        ([site()], ""),
        ([site({f"{NGINX_PREFIX}canary": "false"})], ""),
        ([site({CLASS_ANNOTATION: "howbe"}, ingressClassName="howbe")], ""),
        ([site(ingressClassName="traefik"), NODE], ""),
        ([site(ingressClassName="nginx"), ingress_class("nginx")], ""),
        ([site(CANARY, ingressClassName="nginx"), FOREIGN, NODE], ""),
        ([site(CANARY), FOREIGN], ""),
    ],
)
@virtual
async def test_only_an_ingress_that_nobody_serves_gets_a_warning(objects, warning):
    cluster = await Cluster.with_default_namespace()
    response = await cluster.send(cluster.request(*map(create, objects)))
    assert [warning in each.message for each in response.warnings] == ([True] if warning else [])


@virtual
async def test_an_update_is_warned_about_only_for_a_new_cause():
    cluster = await Cluster.with_default_namespace()
    await cluster.send(cluster.request(create(site(ingressClassName="nginx"))))
    for name, count in (("nginx", 0), ("traefik", 1)):
        changed = cluster.get(site())
        changed.spec.ingress_class_name = changed.metadata.labels["class"] = name
        assert len((await cluster.send(cluster.request(update(changed)))).warnings) == count


@pytest.mark.parametrize("order", [1, -1])
@virtual
async def test_a_guard_on_a_service_is_named_with_whichever_comes_last(order):
    cluster, web = await Cluster.with_default_namespace(), Service()
    web.metadata.namespace, web.metadata.name, web.spec.cluster_ip = "default", "web", "None"
    web.metadata.annotations["konghq.com/plugins"] = "key-auth"
    first, last = [await cluster.send(cluster.request(create(each))) for each in [web, site()][::order]]
    assert not first.warnings
    assert "key-auth (konghq.com/plugins of the Service web)" in last.warnings[0].message
