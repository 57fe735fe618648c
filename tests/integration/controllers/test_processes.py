"""The two commands as operators run them."""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import signal
import sys
import urllib.error
import urllib.request
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from h9s import pki
from h9s._pb import coordination_pb2, core_pb2
from h9s.client.caches.cache import Cache
from tests.integration.apiserver.serving import Serving, serving
from tests.integration.controllers.control_plane import DEPLOYMENT, ControlPlane, Howbelet
from tests.integration.ports import free_ports
from tests.scrapes import Scrape
from tests.waiting import TIMEOUT_SECONDS, until


@contextlib.asynccontextmanager
async def process(
    server: Serving, tmp_path: Path, module: str, identity: str, *flags: str
) -> AsyncIterator[asyncio.subprocess.Process]:
    config = tmp_path / f"{identity}.yaml"
    server.config(identity, pki.ROLE_COMPONENT).save(config)
    started = await asyncio.create_subprocess_exec(
        sys.executable, "-m", module, "--client-config", str(config), "--identity", identity, *flags
    )
    try:
        yield started
    finally:
        if started.returncode is None:
            started.kill()
        await started.wait()


async def holder(plane: ControlPlane, lease: str) -> str:
    leases = (await plane.client.list(coordination_pb2.Lease, "h9s-system")).items
    return next((found.spec.holder_identity for found in leases if found.metadata.name == lease), "")


@contextlib.asynccontextmanager
async def user(server: Serving) -> AsyncIterator[ControlPlane]:
    async with server.client() as client:
        plane = ControlPlane(server, client, Cache(client, (core_pb2.Pod,)))
        plane.start("cache", plane.cache.run())
        howbelet = Howbelet(client, "n1")
        await howbelet.register()
        plane.start("n1-beat", howbelet.beat())
        plane.start("n1", howbelet.run())
        try:
            yield plane
        finally:
            for name in list(plane.tasks):
                await plane.stop(name)


async def test_they_bring_a_deployment_to_life_and_end_on_sigterm(tmp_path):
    metrics = f"127.0.0.1:{free_ports(1)[0]}"
    async with (
        serving() as server,
        user(server) as plane,
        process(server, tmp_path, "h9s.scheduler", "s1") as scheduler,
        process(server, tmp_path, "h9s.controllers", "c1", "--metrics-address", metrics) as manager,
    ):
        await plane.apply(DEPLOYMENT % 3)
        await plane.until(lambda: len(plane.running()) == 3)
        page = await asyncio.to_thread(lambda: urllib.request.urlopen(f"http://{metrics}/metrics").read())
        assert b'h9s_controller_commits_total{controller="replicaset",outcome="OK"}' in page
        for running in (scheduler, manager):
            running.send_signal(signal.SIGTERM)
            assert await asyncio.wait_for(running.wait(), TIMEOUT_SECONDS) == 0
        assert await holder(plane, "howbe-controller-manager") == ""


async def scrape(port: int, query: str = "", encoding: str = "identity") -> Scrape:
    def get() -> bytes:
        url = f"http://127.0.0.1:{port}/metrics{query}"
        try:
            with urllib.request.urlopen(
                urllib.request.Request(url, headers={"Accept-Encoding": encoding})
            ) as got:
                return gzip.decompress(got.read()) if encoding == "gzip" else got.read()
        except urllib.error.URLError:
            return b""

    return Scrape(await asyncio.to_thread(get))


async def test_only_the_active_controller_manager_has_the_states_of_objects(tmp_path):
    one, other = free_ports(2)

    async def has(port, name):
        return name in (await scrape(port)).names

    async with (
        serving() as server,
        process(server, tmp_path, "h9s.controllers", "c1", f"--metrics-address=127.0.0.1:{one}") as first,
    ):
        await until(lambda: has(one, "kube_namespace_created"))
        states, own = await scrape(one, "?states=only", "gzip"), await scrape(one, "?states=false")
        assert states.values("kube_namespace_status_phase", namespace="default", phase="Active") == [1]
        assert all(name.startswith("kube_") for name in states.names)
        assert "process_cpu_seconds_total" in own.names
        assert not own.names & states.names
        async with process(server, tmp_path, "h9s.controllers", "c2", f"--metrics-address=127.0.0.1:{other}"):
            await until(lambda: has(other, "process_cpu_seconds_total"))
            assert not await has(other, "kube_namespace_created")
            first.terminate()
            await until(lambda: has(other, "kube_namespace_created"))


async def test_a_standby_takes_over_when_the_active_one_is_killed(tmp_path):
    async with (
        serving() as server,
        user(server) as plane,
        process(server, tmp_path, "h9s.scheduler", "s1") as first,
        process(server, tmp_path, "h9s.controllers", "c1"),
    ):
        await plane.apply(DEPLOYMENT % 2)
        await plane.until(lambda: len(plane.running()) == 2)
        async with process(server, tmp_path, "h9s.scheduler", "s2"):
            first.kill()
            gone = plane.running()[0].metadata
            await plane.client.delete(core_pb2.Pod, gone.name, gone.namespace)
            await plane.until(
                lambda: len(plane.running()) == 2 and all(p.metadata.uid != gone.uid for p in plane.running())
            )
            assert await holder(plane, "howbe-scheduler") == "s2"


@pytest.mark.parametrize("module", ["h9s.scheduler", "h9s.controllers"])
async def test_a_missing_configuration_is_one_clear_message(module, tmp_path):
    missing = tmp_path / "missing.yaml"
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", module, "--client-config", str(missing), "--identity", "x"),
        stderr=asyncio.subprocess.PIPE,
    )
    _, stderr = await process.communicate()
    assert process.returncode
    assert stderr.decode().strip().count("\n") == 0
    assert str(missing) in stderr.decode()
