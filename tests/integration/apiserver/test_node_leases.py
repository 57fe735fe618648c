"""What a node may do with the Leases of virtual addresses, upgrades and ACME."""

from __future__ import annotations

import pytest

from h9s import pki
from h9s._pb import config_pb2, core_pb2
from h9s._pb.coordination_pb2 import Lease, LeaseSpec
from h9s.api.ingress import acme
from h9s.apiserver.settings import default_network
from h9s.client import operations as ops
from h9s.errors import ForbiddenError
from h9s.ingress.acme.permission import allow_acme
from tests.integration.apiserver.serving import serving
from tests.integration.apiserver.users import named

ADDRESS = "virtual-ip-192.168.1.240"


def lease(name, holder="", namespace="h9s-system", *, seconds=60):
    spec = LeaseSpec(holder_identity=holder, lease_duration_seconds=seconds)
    return Lease(metadata=named(name, namespace), spec=spec)


async def test_a_node_holds_only_what_a_machine_needs():
    network = default_network()
    network.spec.load_balancer_addresses.append("192.168.1.240-192.168.1.241")
    async with (
        serving(network=network) as cluster,
        cluster.client("n1", pki.ROLE_NODE) as n1,
        cluster.client("n2", pki.ROLE_NODE) as n2,
    ):
        await n2.commit(
            [ops.create(lease(name, "n2")) for name in ("virtual-ip-holder-n2", ADDRESS, "h9s-upgrade")]
        )
        for operation in (
            ops.create(lease("virtual-ip-192.168.1.241", "n1", "default")),
            ops.create(lease("virtual-ip-192.168.1.241", "n2")),
            ops.create(lease("virtual-ip-192.168.1.10", "n1")),
            ops.update(lease("virtual-ip-holder-n2", "n1")),
            ops.update(lease(ADDRESS, "n1")),
            ops.update(lease(ADDRESS)),
            ops.update(lease("h9s-upgrade", "n1")),
            ops.update(lease("h9s-upgrade")),
            ops.delete(lease(ADDRESS)),
        ):
            with pytest.raises(ForbiddenError):
                await n1.commit([operation])
        await n1.commit([ops.update(lease("virtual-ip-holder-n2")), ops.update(lease(ADDRESS, "n1"))])
        await n1.update(lease(ADDRESS))
        await n2.update(lease("h9s-upgrade"))
        with pytest.raises(ForbiddenError, match="more than 60 s"):
            await n1.update(lease("h9s-upgrade", "n1", seconds=3600))
        ahead = await n1.update(lease("h9s-upgrade", "n1"))
        ahead.spec.renew_time.seconds = 86400
        await n1.update(ahead)
        await n2.update(lease("h9s-upgrade", "n2"))


async def test_a_node_adds_no_label_but_renews_a_lease_that_has_got_one():
    async with serving() as cluster, cluster.client() as admin, cluster.client("n1", pki.ROLE_NODE) as node:
        own, labelled = (lease("virtual-ip-holder-n1", "n1") for _ in range(2))
        labelled.metadata.labels["restored-by"] = "tool"
        with pytest.raises(ForbiddenError, match="add labels"):
            await node.create(labelled)
        await admin.create(labelled)
        assert not (await node.update(own)).metadata.labels


async def test_acme_is_off_until_it_is_allowed_or_was_in_use():
    async with serving() as cluster, cluster.client() as admin, cluster.client("n1", pki.ROLE_NODE) as node:
        account = config_pb2.Secret(metadata=named(f"{acme.ACCOUNT_PREFIX}0", acme.NAMESPACE))
        for each in (account, lease(acme.ORDER_LEASE), lease(acme.CHALLENGE_LEASE)):
            with pytest.raises(ForbiddenError, match="ACME is off"):
                await node.create(each)
        await admin.create(lease(acme.ORDER_LEASE))
        await node.create(account)
        namespace = await admin.get(core_pb2.Namespace, acme.NAMESPACE)
        namespace.metadata.labels[acme.ACME_LABEL] = "false"
        await admin.update(namespace)
        await allow_acme(admin)
        with pytest.raises(ForbiddenError, match="ACME is off"):
            await node.create(lease(acme.CHALLENGE_LEASE))
