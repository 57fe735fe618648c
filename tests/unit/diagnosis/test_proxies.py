"""`why` warns of a service that runs, but has no Traefik to send it requests."""

import copy

from h9s._pb.apps_pb2 import Deployment
from h9s.api.stacks.stack_labels import PROXIED, PROXY, ROUTING_LABEL
from h9s.diagnosis.rules import diagnose
from h9s.diagnosis.snapshot import Query
from tests.unit.diagnosis.objects import deployment, shop_pod, snapshot_of


def proxied():
    service, *others = deployment(shop_pod("web-1-a", "web-1"), ready=1)
    service.status.updated_replicas = service.status.available_replicas = service.status.replicas = 1
    service.metadata.labels[ROUTING_LABEL] = PROXIED
    return service, snapshot_of([service, *others])


def test_the_verdict_follows_a_proxy_in_another_namespace():
    service, snapshot = proxied()
    proxy = copy.deepcopy(service)
    proxy.metadata.namespace, proxy.metadata.labels[ROUTING_LABEL] = "edge", PROXY
    for replicas, is_deleted, is_missed in (
        (1, False, False),
        (0, False, True),
        (2, False, False),
        (2, True, True),
    ):
        proxy.spec.replicas = replicas
        snapshot.put(copy.deepcopy(proxy), deleted=is_deleted)
        assert (diagnose(service, snapshot).label == "No proxy") == is_missed


def test_a_proxy_that_the_user_may_not_see_is_not_missed():
    service, snapshot = proxied()
    snapshot.lists[Query(Deployment)] = False
    assert diagnose(service, snapshot).level == "ok"
