"""A helper pod is deleted whenever its transfer is cancelled."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from h9s._pb.core_pb2 import Pod
from h9s.transfers.transfer import temporary_pod


class SlowCluster:
    """The call named `slow` waits for `may_go_on`. A pod exists before its creation is answered."""

    def __init__(self, slow: str) -> None:
        self._slow = slow
        self.is_waiting, self.may_go_on = asyncio.Event(), asyncio.Event()
        self.has_pod = False

    async def create(self, pod: Pod) -> Pod:
        self.has_pod = True
        await self._wait("create")
        return pod

    async def delete(self, *_: object, **__: object) -> None:
        await self._wait("delete")
        self.has_pod = False

    async def _wait(self, call: str) -> None:
        if call == self._slow:
            self.is_waiting.set()
            await self.may_go_on.wait()


@pytest.mark.parametrize("call", ["create", "delete"])
async def test_no_pod_stays_if_the_caller_is_cancelled_during_a_call(call: str):
    cluster: Any = SlowCluster(call)

    async def transfer() -> None:
        async with temporary_pod(cluster, Pod()):
            assert cluster.has_pod

    task = asyncio.create_task(transfer())
    await cluster.is_waiting.wait()
    task.cancel()
    cluster.may_go_on.set()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert not cluster.has_pod
