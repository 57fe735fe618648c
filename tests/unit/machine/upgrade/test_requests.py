"""`h9s upgrade --all`: one machine after the other gets the order, and answers."""

import asyncio
import itertools
import random
from dataclasses import replace

import pytest

from h9s._pb import cluster_pb2, config_pb2, core_pb2
from h9s.errors import InvalidError, RefusedError
from h9s.machine.upgrade.all_machines import ClusterUpgrade
from h9s.machine.upgrade.lease import MaintenanceLock
from h9s.machine.upgrade.request_watch import RequestWatch
from h9s.machine.upgrade.upgrade_request import (
    Answer,
    fetch_wheel,
    read_request,
    send_answer,
    store_wheel,
    write_request,
)
from h9s.machine_parts.layout import Layout
from h9s.programs.progress import NoProgress
from h9s.testing.fake_api import FakeApi
from tests.builders.machines import held_upgrade_lease
from tests.unit.client.virtual import new_client, virtual

WHEEL = random.Random(1).randbytes(600_000)


_seeds = itertools.count()


def client_of(api):
    """Clients with the same seed would send the same request ids."""
    return new_client(api, seed=next(_seeds))


class Api(FakeApi):
    """The first server leads, and says so."""

    def _serve(self, server, method, request):
        answer = super()._serve(server, method, request)
        if isinstance(answer, cluster_pb2.ClusterStatusResponse) and server == self.leader:
            answer.role = "leader"
            answer.replicas.extend(cluster_pb2.Replica(id=name, voter=True) for name in self.servers)
        return answer


class Machines:
    """What the machine controllers of these machines do; `problems`: why upgrades fail."""

    def __init__(self, api, folder, *names, problems=()):
        self.upgraded = []
        self._api = api
        self._problems = dict(problems)
        self._tasks = set()
        for name in names:
            layout = Layout(run=folder / name.replace(":", "-"))
            layout.run.mkdir(exist_ok=True)
            self._start(self._watch(name, layout).run())

    def _watch(self, name, layout):
        client = client_of(self._api)

        def start():
            self._start(self._upgrade())

        return RequestWatch(client, machine=name, layout=layout, rng=random.Random(2), start=start)

    def _start(self, coroutine):
        self._tasks.add(asyncio.create_task(coroutine))

    async def _upgrade(self):
        client = client_of(self._api)
        order = await read_request(client)
        assert order is not None
        await send_answer(client, order, Answer())
        assert await fetch_wheel(client, order) == WHEEL
        await asyncio.sleep(10)
        self.upgraded.append(order.machine)
        await send_answer(
            client, order, Answer(is_finished=True, error=self._problems.get(order.machine, ""))
        )


def upgrade_all(api):
    upgrade = ClusterUpgrade(client_of(api), progress=NoProgress(), rng=random.Random(next(_seeds)))
    return upgrade.run("h9s-2-py3-none-any.whl", WHEEL)


async def add_worker(api, name):
    node = core_pb2.Node()
    node.metadata.name = name
    await client_of(api).create(node)


@virtual
async def test_each_machine_is_upgraded_once_and_nothing_stays_behind(tmp_path):
    api = Api()
    await add_worker(api, "w1")
    machines = Machines(api, tmp_path, *api.servers, "w1")
    await upgrade_all(api)
    assert machines.upgraded == ["b:1", "c:1", "a:1", "w1"]
    # The next order is followed as well, also by the machine that had the last one.
    await upgrade_all(api)
    assert machines.upgraded == ["b:1", "c:1", "a:1", "w1"] * 2
    assert (await client_of(api).list(config_pb2.ConfigMap)).items == []


@virtual
async def test_a_restarted_machine_does_not_follow_the_same_order_again(tmp_path):
    api = Api()
    machines = Machines(api, tmp_path, *api.servers)
    upgrading = asyncio.create_task(upgrade_all(api))
    while not machines.upgraded:
        await asyncio.sleep(0.1)
    again = Machines(api, tmp_path, "b:1")
    await upgrading
    assert (machines.upgraded, again.upgraded) == (["b:1", "c:1", "a:1"], [])


@virtual
async def test_the_first_failure_stops_the_others(tmp_path):
    api = Api()
    machines = Machines(api, tmp_path, *api.servers, problems={"c:1": "no space left"})
    with pytest.raises(RefusedError, match="c:1 was not upgraded: no space left"):
        await upgrade_all(api)
    assert machines.upgraded == ["b:1", "c:1"]


@virtual
async def test_a_machine_that_does_not_begin_is_named(tmp_path):
    api = Api()
    machines = Machines(api, tmp_path, "b:1")
    with pytest.raises(RefusedError, match="c:1 was not upgraded: the upgrade did not start"):
        await upgrade_all(api)
    assert machines.upgraded == ["b:1"]


@virtual
async def test_a_changed_wheel_is_refused():
    client = client_of(Api())
    order = await store_wheel(client, "h9s-2-py3-none-any.whl", WHEEL)
    await store_wheel(client, "h9s-3-py3-none-any.whl", WHEEL[::-1])
    with pytest.raises(InvalidError, match="damaged, or another one"):
        await fetch_wheel(client, order)


@pytest.mark.parametrize(
    ("taken_at", "next_at", "holder"),
    [(5, 20, ""), (0, 5, "b:1"), (15, 20, "b:1")],
    ids=["left_behind", "still_running", "later_upgrade"],
)
@virtual
async def test_a_machine_frees_only_the_lease_of_its_finished_upgrade(tmp_path, taken_at, next_at, holder):
    client = client_of(api := Api())
    machines = Machines(api, tmp_path, "b:1")
    wheel = await store_wheel(client, "h9s-2-py3-none-any.whl", WHEEL)
    await write_request(client, replace(wheel, id="1", machine="b:1"))
    await asyncio.sleep(taken_at)
    await client.create(held_upgrade_lease("b:1", client))
    await asyncio.sleep(next_at - taken_at)
    await write_request(client, replace(wheel, id="2", machine="c:1"))
    await asyncio.sleep(10)
    assert machines.upgraded == ["b:1"]
    assert (await MaintenanceLock.read(client)).lease.spec.holder_identity == holder
