"""Roles, bindings and users for tests."""

from __future__ import annotations

from h9s._pb import access_pb2
from h9s.api.kinds import RBAC_GROUP
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.client.operations import create
from h9s.pki import ROLE_USER, Identity
from tests.builders.access import rule
from tests.builders.metadata import namespace
from tests.unit.apiserver.support import Cluster

ALICE = Identity("alice", ROLE_USER, groups=("team",))
WRITES_ROLES = rule("create update", "roles rolebindings clusterroles clusterrolebindings", RBAC_GROUP)


def behind_gateway(
    verb: str, resource: str, name: str = "", *, group: str = "", ns: str = "default"
) -> Identity:
    """Alice, with a REST request."""
    resource, _, subresource = resource.partition("/")
    request = access_pb2.RequestInfo(
        verb=verb, api_group=group, resource=resource, subresource=subresource, namespace=ns, name=name
    )
    return Identity("alice", ROLE_USER, groups=ALICE.groups, request=request, gateway="g1")


def asks(verb, resource, name="", *, group="", ns="default"):
    resource, _, subresource = resource.partition("/")
    return Attributes(verb, group, resource, subresource, ns, name)


async def cluster_with(*objects):
    cluster = await Cluster.with_default_namespace()
    await cluster.commit(create(namespace("kube-system")), *map(create, objects))
    return cluster, Authorizer(cluster.store)
