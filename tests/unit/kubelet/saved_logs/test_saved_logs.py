"""A node keeps the ends of the logs of the containers that it removes."""

from __future__ import annotations

import asyncio
import shutil

import pytest

from h9s._pb.saved_logs_pb2 import FindSavedLogsRequest, ReadSavedLogRequest, SavedLog, SavedLogHeader
from h9s.api.workloads import saved_logs
from h9s.errors import NotFoundError
from h9s.kubelet.runtime.interface import LogOptions
from h9s.kubelet.runtime.timestamps import timestamp
from h9s.kubelet.saved_logs.folder import SAVED_LOGS, SavedLogFolder
from h9s.kubelet.saved_logs.saver import selected_lines
from h9s.kubelet.settings.eviction import GI
from tests.unit.client.virtual import until, virtual
from tests.unit.kubelet.eviction.machine import Machine
from tests.unit.kubelet.virtual_node import Node
from tests.unit.kubelet.world import assigned_pod

CREATED = 1_700_000_000
KIB = 1024


def line(second, text):
    return f"2030-01-01T00:00:{second:02d}.000000000Z {text}\n".encode()


async def start(node, name="web", *lines, owner=""):
    pod = assigned_pod(uid=name, name=name)
    pod.metadata.creation_timestamp.seconds = CREATED
    pod.metadata.labels.update({"app": name, "pod-template-hash": "5d8f"})
    if owner:
        pod.metadata.owner_references.add(kind="ReplicaSet", name=f"{owner}-5d8f", uid="rs", controller=True)
    node.put(pod)
    await until(lambda: node.phase(name) == "Running", seconds=3)
    for each in lines:
        node.runtime.write(f"main-{name}-0", each)
    return pod


async def delete(node, name="web"):
    node.delete(name, grace=1)
    await until(lambda: node.runtime.everything(name).is_empty, seconds=10)


async def find(node, **fields):
    request = FindSavedLogsRequest(**{"namespace": "default", **fields})
    return list((await node.howbelet.saved_logs.find(request)).logs)


async def read(node, log, **fields):
    request = ReadSavedLogRequest(**{"namespace": "default", "id": log.id, **fields})
    return (await node.howbelet.saved_logs.read(request)).data


@virtual
async def test_the_log_of_a_deleted_pod_outlasts_it_and_the_howbelet(tmp_path):
    async with Node(tmp_path) as node:
        await start(node, "web", line(1, "one"), line(2, "two"), owner="shop")
        await start(node, "db", line(1, "other"))
        assert await find(node) == []
        await delete(node, "web")
        await delete(node, "db")
        await node.stop()
        await node.start()
        (log,) = await find(node, pod="web")
        assert (log.container, log.node_name, log.was_stopped, log.is_truncated) == (
            "main",
            "n1",
            True,
            False,
        )
        assert log.owners == ["ReplicaSet/shop-5d8f", "Deployment/shop"]
        assert await read(node, log) == b"one\ntwo\n"
        assert (
            await find(node, owner="Deployment/shop") == await find(node, label_selector="app=web") == [log]
        )
        assert await find(node, pod="web", since_ms=log.ended_ms + 1) == []
        assert await find(node, pod="web", until_ms=log.started_ms - 1) == []


@virtual
async def test_a_pod_that_was_replaced_while_its_node_was_away_has_a_saved_log(tmp_path):
    async with Node(tmp_path) as node:
        pod = await start(node, "web", line(1, "before the power cut"))
        await node.stop()
        node.remove(pod)
        await node.start()
        await until(lambda: node.runtime.everything("web").is_empty, seconds=60)
        assert [await read(node, log) for log in await find(node)] == [b"before the power cut\n"]
        await until(lambda: node.howbelet.desired.last_known("web") is None, seconds=5)


@virtual
async def test_the_log_of_a_pod_that_the_node_has_no_record_of_is_dropped_with_a_warning(tmp_path, caplog):
    async with Node(tmp_path) as node:
        pod = await start(node, "web", line(1, "secret"))
        await node.stop()
        node.remove(pod)
        shutil.rmtree(tmp_path / "pods")
        await node.start()
        await until(lambda: node.runtime.everything("web").is_empty, seconds=60)
        assert await find(node) == []
    assert "the log of container main is not saved: its pod web is unknown" in caplog.text


@virtual
async def test_the_first_crash_stays_when_later_runs_replace_it(tmp_path):
    async with Node(tmp_path) as node:
        await start(node, "web", line(1, "the first cause"))
        for attempt in range(2):
            node.runtime.exit(f"main-web-{attempt}", 3)
            await until(lambda later=f"main-web-{attempt + 1}": later in node.running(), seconds=60)
        await until(lambda: len(node.runtime.everything("web").containers) == 2, seconds=5)
        (log,) = await find(node)
        assert (log.attempt, log.exit_code, log.was_stopped) == (0, 3, False)
        assert await read(node, log) == b"the first cause\n"


@virtual
async def test_no_other_namespace_or_pod_gets_a_log(tmp_path):
    async with Node(tmp_path) as node:
        await start(node, "web", line(1, "secret"))
        await delete(node)
        (log,) = await find(node, created={"time": {"seconds": CREATED}, "revision": 1})
        for other in (
            {"namespace": "other"},
            {"pod": "db"},
            {"created": {"time": {"seconds": CREATED + 1}}},
            # Deleted and created again within the same second.
            {"created": {"time": {"seconds": CREATED}, "revision": 10**9}},
        ):
            assert await find(node, **other) == []
            with pytest.raises(NotFoundError):
                await read(node, log, **other)


@pytest.mark.parametrize(("count", "width"), [(3000, 10), (900, 1000)])
@virtual
async def test_of_a_long_log_the_last_whole_lines_stay(tmp_path, count, width):
    async with Node(tmp_path) as node:
        await start(node, "web", *(line(1, str(number).zfill(width)) for number in range(count)))
        await delete(node)
        (log,) = await find(node)
        stamped = await read(node, log, timestamps=True)
        lines = (await read(node, log)).decode().splitlines()
        assert log.is_truncated
        assert len(stamped) <= saved_logs.LOG_BYTES
        assert 200 < len(lines) <= saved_logs.LOG_LINES
        assert lines == [str(number).zfill(width) for number in range(count - len(lines), count)]


@virtual
async def test_a_log_expires_after_a_week(tmp_path):
    folder, header = SavedLogFolder(tmp_path / "logs"), stored("web", 0)
    folder.add("default", header, b"", now=CREATED)
    folder.prune(now=CREATED + saved_logs.KEEP_SECONDS - 1)
    assert list(folder.headers("default")) == [header]
    async with Node(tmp_path) as node:
        await node.stop()
        old = node.clock.wall() - saved_logs.KEEP_SECONDS + 60
        SavedLogFolder(tmp_path / SAVED_LOGS).add("default", header, b"", now=old)
        await node.start()
        assert len(await find(node)) == 1
        await asyncio.sleep(3700)
        assert await find(node) == []


@virtual
async def test_a_disk_that_takes_no_log_does_not_keep_a_pod(tmp_path, caplog):
    (tmp_path / SAVED_LOGS).touch()
    async with Node(tmp_path) as node:
        await start(node, "web", line(1, "lost"))
        await delete(node)
    assert "cannot save the log of container main of pod default/web" in caplog.text


@virtual
async def test_saved_logs_go_before_any_pod_when_the_disk_runs_short(tmp_path):
    class Full(Machine):
        def _read(self):
            self.foreign = 18 * GI if is_filled and any((tmp_path / SAVED_LOGS).iterdir()) else 0
            return super()._read()

    is_filled = False
    async with Full(tmp_path) as node:
        await node.run("big", disk=GI)
        await start(node, "web", line(1, "one"))
        await delete(node)
        is_filled = True
        await until(lambda: not any((tmp_path / SAVED_LOGS).iterdir()), seconds=60)
        await asyncio.sleep(60)
        assert node.phase("big") == "Running"


@virtual
async def test_a_shortage_that_lasts_spares_the_logs_of_the_pods_that_it_evicts(tmp_path):
    async with Machine(tmp_path) as node:
        await start(node, "web", line(1, "one"))
        await delete(node)
        for name in ("big", "bigger"):
            await node.run(name, disk=8 * GI)
        node.foreign = 12 * GI
        await until(lambda: not node.running(), seconds=120)
        node.foreign = 19 * GI
        await asyncio.sleep(120)
        assert {each.pod for each in await find(node)} == {"big", "bigger"}
        node.foreign = 0
        await until(lambda: not node.pressure(), seconds=600)
        node.foreign = 19 * GI
        await until(lambda: not any((tmp_path / SAVED_LOGS).iterdir()), seconds=60)


def stored(workload, number):
    log = SavedLog(id=f"{workload}{number}", pod=f"{workload}-{number}", owners=[f"Deployment/{workload}"])
    return SavedLogHeader(log=log, pod_created=timestamp(CREATED))


def test_a_noisy_workload_pushes_out_only_its_own_logs(tmp_path):
    folder = SavedLogFolder(tmp_path, limit=1024 * KIB)
    folder.add("default", stored("quiet", 0), bytes(100 * KIB), now=CREATED)
    for number in range(200):
        folder.add("default", stored("noisy", number), b"small", now=CREATED + 1 + number)
        assert len(list(tmp_path.iterdir())) <= 1 + 924 // 32
    kept = {each.log.id for each in folder.headers("default")}
    assert kept == {"quiet0", *(f"noisy{number}" for number in range(201 - len(kept), 200))}
    assert len(kept) > 20


@pytest.mark.parametrize("content", [b"", b"\0" * 100, b"\xff" * 100, b"\0\0\0\x05ab"])
def test_a_damaged_file_hides_no_other(tmp_path, content):
    folder = SavedLogFolder(tmp_path)
    folder.add("default", stored("web", 0), b"", now=CREATED)
    (tmp_path / "default.x.damaged").write_bytes(content)
    assert [each.log.id for each in folder.headers("default")] == ["web0"]
    assert folder.get("default", "damaged") is None


def test_lines_are_chosen_as_in_a_live_log():
    text = line(1, "a\rb") + line(2, "") + b"the rest of a line\n" + line(3, "no end")[:-1]
    assert selected_lines(text, LogOptions()) == b"a\rb\n\nthe rest of a line\nno end"
    assert selected_lines(text, LogOptions(timestamps=True)) == text
    assert selected_lines(text, LogOptions(since=1893456002.5)) == b"no end"
    assert [selected_lines(text, LogOptions(tail_lines=n)) for n in (0, 1)] == [b"", b"no end"]
    assert selected_lines(text, LogOptions(tail_lines=9)) == selected_lines(text, LogOptions())


def test_an_answer_has_the_newest_logs_and_counts_the_others():
    found = saved_logs.newest([SavedLog(ended_ms=-each) for each in range(1003)], omitted=2)
    assert (len(found.logs), found.logs[-1].ended_ms, found.omitted) == (1000, 0, 5)
    assert saved_logs.gaps(found) == ["only the newest 1,000 of 1,005 saved logs are shown"]
