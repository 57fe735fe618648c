"""A copy in a pool whose disk is not mounted is neither given up nor created anew."""

from __future__ import annotations

import random
import threading
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from h9s.api.volumes import pools
from h9s.controllers.replication.copies import seconds_until_replacement
from h9s.controllers.replication.observed import ObservedVolume
from h9s.kubelet.kernel import pool_disks
from h9s.kubelet.kernel.pool_disks import PoolDisks
from h9s.kubelet.nodes import pool_watch
from h9s.kubelet.replication import drbd, reports, support
from h9s.kubelet.replication.decide import decide
from h9s.kubelet.replication.drbd import StepError
from h9s.kubelet.replication.files import MIB, pool_stores
from h9s.kubelet.replication.host import ReplicationHost
from h9s.kubelet.replication.observed import Attachment, Commit, Device, Observed, Step
from h9s.kubelet.replication.steps import LocalCopy
from h9s.kubelet.settings.eviction import EvictionPolicy
from tests.builders.nodes import node
from tests.builders.replicated_volumes import current_record, stale_record


@pytest.mark.parametrize("restored", [False, True])
def test_the_node_only_looks_for_the_disk(restored):
    record = current_record(restored=restored)
    record.status.copies[1].public_key = "key"
    seen = Observed("n2", record, lacks_disk=True)
    assert decide(seen) is Step.FIND_DISK
    # With the disk in its place, the files are really missing, and the node says so.
    assert isinstance(decide(replace(seen, lacks_disk=False)), Commit)


def test_an_attached_copy_acts_only_when_its_note_is_found():
    record = stale_record()
    record.status.copies[0].public_key = "key"
    attachment = Attachment("n1", "pv-db", "n1", record.spec.port, pool="data")
    device = Device(is_primary=True, disk="UpToDate")
    seen = Observed("n1", record, attachment=attachment, device=device, lacks_disk=True)
    assert decide(seen) is Step.FIND_DISK


def test_a_disk_that_stalls_damages_no_copy(tmp_path):
    disks = PoolDisks({"data": tmp_path}, tmp_path, hanging={"data"})
    store = pool_stores(disks, EvictionPolicy())["data"]
    copy = LocalCopy("pv", store, rng=random.Random(1), kill=AsyncMock(), disks=disks)
    copy.attachment = Attachment("first", "pv", "a2", 17400, pool="data")
    assert copy.examine() == ("", False)


def test_the_report_names_the_pool():
    record = current_record()
    record.status.copies[1].public_key = "key"
    commit = reports.report(Observed("n2", record, lacks_disk=True), problem="its pool is not mounted")
    assert commit is not None
    assert commit.records[0].status.copies[1].report.problem == "its pool is not mounted"


async def test_the_copy_is_taken_up_when_its_disk_returns(tmp_path):
    directory, record = tmp_path / "mnt" / "h9s-n2", current_record()
    directory.mkdir(parents=True)
    record.spec.size_bytes = MIB
    disks = PoolDisks({"data": directory}, tmp_path)
    store = pool_stores(disks, EvictionPolicy())["data"]
    store.finish(store.begin(record, "a2")[0], store.folder("pv", "a2"))
    away = directory.rename(tmp_path / "away")
    copy = LocalCopy("pv", store, rng=random.Random(1), kill=AsyncMock(), disks=disks)

    for step in (Step.FIND_DISK, Step.CREATE, Step.REMOVE):
        with pytest.raises(StepError, match="its pool data is not"):
            await copy.carry_out(step, Observed("n2", record))
    assert not directory.exists()

    away.rename(directory)
    await copy.carry_out(Step.FIND_DISK, Observed("n2", record))
    assert (copy.lacks_disk, copy.files and copy.files.copy_id) == (False, "a2")


@pytest.mark.parametrize(
    ("problem", "failure", "seconds"),
    [("is not mounted", "", 600), ("is not mounted", "its disk has failed", 20), ("", "", 20)],
)
def test_a_copy_that_lacks_only_its_disk_is_awaited_like_an_absent_one(problem, failure, seconds):
    record = stale_record()
    record.spec.pool = "data"
    why = pools.problem({"data": pools.Pool("/mnt/data/h9s-n2", problem)}, "data") or "drbdsetup has failed"
    absent = record.status.copies[1]
    absent.public_key, absent.failure = "key", failure
    absent.report.attachment, absent.report.problem = "", f"cannot reach the copy: {why}"
    nodes = {name: node(name) for name in ("n1", "n2")}
    assert seconds_until_replacement(ObservedVolume(record, nodes)) == seconds


async def test_a_node_starts_without_a_disk_that_hangs(tmp_path, monkeypatch):
    directory, answers = tmp_path / "mnt" / "h9s-n2", threading.Event()
    directory.mkdir(parents=True)
    examine = pool_disks.examine

    def hang(*arguments):
        answers.wait()
        return examine(*arguments)

    monkeypatch.setattr(pool_disks, "examine", hang)
    monkeypatch.setattr(pool_watch, "_ANSWER_SECONDS", 0.01)
    monkeypatch.setattr(support, "problem", str)
    monkeypatch.setattr(drbd, "minors", set)
    context = Mock(data_dir=tmp_path)
    context.settings.address, context.settings.eviction.threshold = "192.0.2.1", lambda *_: 0
    watch = pool_watch.PoolWatch({"data": directory}, tmp_path, EvictionPolicy(), Mock())
    host = ReplicationHost(context, kill=AsyncMock(), on_offer=Mock(), disks=watch.disks)
    try:
        await watch.prepare()
        assert await host.prepare() == {}
        assert host.is_usable.is_set()
        assert watch.disks.problem("data") == "its pool data does not answer"
    finally:
        answers.set()
    monkeypatch.setattr(pool_watch, "_ANSWER_SECONDS", None)
    await watch.prepare()
    assert watch.disks.problem("data") == ""
