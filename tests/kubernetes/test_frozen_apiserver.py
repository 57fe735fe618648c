from __future__ import annotations

import asyncio
import json

from cluster.kubernetes_apiserver import open_session
from h9s.local_cluster.layout import REPLICA_IDS
from tests.waiting import TIMEOUT_SECONDS


async def test_a_watch_leaves_a_frozen_apiserver(kubeconfig, namespace, faults):
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    async with (
        open_session(kubeconfig, raise_for_status=True) as session,
        session.get(f"{path}?watch=1&fieldSelector=metadata.name!=kube-root-ca.crt") as watch,
    ):
        for replica in REPLICA_IDS:
            faults.freeze(replica)
            async with session.post(path, json={"metadata": {"name": replica}}) as response:
                created = await response.json()
            async with asyncio.timeout(TIMEOUT_SECONDS):
                assert json.loads(await watch.content.readline()) == {"type": "ADDED", "object": created}
            await asyncio.to_thread(faults.repair)
        # An orderly end of TLS takes a round trip, which the test's event loop would not wait for.
        assert watch.connection is not None
        assert watch.connection.transport is not None
        watch.connection.transport.abort()
