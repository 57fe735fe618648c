"""When a machine tries its fence handler, and what waits for the result."""

import asyncio
import os
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb.core_pb2 import Node
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.volumes import replication
from h9s.kubelet.replication import drbd, fence_trial, fencing, support
from h9s.kubelet.replication import host as module
from h9s.kubelet.replication.files import SPARE_BYTES, CopyFiles
from h9s.kubelet.replication.observed import Step
from tests.waiting import until


@pytest.fixture
def results(monkeypatch):
    """Each trial waits for the next item."""
    queue = asyncio.Queue[str]()
    monkeypatch.setattr(fence_trial, "problem", Mock(side_effect=lambda _: queue.get()))
    monkeypatch.setattr(fence_trial, "clean_up", AsyncMock())
    return queue


@pytest.fixture
async def host(monkeypatch, tmp_path):
    """A machine that has just started with a copy. Its timers never fire."""
    for name in ("_RECOVERY_SECONDS", "_FIRST_PAUSE_SECONDS"):
        monkeypatch.setattr(module, name, 1e6)
    monkeypatch.setattr(support, "problem", str)
    monkeypatch.setattr(drbd, "minors", set)
    monkeypatch.setattr(fencing, "install_helper", Mock())
    context = Mock(data_dir=tmp_path)
    context.settings.address, context.settings.eviction.threshold = "192.0.2.1", lambda *_: 0
    made = module.ReplicationHost(context, kill=AsyncMock(), on_offer=Mock())
    made.new_copy("old")
    await made.renew_offer((), ())
    task = asyncio.create_task(made._keep_handler_proven())
    yield made
    task.cancel()
    await asyncio.wait([task])


async def test_only_a_new_copy_waits_for_the_trial(results, host):
    await host.before(Step.ATTACH)
    trial: Any = fence_trial.problem
    assert not trial.called
    creating = asyncio.create_task(host.before(Step.CREATE))
    await until(lambda: trial.called)
    await host.before(Step.ATTACH)
    assert not creating.done()
    results.put_nowait("")
    await creating


async def test_a_failed_trial_stops_only_new_copies_until_the_helper_can_start(results, host, monkeypatch):
    results.put_nowait("noexec")
    with pytest.raises(drbd.StepError, match="noexec"):
        await host.before(Step.CREATE)
    await host.before(Step.ATTACH)
    offer = replication.offer_of(
        Node(metadata=ObjectMeta(annotations={replication.NODE_OFFER: host.offer.annotation()}))
    )
    # With a problem, the firewall would close the ports of its copies.
    assert (offer.obstacle(1), offer.growth_obstacle(1), offer.problem) == ("noexec", "", "")
    results.put_nowait("")
    monkeypatch.setattr(fencing, "can_start", lambda _: True)
    await host.renew_offer((), ())
    await until(lambda: not host.offer.refusal)
    await host.before(Step.CREATE)


async def test_a_mount_on_a_full_disk_gets_the_spare_room_which_is_held_again_later(
    host, tmp_path, monkeypatch
):
    spare = tmp_path / "replicated" / "spare"
    spare.parent.mkdir()
    await host.renew_offer((17400,), ())
    await host.before(Step.MOUNT)
    assert spare.stat().st_blocks * 512 >= SPARE_BYTES
    with monkeypatch.context() as full:
        full.setattr(os, "statvfs", lambda _: Mock(f_bavail=0, f_frsize=4096, f_blocks=1 << 20))
        await host.renew_offer((17400,), ())
        assert spare.exists()
        await host.before(Step.MOUNT)
        await host.renew_offer((17400,), ())
        assert not spare.exists()
    await host.renew_offer((17400,), ())
    assert spare.exists()
    await host.renew_offer((), ())
    assert not spare.exists()


async def test_the_offer_names_a_copy_that_was_set_aside_until_it_is_removed(host, tmp_path):
    def announced() -> dict[str, str]:
        annotations = {replication.NODE_OFFER: host.offer.annotation()}
        return replication.folders_set_aside(Node(metadata=ObjectMeta(annotations=annotations)))

    store = CopyFiles(tmp_path)
    store.folder("my.volume", "a1").mkdir(parents=True)
    store.set_aside(store.folder("my.volume", "a1"), is_outlived=True)
    await host.renew_offer((), ())
    folder = store.root / "set-aside" / "my.volume.a1-after-blackout"
    assert announced() == {str(folder): "my.volume"}
    folder.rmdir()
    await host.renew_offer((), ())
    assert not announced()
