"""What a howbelet says while its machine is cut off together with one apiserver."""

import asyncio
import itertools
import logging
import random
from unittest.mock import Mock

from h9s.clock import SystemClock
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import UnavailableError
from h9s.kubelet.nodes.heartbeats import Heartbeats
from tests.unit.client.virtual import virtual


@virtual
async def test_a_replica_that_accepts_streams_and_ends_them_is_no_recovery(caplog):
    caplog.set_level(logging.INFO)
    mended, is_reachable = asyncio.Event(), itertools.cycle([True, False, False, False])

    async def hold(_name, *, is_healthy, on_accepted):
        if next(is_reachable):
            on_accepted()
            await asyncio.sleep(3600 if mended.is_set() else 0.05)
        raise UnavailableError("no leader")

    client = Mock(rng=random.Random(0), heartbeat_streams=Mock(hold=hold))
    heartbeats = Heartbeats(
        client, "n1", clock=SystemClock(), is_healthy=lambda: True, on_missing=lambda: None
    )
    running = asyncio.create_task(heartbeats.run())
    await asyncio.sleep(60)
    assert heartbeats.are_failing()
    assert caplog.messages == ["no apiserver accepts heartbeats: no leader"]

    mended.set()
    await asyncio.sleep(10)
    assert not heartbeats.are_failing()
    assert caplog.messages[1:] == ["the control plane accepts heartbeats again"]
    await cancel_and_wait(running)
