"""What is enforced when, told by apiservers in memory, in a table in memory."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import NoReturn

from h9s._pb import core_pb2, meta_pb2, networking_pb2
from h9s.client.caches.shared_informers import CheckpointFile
from h9s.network.nftables import NftablesError
from h9s.proxy.policy.enforcement import PolicyEnforcement
from h9s.testing.fake_api import FakeApi
from tests.builders.pods import pod
from tests.unit.client.virtual import new_client, until, virtual


class FakeTable:
    """Remembers what it is to be; may be told to fail."""

    def __init__(self) -> None:
        self.whole: Callable[[], str] = lambda: ""
        self.changes: list[str] = []
        self.failures = 0

    def open(self, table: str, whole: Callable[[], str]) -> FakeTable:
        assert table == "t"
        self.whole = whole
        return self

    async def change(self, take: Callable[[], str]) -> None:
        text = take()
        if self.failures:
            self.failures -= 1
            raise NftablesError("as ordered")
        self.changes.append(text)

    async def run(self) -> NoReturn:
        await asyncio.Event().wait()
        raise AssertionError

    async def close(self) -> None:
        """Nothing to let go of."""

    def checks(self, address: str) -> bool:
        """Whether policies decide who reaches an address, as was put into effect."""
        return f"{address} : goto ingress-pods-" in self.whole() and any(address in c for c in self.changes)


@asynccontextmanager
async def enforcement(
    api: FakeApi, table: FakeTable, checkpoint: CheckpointFile | None = None, mode: str = "nftables"
) -> AsyncIterator[None]:
    client = new_client(api, seed=2)
    made = PolicyEnforcement(
        client, nodes=["n1"], table="t", checkpoint=checkpoint, clock=client.clock, open_table=table.open
    )
    known = asyncio.get_running_loop().create_future()
    known.set_result(mode)
    task = asyncio.create_task(made.run(known))
    yield
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def pod_at(address: str = "10.0.1.7", name: str = "web") -> core_pb2.Pod:
    return pod(name, node="n1", phase="Running", ip=address)


def policy() -> networking_pb2.NetworkPolicy:
    return networking_pb2.NetworkPolicy(
        metadata=meta_pb2.ObjectMeta(name="none", namespace="default"),
        spec=networking_pb2.NetworkPolicySpec(policy_types=["Ingress"]),
    )


async def populated() -> FakeApi:
    api = FakeApi()
    client = new_client(api)
    await client.create(core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n1")))
    await client.create(pod_at())
    await client.create(policy())
    return api


@virtual
async def test_existing_policies_are_enforced_and_changes_are_applied():
    api, table = await populated(), FakeTable()
    async with enforcement(api, table):
        await until(lambda: table.checks("10.0.1.7"))
        client = new_client(api, seed=3)
        await client.create(pod_at("10.0.1.8", "second"))
        await until(lambda: table.checks("10.0.1.8"), seconds=0.1)
        await client.delete(networking_pb2.NetworkPolicy, "none", "default")
        await until(lambda: not table.checks("10.0.1.7"), seconds=0.1)


@virtual
async def test_irrelevant_changes_of_a_pods_status_are_ignored():
    api, table = await populated(), FakeTable()
    async with enforcement(api, table):
        await until(lambda: table.checks("10.0.1.7"))
        before = len(table.changes)
        ready = pod_at()
        ready.status.message = "all is well"
        await new_client(api, seed=3).update(ready)
        await asyncio.sleep(5)
        assert len(table.changes) == before


@virtual
async def test_changes_of_other_machines_nodes_are_ignored():
    api, table = await populated(), FakeTable()
    async with enforcement(api, table):
        await until(lambda: table.checks("10.0.1.7"))
        before = len(table.changes)
        client = new_client(api, seed=3)
        await client.create(core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n2")))
        await asyncio.sleep(5)
        assert len(table.changes) == before
        own = core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n1"))
        own.spec.pod_cidr = "10.0.1.0/24"
        await client.update(own)
        await until(lambda: "own-pod-ranges { 10.0.1.0/24 }" in table.whole())


@virtual
async def test_a_rejected_transaction_is_retried():
    api, table = await populated(), FakeTable()
    table.failures = 3
    async with enforcement(api, table):
        await until(lambda: len(table.changes) > 0)
        assert "10.0.1.7 : goto ingress-pods-" in table.whole()


@virtual
async def test_the_checkpoint_is_enforced_while_the_control_plane_is_unavailable(tmp_path: Path):
    api, table = await populated(), FakeTable()
    checkpoint = CheckpointFile(tmp_path / "policies")
    async with enforcement(api, table, checkpoint):
        await until(lambda: table.checks("10.0.1.7"))
    for server in api.servers:
        api.kill(server)
    again = FakeTable()
    async with enforcement(api, again, checkpoint):
        await until(lambda: again.checks("10.0.1.7"))


@virtual
async def test_in_userspace_mode_each_policy_gets_a_warning_event():
    api, table = await populated(), FakeTable()
    async with enforcement(api, table, mode="userspace"):
        client = new_client(api, seed=3)
        found: list[core_pb2.Event] = []
        while not found:
            await asyncio.sleep(0.1)
            found = (await client.list(core_pb2.Event, "default")).items
        (event,) = found
        assert (event.reason, event.involved_object.name, event.type) == ("NotEnforced", "none", "Warning")
        assert "n1" in event.message
    assert table.changes == []
