"""What a target remembers of the locks in its repositories."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s.backups.target import Target
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, virtual


@virtual
async def test_locks_that_have_gone_are_forgotten_while_one_in_another_repository_ages():
    target = Target(new_client(FakeApi()), BackupTarget())
    busy, stuck = (AsyncMock(access=SimpleNamespace(url=url)) for url in ("busy", "stuck"))
    stuck.locks.return_value = ["abandoned"]
    for number in range(3):
        busy.locks.return_value = [f"lock-{number}"]
        assert not await target._try_to_unlock(busy)
        assert not await target._try_to_unlock(stuck)
        await asyncio.sleep(11 * 60)
    assert await target._try_to_unlock(stuck)
    assert list(target._locks["busy"]) == ["lock-2"]
