"""One machine at a time is upgraded."""

import asyncio

import pytest

from h9s._pb import coordination_pb2
from h9s.api.machines.upgrades import NAMESPACE, RESERVATION, UPGRADE
from h9s.errors import RefusedError
from h9s.machine.upgrade.lease import MaintenanceLock, upgrade_lease
from h9s.testing.fake_api import FakeApi
from tests.builders.machines import held_upgrade_lease
from tests.unit.client.virtual import new_client, virtual


@virtual
async def test_another_machine_waits_until_the_first_has_finished():
    client = new_client(FakeApi())
    async with upgrade_lease(client, "m1"):
        # Several times as long as the Lease lasts without renewal.
        await asyncio.sleep(300)
        with pytest.raises(RefusedError, match="m1 is being upgraded"):
            async with upgrade_lease(client, "m2"):
                pass
    async with upgrade_lease(client, "m2"):
        lease = await client.get(coordination_pb2.Lease, UPGRADE, NAMESPACE)
        assert lease.spec.holder_identity == "m2"


@virtual
async def test_a_machine_that_died_blocks_the_others_for_a_minute_and_itself_never():
    client = new_client(FakeApi())
    await client.create(held_upgrade_lease("m1", client))
    await asyncio.sleep(50)
    with pytest.raises(RefusedError, match=r"try again in \d+ s"):
        async with upgrade_lease(client, "m2"):
            pass
    await asyncio.sleep(11)
    async with upgrade_lease(client, "m2"):
        pass
    await client.update(held_upgrade_lease("m1", client))
    async with upgrade_lease(client, "m1"):
        pass


@virtual
async def test_the_lease_is_released_although_a_late_renewal_is_stored_first(monkeypatch):
    client = new_client(FakeApi())

    async def commit_after_renewal(writes):
        monkeypatch.undo()
        await client.update(held_upgrade_lease("m1", client))
        return await client.commit(writes)

    async with upgrade_lease(client, "m1"):
        await asyncio.sleep(1)
        monkeypatch.setattr(client, "commit", commit_after_renewal)
    assert (await client.get(coordination_pb2.Lease, UPGRADE, NAMESPACE)).spec.holder_identity == ""


@pytest.mark.parametrize("name", [UPGRADE, RESERVATION])
@pytest.mark.parametrize(("ahead", "duration"), [(86400, 60), (0, 2**31 - 1)])
@virtual
async def test_a_lease_may_be_a_little_ahead_but_is_ignored_if_it_ends_much_later(name, ahead, duration):
    client = new_client(FakeApi())
    lease = held_upgrade_lease("m1", client)
    lease.metadata.name = name
    lease.spec.renew_time.seconds += 300
    await client.create(lease)
    assert "m1 is being upgraded" in (await MaintenanceLock.read(client)).refusal("reboot")
    lease.spec.renew_time.seconds += ahead
    lease.spec.lease_duration_seconds = duration
    await client.update(lease)
    assert (await MaintenanceLock.read(client)).refusal("reboot") == ""
    async with upgrade_lease(client, "m2", name):
        assert (await client.get(coordination_pb2.Lease, name, NAMESPACE)).spec.holder_identity == "m2"


@pytest.mark.parametrize("is_deleted", [False, True])
@virtual
async def test_an_upgrade_learns_that_it_has_lost_the_lease(is_deleted):
    client = new_client(FakeApi())
    async with upgrade_lease(client, "m1") as require_lock:
        await require_lock()
        if is_deleted:
            await client.delete(coordination_pb2.Lease, UPGRADE, NAMESPACE)
        else:
            await client.update(held_upgrade_lease("m2", client))
        await asyncio.sleep(20)
        with pytest.raises(RefusedError, match="has lost the maintenance lock"):
            await require_lock()
    assert (await MaintenanceLock.read(client)).lease.spec.holder_identity == ("" if is_deleted else "m2")
