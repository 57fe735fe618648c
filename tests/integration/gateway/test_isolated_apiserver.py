"""An apiserver that is cut off from the others still answers gRPC, but learns of no change."""

from __future__ import annotations

import asyncio
import json
import time

from cluster.slowness import scaled
from h9s._pb import config_pb2, meta_pb2
from tests.integration.apiserver.serving import CLOCK, serving
from tests.integration.gateway.objects import MAPS
from tests.integration.gateway.serving import serving_gateway


async def test_a_gateway_stays_ready_and_its_watches_move_on(monkeypatch):
    monkeypatch.setattr("h9s.gateway.health._TIMEOUT", scaled(30))
    async with (
        serving(bookmark_ms=20) as one,
        serving(bookmark_ms=20) as other,
        serving_gateway(one, other) as gateway,
        gateway.https() as https,
        https.session.get(f"{MAPS}?watch=1&resourceVersion=100000000") as watch,
    ):
        async with one.client() as client:
            isolated, healthy = (one, other) if (await client.cluster_status()).watchers else (other, one)
        isolated.store.set_leadership(isolated.store.leadership()._replace(leader_id=""))
        assert (await https.get("/readyz")).status == 200
        async with healthy.client() as client:
            # These two stores share no log: one change must be after all of the other's.
            for _ in range(1 + max(0, isolated.store.revision - healthy.store.revision)):
                metadata = meta_pb2.ObjectMeta(generate_name="a-", namespace="default")
                await client.create(config_pb2.ConfigMap(metadata=metadata))
        async with asyncio.timeout(scaled(15)):
            assert json.loads(await watch.content.readline())["type"] == "ADDED"


async def test_a_watch_that_no_apiserver_serves_ends_without_an_event(monkeypatch):
    async with (
        serving(bookmark_ms=20) as only,
        serving_gateway(only) as gateway,
        gateway.https() as https,
        https.session.get(f"{MAPS}?watch=1&labelSelector=none&timeoutSeconds=1000000") as watch,
    ):
        assert watch.status == 200
        only.store.set_leadership(only.store.leadership()._replace(leader_id=""))
        start = time.monotonic()
        with monkeypatch.context() as patch:
            patch.setattr(CLOCK, "monotonic", lambda: start + (time.monotonic() - start) * 1000)
            async with asyncio.timeout(scaled(30)):
                assert await watch.text() == ""
