"""An old server starts again after its cluster was restored elsewhere."""

import asyncio
import sys
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import aiohttp
import pytest

from h9s._pb import api_pb2, api_pb2_grpc, core_pb2
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.client.connection.grpc_transport import GrpcTransport
from h9s.client.connection.transport import STATUS, UntrustedServerError
from h9s.client.daemons.configuration import load_checked
from h9s.config import ClientConfig
from h9s.errors import ForbiddenError, H9sError, RefusedError
from h9s.kubelet.rpc.peers import peer_channel
from h9s.machine.backups.restore import restore
from h9s.machine.commands.status import ask_cluster
from h9s.machine.identity import MachineIdentity
from h9s.machine.joining.worker import join_as_worker
from h9s.machine.readiness import await_ready
from h9s.machine.server_calls import client_configs
from h9s.machine.state_snapshots.create import create_state_snapshot
from h9s.machine_parts.layout import APISERVER, HOWBELET, MACHINE_CONTROLLER, SCHEDULER
from tests.integration.machine.machines import OUTSIDE, TOKENS, client_of, incarnations, set_up
from tests.waiting import TIMEOUT_SECONDS, until


@asynccontextmanager
async def howbelet(machine, *options):
    settings, layout = machine
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "h9s.kubelet", "--runtime=process", "--address=127.0.0.1", *options),
        *(f"--node-name={settings.node_name}", f"--data-dir={layout.data(HOWBELET)}"),
        *(f"--port={settings.ports.base + 8}", f"--metrics-address=127.0.0.1:{settings.ports.base + 9}"),
    )
    try:
        yield
    finally:
        process.terminate()
        await process.wait()


async def start(machines, *servers):
    for server in servers:
        await set_up(server)
        await machines.start(server[1])


async def back_up(server, file):
    async with client_of(server[1].admin_config) as client:
        await create_state_snapshot(client.backup(), file, layout=server[1], rng=OUTSIDE["rng"])
    return file


async def restore_on(machines, server, file):
    await asyncio.to_thread(restore, file, settings=server[0], layout=server[1], tokens=TOKENS, **OUTSIDE)
    await machines.start(server[1])


def address(server):
    return f"127.0.0.1:{server[0].ports.api}"


async def join(worker, *, knows):
    await join_as_worker(worker[0], worker[1], TOKENS.worker, **OUTSIDE)
    path = worker[1].client_config(HOWBELET)
    replace(ClientConfig.load(path), servers=tuple(map(address, knows))).save(path)


async def node_in(server):
    async with client_of(server[1].admin_config) as client:

        async def registered():
            return next(
                (one for one in (await client.list(core_pb2.Node)).items if one.status.addresses), None
            )

        return await until(registered)


async def call_howbelet(server, node):
    async with peer_channel(node, load_checked(server[1].client_config(MACHINE_CONTROLLER))) as channel:
        await api_pb2_grpc.MetricsStub(channel).UsageHistory(
            api_pb2.UsageHistoryRequest(), wait_for_ready=True
        )


async def run_pod(server, node):
    spec = core_pb2.PodSpec(
        node_name=node.metadata.name, restart_policy="Never", automount_service_account_token=False
    )
    spec.containers.add(name="main", image="busybox:1", command=["true"])
    async with client_of(server[1].admin_config) as client:
        await client.create(core_pb2.Pod(metadata=ObjectMeta(name="once", namespace="default"), spec=spec))

        async def has_run():
            return (await client.get(core_pb2.Pod, "once")).status.phase == "Succeeded"

        await until(has_run)


async def status(config, server):
    transport = GrpcTransport(config)
    try:
        return await transport.unary(address(server), STATUS, STATUS.request(), timeout=TIMEOUT_SECONDS)
    finally:
        await transport.close()


async def has_leader(server):
    """Until it has one, a server that sees a restored one refuses all calls."""
    try:
        async with client_of(server[1].admin_config) as client:
            await client.list(core_pb2.Node)
    except UntrustedServerError as error:
        if "was replaced" not in error.message:
            raise
        return False
    return True


async def ready(server):
    settings, layout = server
    identity = MachineIdentity.load(layout.identity)
    assert identity is not None
    await await_ready(identity, replace(settings, worker=False), layout)


async def test_a_worker_stays_during_a_trial_then_moves_and_never_returns(machines, tmp_path):
    old, new, worker = machines.machine(1), machines.machine(2), machines.machine(3, join=(1,))
    await start(machines, old)
    await join(worker, knows=(old, new))
    file, config = await back_up(old, tmp_path / "backup"), worker[1].client_config(HOWBELET)
    await restore_on(machines, new, file)
    async with howbelet(worker):
        node = await node_in(old)
        await ready(new)
        await call_howbelet(old, node)
        with pytest.raises(ForbiddenError, match="belongs to another cluster"):
            await call_howbelet(new, node)
        # The last two as an older version loads them.
        of_server = (ClientConfig.load(old[1].client_config(one)) for one in (SCHEDULER, MACHINE_CONTROLLER))
        for daemon in (load_checked(config), *of_server):
            with pytest.raises(UntrustedServerError, match="from before this cluster was restored"):
                await status(daemon, new)
        # A worker of an older version, and a person.
        for path in (config, old[1].admin_config):
            await status(ClientConfig.load(path), new)

        await machines.stop(old[1])
        await node_in(new)
        await call_howbelet(new, node)
        await machines.start(old[1])
        with pytest.raises(RefusedError, match=r"was replaced .* has m3\. .*h9s uninstall"):
            await ready(old)
        with pytest.raises(ForbiddenError, match="belongs to another cluster"):
            await call_howbelet(old, node)
    with pytest.raises(UntrustedServerError, match="is not a server of this cluster"):
        await status(load_checked(config), old)
    state = await asyncio.to_thread(
        ask_cluster, client_configs(old[1]), identity=None, clock=OUTSIDE["clock"]
    )
    assert "was replaced" in state.error
    async with aiohttp.request("GET", f"http://127.0.0.1:{old[0].ports.metrics(APISERVER)}/readyz") as answer:
        assert (answer.status, "was replaced" in await answer.text()) == (503, True)


@pytest.mark.slow
async def test_a_worker_follows_a_second_restore_and_a_recovery(machines, tmp_path, capfd):
    old, new, worker = machines.machine(1), machines.machine(2), machines.machine(3, join=(1,))
    again = machines.machine(2, folder="again")
    await start(machines, old)
    await join(worker, knows=(old, new))
    file = await back_up(old, tmp_path / "backup")
    async with howbelet(worker):
        await node_in(old)
        for server in (new, again):
            await machines.stop()
            await restore_on(machines, server, file)
            node = await node_in(server)
            await call_howbelet(server, node)
            await until(lambda: "Pod: listing again" in capfd.readouterr().err)
            # That line comes before the list. A howbelet that is still listing would not log it again.
            await run_pod(server, node)
    async with client_of(again[1].admin_config) as client:
        await client.delete(core_pb2.Node, "m3")
    await machines.stop()
    recover = ("-m", "h9s.apiserver", "recover", f"--config={again[1].apiserver_config}")
    assert await (await asyncio.create_subprocess_exec(sys.executable, *recover)).wait() == 0
    await machines.start(again[1])
    # Without a witness, the old server knows nothing. It learns of it later.
    await machines.start(old[1])
    await ready(old)
    async with howbelet(worker):
        await node_in(again)

        async def is_replaced():
            try:
                return not await status(ClientConfig.load(old[1].admin_config), old)
            except H9sError as error:
                return "was replaced" in error.message

        await until(is_replaced)


@pytest.mark.slow
async def test_three_old_servers_and_a_restore_at_the_address_of_one(machines, tmp_path):
    first, second, third = machines.machine(1), *(machines.machine(n, join=(1,)) for n in (2, 3))
    new, worker = machines.machine(3, folder="new"), machines.machine(4, join=(1,))
    await start(machines, first, second, third)
    async with client_of(first[1].admin_config) as client:
        await incarnations(client, "m1", "m2", "m3")
    await join(worker, knows=(first, second, third))
    file = await back_up(first, tmp_path / "backup")
    # So far it is a trial, and the two others go on.
    await machines.stop()
    await restore_on(machines, new, file)
    await ready(new)
    await machines.start(first[1])
    with pytest.raises(RefusedError, match=r"has m3\."):
        await ready(first)
    await machines.start(second[1])
    # A worker stays only with servers that have a leader.
    for server in (first, second):
        await until(partial(has_leader, server))
    async with howbelet(worker):
        node = await node_in(second)
        await ready(first)
        await call_howbelet(first, node)
        await machines.stop(first[1], second[1])
        async with howbelet(third, f"--node-label={SERVER_LABEL}=true"):
            await node_in(new)
            for server in (first, second):
                await machines.start(server[1])
            for server in (first, second):
                with pytest.raises(RefusedError, match="was replaced"):
                    await ready(server)
            async with client_of(new[1].admin_config) as client:
                assert [one.metadata.name for one in (await client.list(core_pb2.Node)).items] == ["m4"]
