"""The journal's thread: beside the loop, one thing at a time, and whoever has to can wait for it."""

from __future__ import annotations

import asyncio
import threading
from types import SimpleNamespace

import pytest

from cluster.slowness import scaled
from h9s.raft.log.disk_worker import DiskThread


class Steps:
    """Work of two steps; the second one waits for a sign."""

    def __init__(self):
        self.sign = threading.Event()
        self.threads = []

    def advance(self):
        if self.threads:
            assert self.sign.wait(timeout=scaled(20))
        self.threads.append(threading.current_thread())
        return len(self.threads) < 2


@pytest.fixture
async def thread():
    thread = DiskThread(asyncio.get_running_loop())
    yield thread
    thread.close()


async def done_of(thread, work):
    """Start it; an event that is set when it is done, by the loop's own thread."""
    done = asyncio.Event()

    def told():
        assert threading.current_thread() is threading.main_thread()
        done.set()

    thread.start(work)
    thread.notify(told)
    return done


async def test_work_runs_on_another_thread_and_is_reported_on_the_event_loop(thread):
    work = Steps()
    done = await done_of(thread, work)
    work.sign.set()
    async with asyncio.timeout(scaled(20)):
        await done.wait()
    assert len(work.threads) == 2
    assert threading.main_thread() not in work.threads


async def test_the_event_loop_runs_during_the_work(thread):
    work = Steps()
    done = await done_of(thread, work)
    await asyncio.sleep(0)
    assert not done.is_set()
    work.sign.set()
    async with asyncio.timeout(scaled(20)):
        await done.wait()


async def test_join_waits_for_the_end(thread):
    work = Steps()
    done = await done_of(thread, work)
    threading.Thread(target=work.sign.set).start()
    thread.join()
    assert len(work.threads) == 2
    async with asyncio.timeout(scaled(20)):
        await done.wait()


async def test_one_piece_of_work_follows_another(thread):
    for _ in range(3):
        work = Steps()
        work.sign.set()
        done = await done_of(thread, work)
        thread.join()
        assert len(work.threads) == 2
    async with asyncio.timeout(scaled(20)):
        await done.wait()


async def test_notify_after_the_end_calls_back_at_once(thread):
    work = Steps()
    work.sign.set()
    thread.start(work)
    thread.join()
    done = asyncio.Event()
    thread.notify(done.set)
    async with asyncio.timeout(scaled(20)):
        await done.wait()


async def test_without_notify_there_is_no_callback(thread, monkeypatch):
    calls: list[object] = []
    monkeypatch.setattr(thread, "_loop", SimpleNamespace(call_soon_threadsafe=calls.append))
    work = Steps()
    work.sign.set()
    thread.start(work)
    thread.close()
    assert (len(work.threads), calls) == (2, [])


async def test_close_waits_for_the_current_work(thread):
    work = Steps()
    await done_of(thread, work)
    threading.Thread(target=work.sign.set).start()
    thread.close()
    assert len(work.threads) == 2
    assert not work.threads[0].is_alive()


async def test_there_is_no_thread_without_work():
    before = threading.active_count()
    thread = DiskThread(asyncio.get_running_loop())
    thread.join()
    thread.close()
    assert threading.active_count() == before
