"""Machines found and join a cluster."""

import asyncio
import shutil
from dataclasses import replace

import pytest

from h9s._pb.network_pb2 import ClusterNetworkSpec
from h9s.clock import SystemClock
from h9s.concurrency.waiting import wait_until
from h9s.config import ClientConfig
from h9s.errors import AlreadyExistsError, RefusedError, UnauthenticatedError
from h9s.machine.checks.cluster_network import read_network
from h9s.machine.identity import MachineIdentity
from h9s.machine.joining import server
from h9s.machine.joining.server_files import ServerFiles
from h9s.machine.joining.tokens import JoinTokens
from h9s.machine.joining.worker import join_as_worker
from h9s.machine_parts.layout import HOWBELET
from h9s.network import wireguard
from h9s.pki import ROLE_NODE, Identity
from tests.integration.machine.machines import OUTSIDE, TOKENS, client_of, incarnations, set_up
from tests.waiting import TIMEOUT_SECONDS


async def test_equal_servers_become_one_cluster_and_one_replaces_its_lost_disk(machines):
    servers = [machines.machine(number, join=(1, 2, 3)) for number in (1, 2, 3)]
    layout1, layout2, layout3 = (layout for _, layout in servers)
    first, *others = [asyncio.create_task(set_up(each)) for each in servers]
    identity = await first
    assert not any(other.done() for other in others)
    await machines.start(layout1)
    assert await asyncio.gather(*others) == [replace(identity, node_name=name) for name in ("m2", "m3")]
    await machines.start(layout2)
    await machines.start(layout3)
    async with client_of(layout1.admin_config) as client:
        before = await incarnations(client, "m1", "m2", "m3")
        await machines.stop(layout3)
        shutil.rmtree(layout3.state)
        assert await set_up(servers[2]) == replace(identity, node_name="m3")
        await machines.start(layout3)
        after = await incarnations(client, "m1", "m2", "m3", after=before)
    assert [name for name in before if before[name] != after[name]] == ["m3"]


async def test_each_token_opens_what_it_is_for(machines, monkeypatch):
    founder = machines.machine(1)
    await set_up(founder)
    await machines.start(founder[1])

    for number, token in ((2, TOKENS.worker), (3, TOKENS.server)):
        settings, layout = machines.machine(number, join=(1,))
        identity = await join_as_worker(settings, layout, token, **OUTSIDE)
        assert identity == MachineIdentity.load(layout.identity)
        config = ClientConfig.load(layout.client_config(HOWBELET))
        assert Identity.of_certificate(config.certificate) == Identity(f"m{number}", ROLE_NODE)
        async with client_of(layout.client_config(HOWBELET)) as client:
            assert (await client.cluster_status()).cluster_id == identity.cluster_id

    settings, layout = machines.machine(4, join=(1,))
    with pytest.raises(UnauthenticatedError, match="is the one for workers, not for servers"):
        await set_up((settings, layout), JoinTokens(server=TOKENS.worker))
    with pytest.raises(UnauthenticatedError, match="has another join token for servers"):
        await set_up((settings, layout), JoinTokens(server="quite another token"))
    with pytest.raises(UnauthenticatedError, match="has another join token for workers"):
        await join_as_worker(settings, layout, "quite another token", **OUTSIDE)
    monkeypatch.setattr(server, "NAME_IS_FREE_SECONDS", 0)
    with pytest.raises(AlreadyExistsError, match="replica 'm1' exists and is connected"):
        await set_up((replace(settings, node_name="m1"), layout))
    assert not layout.state.exists()


async def test_a_machine_with_a_wrong_clock_is_told_so(machines, monkeypatch):
    founder = machines.machine(1)
    await set_up(founder)
    await machines.start(founder[1])
    settings, layout = machines.machine(2, join=(1,))
    as_without_a_battery, an_hour_ahead = -20 * 365 * 86_400, 3600
    for seconds in (as_without_a_battery, an_hour_ahead):
        clock = SystemClock()
        monkeypatch.setattr(clock, "wall", lambda seconds=seconds: SystemClock().wall() + seconds)
        with pytest.raises(RefusedError, match=r"this machine's clock is .* that of the cluster: .*NTP"):
            await join_as_worker(settings, layout, TOKENS.worker, clock=clock, rng=OUTSIDE["rng"])
    assert not layout.state.exists()


async def test_an_interrupted_join_continues(machines, monkeypatch):
    founder = machines.machine(1)
    await set_up(founder)
    await machines.start(founder[1])
    machine = machines.machine(2, join=(1,))
    _, layout = machine

    async def interrupted_before(cls, method):
        def interrupt(*_):
            raise KeyboardInterrupt

        with monkeypatch.context() as patched:
            patched.setattr(cls, method, interrupt)
            with pytest.raises(KeyboardInterrupt):
                await set_up(machine)

    await interrupted_before(ServerFiles, "write_clients")
    assert not layout.server.exists()
    await interrupted_before(MachineIdentity, "save")
    assert MachineIdentity.load(layout.identity) is None
    # Everything else is there: the rest needs no other server.
    await machines.stop()
    assert await set_up(machine) == MachineIdentity.load(layout.identity)
    await machines.start(founder[1])
    await machines.start(layout)
    async with client_of(layout.admin_config) as client:
        await incarnations(client, "m1", "m2")


async def test_a_machine_that_does_not_fit_the_clusters_network_is_refused(machines, monkeypatch):
    settings, layout = machines.machine(1)
    monkeypatch.setattr(wireguard, "unavailable_reason", str)
    await set_up((replace(settings, network=ClusterNetworkSpec(transport="wireguard")), layout))
    await machines.start(layout)
    async with client_of(layout.admin_config) as client:

        async def missing():
            return "" if await read_network(client) else "the network"

        await wait_until(missing, what="the cluster", timeout=TIMEOUT_SECONDS)
        settings, layout = machines.machine(2, join=(1,))
        with pytest.raises(RefusedError, match="transport is wireguard, not vxlan"):
            await set_up((replace(settings, network=ClusterNetworkSpec(transport="vxlan")), layout))
        monkeypatch.setattr(wireguard, "unavailable_reason", lambda: "install wireguard-go")
        with pytest.raises(RefusedError, match="install wireguard-go"):
            await set_up((settings, layout))
        with pytest.raises(RefusedError, match="install wireguard-go"):
            await join_as_worker(settings, layout, TOKENS.worker, **OUTSIDE)
        assert not layout.state.exists()
        assert [replica.id for replica in (await client.cluster_status()).replicas] == ["m1"]


async def test_a_worker_beyond_a_nat_keeps_the_host_at_which_it_joined(machines, monkeypatch):
    # The cluster's own traffic takes no proxy.
    for name in ("http_proxy", "https_proxy", "grpc_proxy"):
        monkeypatch.setenv(name, "http://127.0.0.1:1")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    founder, founders_layout = machines.machine(1)
    await set_up((founder, founders_layout))
    await machines.start(founders_layout)
    for number, is_inside, host in ((2, True, "127.0.0.1"), (3, False, "127.0.0.2")):
        settings, layout = machines.machine(number)
        if not is_inside:
            monkeypatch.setattr("h9s.client.joining._accepts", lambda _: False)
        outer = replace(settings, join=(f"127.0.0.2:{founder.ports.join}",))
        await join_as_worker(outer, layout, TOKENS.worker, **OUTSIDE)
        assert ClientConfig.load(layout.client_config(HOWBELET)).servers == (f"{host}:{founder.ports.api}",)
