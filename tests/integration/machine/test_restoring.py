"""A cluster is restored on another machine from a server machine's backup."""

import asyncio

from h9s._pb import config_pb2
from h9s.machine.backups.restore import restore
from h9s.machine.joining.tokens import JoinTokens
from h9s.machine.state_snapshots.create import create_state_snapshot
from tests.integration.machine.machines import OUTSIDE, TOKENS, client_of, incarnations, set_up


async def test_secrets_can_be_read_and_servers_join_as_before(machines, tmp_path):
    machine = machines.machine(1)
    old = await set_up(machine)
    settings, layout = machine
    await machines.start(layout)
    secret = config_pb2.Secret(data={"password": b"hunter2"})
    secret.metadata.name, secret.metadata.namespace = "database", "default"
    file = tmp_path / "cluster.backup"
    async with client_of(layout.admin_config) as client:
        await client.create(secret)
        await create_state_snapshot(client.backup(), file, layout=layout, rng=OUTSIDE["rng"])
    await machines.stop(layout)

    # Another machine, which has the first one's name and address.
    _, new_layout = machines.machine(1, folder="new-m1")
    tokens = JoinTokens(server=TOKENS.server)
    restored = await asyncio.to_thread(
        restore, file, settings=settings, layout=new_layout, tokens=tokens, **OUTSIDE
    )
    assert restored.cluster_id != old.cluster_id
    await machines.start(new_layout)
    other = machines.machine(2, join=(1,))
    await set_up(other)
    await machines.start(other[1])
    async with client_of(other[1].admin_config) as client:
        await incarnations(client, "m1", "m2")
    # Whoever has a certificate of the old cluster continues with it.
    async with client_of(layout.admin_config) as client:
        found = await client.get(config_pb2.Secret, "database", "default")
        assert (await client.cluster_status()).cluster_id == restored.cluster_id
    assert found.data == secret.data
