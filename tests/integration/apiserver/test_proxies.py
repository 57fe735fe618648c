"""Proxies report, and a howbelet waits for them, over the wire."""

from __future__ import annotations

import asyncio

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import meta_pb2, services_pb2
from h9s.errors import ForbiddenError, TimeoutExpiredError
from tests.integration.apiserver.serving import serving
from tests.waiting import expiring, until


def slice_of(uid: str, *, ready: bool) -> services_pb2.EndpointSlice:
    made = services_pb2.EndpointSlice(
        metadata=meta_pb2.ObjectMeta(name="web-1", namespace="default"), address_type="IPv4"
    )
    endpoint = made.endpoints.add(addresses=["10.0.0.1"])
    endpoint.target_ref.uid = uid
    endpoint.conditions.ready = ready
    return made


async def test_a_pod_waits_until_every_proxy_has_let_it_go():
    async with serving() as server, server.client() as admin, server.client("n1", pki.ROLE_NODE) as node:
        created = await admin.create(slice_of("u1", ready=True))
        reporter = node.proxies.reporter("n1")
        reporter.applied(int(created.metadata.resource_version))
        reporting = asyncio.create_task(reporter.run())
        question = asyncio.create_task(
            node.proxies.await_withdrawal("default", "web", "u1", timeout=scaled(30), away=5)
        )
        try:
            counting = server.server.proxies.active_proxies
            await until(lambda: counting() == {"n1": int(created.metadata.resource_version)})
            withdrawn = int((await admin.update(slice_of("u1", ready=False))).metadata.resource_version)
            with pytest.raises(TimeoutExpiredError):
                await node.proxies.await_withdrawal("default", "web", "u1", timeout=expiring(0.2), away=5)
            assert not question.done()
            reporter.applied(withdrawn)
            assert (await question).revision == withdrawn
        finally:
            reporting.cancel()
            question.cancel()
            await asyncio.gather(reporting, question, return_exceptions=True)


async def test_a_replica_is_no_proxy():
    async with serving() as server, server.client("r2", pki.ROLE_REPLICA) as replica:
        with pytest.raises(ForbiddenError):
            await replica.proxies.reporter("r2").run()
        with pytest.raises(ForbiddenError):
            await replica.proxies.await_withdrawal("default", "web", "u1", timeout=scaled(5), away=5)
