"""A backup waits for a replicated volume that it has missed, while that may be failing over."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb.cluster_backups_pb2 import BackupPart, BackupTarget, ClusterBackup
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.volumes.replication import DEGRADED, REPLICATED, UNAVAILABLE
from h9s.api.volumes.storage import HOSTNAME_LABEL
from h9s.backups.create import Creation
from h9s.backups.failover import FAILOVER_SECONDS, await_failover
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, virtual


def place(api: FakeApi, name: str, primary: str, phase: str, *, label: str = "") -> None:
    volume, record = PersistentVolume(), ReplicatedVolume()
    volume.metadata.name = record.metadata.name = name
    volume.metadata.labels[HOSTNAME_LABEL] = label or primary
    record.status.primary, record.status.phase = primary, phase
    api.objects.put(volume)
    api.objects.put(record)


def missed(*names: str) -> list[BackupPart]:
    return [BackupPart(volume_name=name, node_name="n1") for name in names]


@virtual
async def test_it_waits_until_each_volume_works_on_its_new_node():
    api = FakeApi()
    place(api, "db", "n1", REPLICATED)
    place(api, "files", "n2", DEGRADED)
    waiting = asyncio.create_task(await_failover(new_client(api), missed("db", "files", "local")))
    for phase, label in ((UNAVAILABLE, "n2"), (DEGRADED, "n1"), (DEGRADED, "n2")):
        await asyncio.sleep(3)
        assert not waiting.done()
        place(api, "db", "n2", phase, label=label)
    assert await asyncio.wait_for(waiting, 2)


@pytest.mark.parametrize(("names", "has_moved"), [(("db",), False), (("db", "files"), True)])
@virtual
async def test_a_volume_that_stays_ends_the_wait_after_the_time_of_a_failover(names, has_moved):
    api = FakeApi()
    place(api, "db", "n1", REPLICATED)
    place(api, "files", "n2", DEGRADED)
    client = new_client(api)
    begin = client.clock.monotonic()
    assert await await_failover(client, missed(*names)) == has_moved
    assert client.clock.monotonic() - begin == pytest.approx(FAILOVER_SECONDS, abs=2)


@pytest.mark.parametrize("names", [(), ("local",)])
@virtual
async def test_nothing_else_is_waited_for(names):
    api = FakeApi()
    place(api, "db", "n2", DEGRADED)
    assert not await asyncio.wait_for(await_failover(new_client(api), missed(*names)), 1)


def one_try(revision: int, **snapshots: str) -> tuple[Mock, Mock]:
    state = Mock()
    state.summary.header.revision, state.summary.objects = revision, 1
    parts = [BackupPart(name=name, snapshot=snapshot) for name, snapshot in snapshots.items()]
    return state, Mock(parts=parts, not_covered=[], warnings=[])


@pytest.mark.parametrize(
    ("local_again", "kept"), [("l2", (2, "Complete", ["d2", "l2"])), ("", (1, "Partial", ["", "l1"]))]
)
async def test_a_second_try_never_costs_what_the_first_one_has_uploaded(monkeypatch, local_again, kept):
    tries = [one_try(1, db="", local="l1"), one_try(2, db="d2", local=local_again)]
    monkeypatch.setattr("h9s.backups.create.await_failover", AsyncMock(return_value=True))
    monkeypatch.setattr(Creation, "_take_and_upload", AsyncMock(side_effect=tries))
    monkeypatch.setattr(Creation, "_store", store := AsyncMock(return_value="stored"))
    creation = Creation(AsyncMock(record=BackupTarget()), ClusterBackup(), Path())
    await creation._make()
    status = creation._backup.status
    assert (status.revision, status.phase, [part.snapshot for part in status.parts]) == kept
    store.assert_awaited_once_with(tries[status.revision - 1][0])
