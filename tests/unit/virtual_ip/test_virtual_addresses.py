"""Several machines and their addresses."""

import asyncio
import errno
import random
from ipaddress import IPv4Address

import pytest

from h9s.errors import TimeoutExpiredError
from h9s.testing.fake_api import FakeApi
from h9s.testing.virtual_loop import run_virtual
from tests.unit.client.virtual import until, virtual
from tests.unit.virtual_ip.machines import (
    VIP,
    Machine,
    Network,
    endpoint,
    now,
    pools,
    proxy_node,
    servers,
    service,
)


async def holder_of(network: Network, machines: list[Machine], address: str = VIP) -> Machine:
    await until(lambda: bool(network.holders(address)), seconds=15.0)
    (name,) = network.holders(address)
    return next(machine for machine in machines if machine.name == name)


async def holder_that_follows(api: FakeApi, network: Network) -> tuple[Machine, str]:
    """Return the holder and its apiserver, which is not the leader."""
    holder = await holder_of(network, servers(api, network))
    own = f"{'abc'[int(holder.name[1:])]}:1"
    api.leader = next(server for server in api.servers if server != own)
    await asyncio.sleep(20.0)
    return holder, own


@virtual
async def test_one_server_holds_the_address_and_keeps_it():
    network = Network()
    machines = servers(FakeApi(), network)
    holder = await holder_of(network, machines)
    await asyncio.sleep(100.0)
    assert holder.addresses.held == {VIP}
    assert len(network.moves) == 1
    # Often at first, then now and then.
    announced = [at - holder.interface.announced[0] for at in holder.interface.announced]
    assert len([at for at in announced if at < 6.0]) == 5
    assert len([at for at in announced if at >= 6.0]) in (2, 3)
    for machine in machines:
        await machine.stop()


@virtual
async def test_after_a_power_cut_another_server_takes_over():
    network = Network()
    machines = servers(FakeApi(), network)
    lost = await holder_of(network, machines)
    await asyncio.sleep(20.0)
    lost_at = now()
    await lost.lose_power()
    heir = await holder_of(network, machines)
    assert heir is not lost
    assert now() - lost_at < 6.0


@virtual
async def test_a_server_that_stops_leaves_the_address_at_once():
    network = Network()
    machines = servers(FakeApi(), network)
    stopping = await holder_of(network, machines)
    await asyncio.sleep(20.0)
    stopped_at = now()
    await stopping.stop()
    await holder_of(network, machines)
    assert now() - stopped_at < 0.5


@virtual
async def test_the_address_moves_to_a_server_that_has_a_gateway():
    network = Network()
    machines = servers(FakeApi(), network)
    holder = await holder_of(network, machines)
    for heir in (next(one for one in machines if one is not holder), holder):
        for machine in machines:
            machine.prefers_others = machine is not heir
        await asyncio.sleep(3.0)
        assert network.holders(VIP) == [heir.name]


@virtual
async def test_a_server_that_is_cut_off_loses_the_address_before_another_has_it():
    network = Network()
    machines = servers(FakeApi(), network)
    cut_off = await holder_of(network, machines)
    await asyncio.sleep(20.0)
    cut_off.link.is_cut, cut_at = True, now()
    await until(lambda: not cut_off.addresses.held)
    assert now() - cut_at < 4.5
    heir = await holder_of(network, machines)
    assert now() - cut_at < 6.5
    cut_off.link.is_cut = False
    await asyncio.sleep(30.0)
    assert network.holders(VIP) == [heir.name]
    assert len(network.moves) == 2


@virtual
async def test_the_holder_keeps_the_address_while_the_apiservers_elect_a_leader():
    api, network = FakeApi(), Network()
    machines = servers(api, network)
    holder = await holder_of(network, machines)
    await asyncio.sleep(20.0)
    leader, api.leader = api.leader, ""
    await asyncio.sleep(2.5)
    api.leader = leader
    await asyncio.sleep(20.0)
    assert holder.addresses.held == {VIP}
    assert len(network.moves) == 1


@virtual
async def test_a_server_gives_the_address_up_when_its_apiserver_fails_and_does_not_take_it_back():
    api, network = FakeApi(), Network()
    holder, own = await holder_that_follows(api, network)
    api.kill(own)
    failed_at = now()
    await until(lambda: network.holders(VIP) not in ([], [holder.name]))
    assert now() - failed_at < 5.0
    heir = network.holders(VIP)
    api.restart(own)
    await asyncio.sleep(20.0)
    assert network.holders(VIP) == heir


@virtual
async def test_the_holder_keeps_the_address_while_its_apiserver_is_busy_for_some_seconds():
    network = Network()
    holder, own = await holder_that_follows(FakeApi(), network)
    for _ in range(10):
        holder.link.slow_server = own
        await asyncio.sleep(3.9)
        holder.link.slow_server = ""
        await asyncio.sleep(3.4)
    assert network.holders(VIP) == [holder.name]
    assert len(network.moves) == 1


@virtual
async def test_the_holder_keeps_the_address_if_its_apiserver_was_slow_and_then_knows_no_leader(monkeypatch):
    network = Network()
    holder, _ = await holder_that_follows(FakeApi(), network)
    client = holder.addresses._client
    ask, faults = client.cluster_status, [TimeoutExpiredError("it is busy"), None]

    async def answer(*arguments, **options):
        status = await ask(*arguments, **options)
        if faults:
            if fault := faults.pop(0):
                raise fault
            status.leader_id = ""
        return status

    monkeypatch.setattr(client, "cluster_status", answer)
    await asyncio.sleep(20.0)
    assert not faults
    assert len(network.moves) == 1


@virtual
async def test_a_server_gives_the_address_up_when_its_apiserver_hangs_and_says_why(caplog):
    caplog.set_level("INFO")
    network = Network()
    holder, own = await holder_that_follows(FakeApi(), network)
    holder.link.slow_server, hangs_since = own, now()
    await until(lambda: network.holders(VIP) not in ([], [holder.name]), seconds=15.0)
    assert now() - hangs_since < 8.0
    assert f"gave up {VIP}: this server's apiserver is not responding" in caplog.text


@virtual
async def test_a_server_without_a_link_gives_the_address_up():
    network = Network()
    machines = servers(FakeApi(), network)
    holder = await holder_of(network, machines)
    holder.interface.is_up = False
    await until(lambda: network.holders(VIP) not in ([], [holder.name]), seconds=3.0)


@virtual
async def test_an_address_that_somebody_else_uses_is_not_taken():
    api, network = FakeApi(), Network()
    network.foreign[IPv4Address(VIP)] = "02:00:00:00:00:09"
    machine = Machine(api, network, "m0", server="a:1")
    await asyncio.sleep(10.0)
    assert not network.moves
    (series,) = machine.recorder._unwritten.values()
    assert series.event.reason == "AddressInUse"
    assert "02:00:00:00:00:09" in series.event.message
    network.foreign.clear()
    await until(lambda: network.holders(VIP) == ["m0"], seconds=6.0)


@virtual
async def test_a_process_that_was_killed_takes_its_addresses_again_at_once():
    api, network = FakeApi(), Network()
    first = Machine(api, network, "m0", server="a:1")
    other = Machine(api, network, "m1", server="b:1")
    await until(lambda: network.holders(VIP) == ["m0"] or network.holders(VIP) == ["m1"])
    killed = first if network.holders(VIP) == ["m0"] else other
    await killed.kill()
    again = Machine(api, network, killed.name, server="a:1")
    await until(lambda: again.addresses.held == {VIP}, seconds=1.0)
    assert len(network.moves) == 1


def services_on(api: FakeApi, count: int) -> list[str]:
    found = [f"192.168.1.{100 + n}" for n in range(count)]
    api.objects.put(pools("192.168.1.100-192.168.1.199"))
    for n, address in enumerate(found):
        api.objects.put(service(f"s{n}", address))
    return found


@virtual
async def test_addresses_of_services_are_spread_over_the_nodes():
    api, network = FakeApi(), Network()
    for n in range(3):
        api.objects.put(proxy_node(f"m{n}"))
    addresses = services_on(api, 6)
    machines = [Machine(api, network, f"m{n}") for n in range(3)]
    await until(lambda: all(network.holders(address) for address in addresses), seconds=3.0)
    assert sorted(len(machine.addresses.held) for machine in machines) == [2, 2, 2]
    await asyncio.sleep(10.0)
    lost_at = now()
    await machines[0].lose_power()
    await until(lambda: all(network.holders(address) for address in addresses), seconds=8.0)
    assert now() - lost_at < 6.5
    assert sorted(len(machine.addresses.held) for machine in machines[1:]) == [3, 3]


@virtual
async def test_a_local_service_is_announced_where_its_endpoints_are():
    api, network = FakeApi(), Network()
    for n in range(3):
        api.objects.put(proxy_node(f"m{n}"))
    api.objects.put(pools("192.168.1.100"))
    api.objects.put(service("web", "192.168.1.100", policy="Local"))
    api.objects.put(endpoint("web", "m1"))
    machines = [Machine(api, network, f"m{n}") for n in range(3)]
    await until(lambda: network.holders("192.168.1.100") == ["m1"])
    api.objects.put(endpoint("web", "m2"))
    api.notify()
    await until(lambda: network.holders("192.168.1.100") == ["m2"], seconds=1.0)
    assert machines[1].addresses.held == frozenset()


@virtual
async def test_a_deleted_service_leaves_no_address_behind():
    api, network = FakeApi(), Network()
    api.objects.put(proxy_node("m0"))
    (address,) = services_on(api, 1)
    machine = Machine(api, network, "m0")
    await until(lambda: machine.addresses.held == {address})
    api.objects.remove(service("s0", address))
    api.notify()
    await until(lambda: not network.holders(address), seconds=1.0)


@virtual
async def test_a_machine_without_addresses_renews_nothing():
    api, network = FakeApi(), Network()
    for n in range(2):
        api.objects.put(proxy_node(f"m{n}"))
    services_on(api, 1)
    machines = [Machine(api, network, f"m{n}") for n in range(2)]
    await asyncio.sleep(60.0)
    writes = [method for _, method in api.requests].count("Commit")
    # One machine has the address, and renews once a second.
    assert sorted(len(machine.addresses.held) for machine in machines) == [0, 1]
    assert 50 < writes < 65


@pytest.mark.parametrize("seed", range(3))
def test_no_address_is_in_two_places_whatever_fails(seed):
    async def run() -> None:
        api, network, rng = FakeApi(), Network(), random.Random(seed)
        for n in range(3):
            api.objects.put(proxy_node(f"m{n}"))
        addresses = [VIP, *services_on(api, 3)]
        machines = servers(api, network)
        for _ in range(60):
            number = rng.randrange(3)
            machine = machines[number]
            what = rng.choice(("cut", "mend", "kill", "stop", "leader"))
            if what in ("cut", "mend"):
                machine.link.is_cut = what == "cut"
            elif what == "leader":
                api.leader = rng.choice(("", *api.servers))
            else:
                await (machine.kill() if what == "kill" else machine.stop())
                await asyncio.sleep(rng.choice((0.01, 3.0, 8.0)))
                machines[number] = Machine(api, network, machine.name, server=api.servers[number])
            await asyncio.sleep(rng.choice((0.01, 0.5, 3.0, 8.0)))
        api.leader = api.servers[0]
        for machine in machines:
            machine.link.is_cut = False
        await until(lambda: all(network.holders(address) for address in addresses), seconds=15.0)
        assert not network.conflicts

    run_virtual(run)


@virtual
async def test_a_missing_interface_is_logged_once_and_the_address_returns_with_it(monkeypatch, caplog):
    network = Network()
    machine = Machine(FakeApi(), network, "m1", server="a:1")

    def missing() -> bool:
        raise OSError(errno.ENODEV, "No such device")

    with monkeypatch.context() as patch:
        patch.setattr(machine.interface, "is_connected", missing)
        await asyncio.sleep(60.0)
        problems = [record.message for record in caplog.records if "No such device" in record.message]
        assert len(problems) == 1
    assert await holder_of(network, [machine]) is machine
    await machine.stop()


@virtual
async def test_a_server_takes_the_address_back_if_the_better_ones_do_not_want_it():
    network, api = Network(), FakeApi()
    only = Machine(api, network, "m0", server=api.servers[0])
    await holder_of(network, [only])
    only.prefers_others = True
    await until(lambda: not network.holders(VIP))
    await holder_of(network, [only])
    moves = len(network.moves)
    await asyncio.sleep(100.0)
    assert (network.holders(VIP), len(network.moves)) == (["m0"], moves)
