"""The administrator's command follows the virtual addresses, and never holds them up."""

from __future__ import annotations

import asyncio
from ipaddress import IPv4Address

from h9s.programs.runner import Finished
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import until, virtual
from tests.unit.virtual_ip.machines import VIP, Machine, Network, now, pools, proxy_node, service


class Provider:
    """Stands in for the command on all machines, whose program is named after the machine."""

    def __init__(self) -> None:
        #: The machine, the action and the address of each call, and when it began.
        self.calls: list[tuple[str, ...]] = []
        self.times: list[float] = []
        self.killed: list[tuple[str, ...]] = []
        self.exit_code = 0
        self.hangs = False

    async def __call__(self, command: list[str], *, seconds: float) -> Finished:
        self.calls.append(tuple(command))
        self.times.append(now())
        if self.hangs:
            try:
                await asyncio.sleep(seconds)
            except asyncio.CancelledError:
                self.killed.append(tuple(command))
                raise
            raise TimeoutError
        return Finished(self.exit_code, "", "the token is wrong")


async def started(provider: Provider, network: Network) -> tuple[Machine, list[Machine]]:
    """Start three servers. Return the one that takes the address, and the others."""
    api = FakeApi()
    machines = [
        Machine(api, network, f"m{number}", server=server, command=provider)
        for number, server in enumerate(api.servers)
    ]
    await until(lambda: bool(provider.calls), seconds=15.0)
    holder = next(each for each in machines if each.name in network.holders(VIP))
    return holder, [each for each in machines if each is not holder]


@virtual
async def test_the_holder_takes_the_address_again_each_minute_and_releases_it_when_it_stops():
    provider, network = Provider(), Network()
    # Some providers answer ARP for every address.
    network.foreign[IPv4Address(VIP)] = "02:00:00:00:00:01"
    holder, _ = await started(provider, network)
    await asyncio.sleep(90.0)
    assert provider.calls == [(holder.name, "take", VIP)] * 2
    await holder.stop()
    await until(lambda: len(provider.calls) == 4, seconds=15.0)
    (successor,) = network.holders(VIP)
    assert provider.calls[2:] == [(holder.name, "release", VIP), (successor, "take", VIP)]


@virtual
async def test_a_command_that_hangs_is_killed_and_delays_no_failover():
    provider, network = Provider(), Network()
    provider.hangs = True
    holder, _ = await started(provider, network)
    holder.addresses.stand_aside(aside=True)
    await until(lambda: network.holders(VIP) not in ([], [holder.name]), seconds=2.0)
    assert provider.killed == [(holder.name, "take", VIP)]
    await asyncio.sleep(200.0)
    assert [each[1] for each in provider.calls if each[0] == holder.name] == ["take", "release"]
    assert [(each.action, each.reason) for each in holder.failures] == [
        ("release", "it did not finish within 30 s")
    ]
    assert len(network.moves) == 2
    assert not network.conflicts


@virtual
async def test_a_failed_take_is_reported_and_tried_again_until_it_succeeds():
    provider, network = Provider(), Network()
    provider.exit_code = 3
    holder, _ = await started(provider, network)
    await asyncio.sleep(10.0)
    assert [round(each - provider.times[0]) for each in provider.times] == [0, 1, 3, 7]
    assert holder.failures == [("take", VIP, "it ended with exit code 3", "the token is wrong")]
    provider.exit_code = 0
    await until(lambda: not holder.failures, seconds=10.0)
    assert network.holders(VIP) == [holder.name]


@virtual
async def test_only_a_machine_with_a_command_takes_a_load_balancers_address_outside_its_subnet():
    api, provider, network = FakeApi(), Provider(), Network()
    for each in (pools("203.0.113.9"), proxy_node("m0"), proxy_node("m1"), service("a", "203.0.113.9")):
        api.objects.put(each)
    Machine(api, network, "m0")
    Machine(api, network, "m1", command=provider)
    await until(lambda: bool(provider.calls), seconds=15.0)
    assert provider.calls == [("m1", "take", "203.0.113.9")]
    assert network.holders("203.0.113.9") == ["m1"]
