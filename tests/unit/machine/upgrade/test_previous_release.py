"""While machines run 0.4.0, `h9s upgrade --all` gives one after the other an order, and they answer."""

import asyncio
import itertools
import random
from pathlib import Path
from typing import Any

import pytest

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Event
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.machines.upgrades import NAMESPACE, RESERVATION, UPGRADE
from h9s.api.network.client_addresses import OPTIONAL_FEATURE
from h9s.errors import ForbiddenError, RefusedError
from h9s.machine.upgrade.previous_release import (
    OrderWatch,
    follow_order,
    give_orders,
    needs_orders,
    read_order,
    withdraw_order,
)
from h9s.programs.progress import NoProgress
from h9s.testing.fake_api import FakeApi
from tests.builders.machines import held_upgrade_lease
from tests.builders.nodes import node
from tests.unit.client.virtual import new_client, virtual

WHEEL = random.Random(1).randbytes(600_000)
NAMES = ("m1", "m2", "m3")

_seeds = itertools.count()


@pytest.fixture(autouse=True)
def _run_folder(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)


def client_of(api):
    """Clients with the same seed would send the same request ids."""
    return new_client(api, seed=next(_seeds))


class Machine:
    """A machine with its controller. It adds its name to `upgraded` whenever it switches."""

    def __init__(self, api, name, upgraded, *, problem="", is_server=True):
        self.machine, self.starts = name, 0
        self._api, self._upgraded, self._problem = api, upgraded, problem
        self._process: asyncio.Task[None] | None = None
        process: Any = self
        watch = OrderWatch(client_of(api), machine=name, is_server=is_server, process=process, run=Path())
        self.controller = asyncio.create_task(watch.run())

    def is_running(self):
        return self._process is not None and not self._process.done()

    def start(self, _command):
        self.starts += 1
        self._process = asyncio.create_task(follow_order(client_of(self._api), self))

    async def install_wheel(self, file, content):
        assert content == WHEEL
        await asyncio.sleep(100)
        if self._problem:
            raise RefusedError(self._problem)
        return "2"

    async def take_turn(self, client, name, require_lock):
        await require_lock()
        self._upgraded.append(self.machine)


def upgrade_all(api):
    return give_orders(client_of(api), NAMES, "h9s-2-py3-none-any.whl", WHEEL, NoProgress())


async def leave_order(client, *, reserved_ago):
    """Store what a killed command of 0.4.0 leaves behind, with m1's turn."""
    data = {"id": "7", "machine": "m1", "file": "h9s-2-py3-none-any.whl", "sha256": "0", "parts": "1"}
    await client.create(ConfigMap(metadata=ObjectMeta(name=UPGRADE, namespace=NAMESPACE), data=data))
    await client.create(ConfigMap(metadata=ObjectMeta(name=f"{UPGRADE}-wheel-0", namespace=NAMESPACE)))
    reservation = held_upgrade_lease("the cluster", client)
    reservation.metadata.name = RESERVATION
    reservation.spec.renew_time.seconds -= reserved_ago
    await client.create(reservation)


@virtual
async def test_each_machine_is_upgraded_once_and_nothing_stays_behind():
    api, upgraded = FakeApi(), list[str]()
    machines = [Machine(api, name, upgraded) for name in NAMES]
    await upgrade_all(api)
    assert upgraded == [*NAMES]
    # The next order is followed as well, also by the machine that had the last one.
    await upgrade_all(api)
    assert [each.starts for each in machines] == [2, 2, 2]
    assert (await client_of(api).list(ConfigMap)).items == []


@virtual
async def test_the_first_failure_stops_the_others():
    api, upgraded = FakeApi(), list[str]()
    machines = [
        Machine(api, name, upgraded, problem="no space left" if name == "m2" else "") for name in NAMES
    ]
    with pytest.raises(RefusedError, match="m2 was not upgraded: no space left"):
        await upgrade_all(api)
    assert (upgraded, machines[2].starts) == (["m1"], 0)


@virtual
async def test_no_further_order_is_given_after_the_reservation_is_lost():
    api, upgraded = FakeApi(), list[str]()
    machines = [Machine(api, name, upgraded, is_server=False) for name in NAMES]
    upgrading = asyncio.create_task(upgrade_all(api))
    await asyncio.sleep(10)
    await client_of(api).delete(Lease, RESERVATION, NAMESPACE)
    with pytest.raises(RefusedError, match=r"m2 was not upgraded: .* has lost the maintenance lock"):
        await upgrading
    assert [each.starts for each in machines] == [1, 0, 0]


@virtual
async def test_a_machine_that_does_not_begin_is_named():
    api = FakeApi()
    first = Machine(api, "m1", [])
    with pytest.raises(RefusedError, match="m2 was not upgraded: the upgrade did not start"):
        await upgrade_all(api)
    assert first.starts == 1


@pytest.mark.parametrize(
    ("reserved_ago", "is_answered", "starts"), [(0, False, 1), (0, True, 0), (61, False, 0)]
)
@virtual
async def test_only_an_order_without_an_answer_whose_command_lives_is_followed(
    tmp_path, reserved_ago, is_answered, starts
):
    client = client_of(api := FakeApi())
    await leave_order(client, reserved_ago=reserved_ago)
    if is_answered:
        await client.create(Event(metadata=ObjectMeta(name=f"{UPGRADE}.7", namespace=NAMESPACE)))
    machine = Machine(api, "m1", [], is_server=False)
    await asyncio.sleep(300)
    assert machine.starts == starts
    # 0.4.0 reads this file, if the order has brought that release back.
    assert [each.read_text() for each in tmp_path.glob("upgrade-order")] == ["7"] * starts


@virtual
async def test_a_server_deletes_the_order_of_a_command_that_is_gone():
    client = client_of(api := FakeApi())
    server = Machine(api, "m2", [])
    await leave_order(client, reserved_ago=0)
    await asyncio.sleep(50)
    assert await read_order(client) is not None
    await asyncio.sleep(20)
    assert ((await client.list(ConfigMap)).items, server.starts) == ([], 0)


@virtual
async def test_a_machine_deletes_its_own_order_before_a_rollback_or_refuses_that(monkeypatch):
    client = client_of(FakeApi())
    await leave_order(client, reserved_ago=0)
    await withdraw_order(client, "m2")
    assert await read_order(client) is not None

    async def forbid(*_arguments):
        raise ForbiddenError("a node may not delete ConfigMaps")

    with monkeypatch.context() as as_worker:
        as_worker.setattr(client, "delete", forbid)
        with pytest.raises(RefusedError, match="would upgrade it again"):
            await withdraw_order(client, "m1")
    assert await withdraw_order(client, "m1")
    assert (await client.list(ConfigMap)).items == []


@pytest.mark.parametrize(
    ("level", "features", "expected"),
    [(15, [OPTIONAL_FEATURE], True), (16, [], True), (16, [OPTIONAL_FEATURE], False)],
)
def test_orders_are_needed_only_while_a_server_or_node_runs_the_previous_release(level, features, expected):
    worker = node("w1")
    worker.status.node_info.kubelet_version, worker.status.declared_features[:] = "v0.4.0", features
    never_started = node("w2")
    never_started.status.Clear()
    assert needs_orders(ClusterStatusResponse(feature_level=level), [worker, never_started]) == expected
