"""The Docker Engine goes away and comes back, played by a relay on a socket of its own."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.labels import Owner
from h9s.kubelet.docker.runtime import DockerRuntime
from h9s.kubelet.nodes.reset import remove_all_pods
from h9s.kubelet.runtime.interface import RuntimeUnavailableError
from h9s.kubelet.runtime.observed import State
from h9s.kubelet.runtime_choice import open_runtime
from tests.integration.kubelet.drivers import CLOCK, Bench, Driver, hearing
from tests.stream_server import StreamServer, held
from tests.waiting import TIMEOUT_SECONDS, until

pytestmark = pytest.mark.docker


class Relay:
    """Passes bytes between its own socket and the engine's, while it is up."""

    def __init__(self, path):
        self._path = path
        self._server = StreamServer(self._serve)

    @property
    def address(self):
        return f"unix://{self._path}"

    def up(self):
        self._server.listen_at(self._path)

    async def down(self):
        await self._server.close()
        self._path.unlink(missing_ok=True)

    async def _serve(self, reader, writer):
        engine = asyncio.open_unix_connection("/var/run/docker.sock")
        async with held(engine) as (engine_reader, engine_writer):
            await asyncio.gather(_copy(reader, engine_writer), _copy(engine_reader, writer))


async def _copy(reader, writer):
    with contextlib.suppress(ConnectionError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
        if writer.can_write_eof():
            writer.write_eof()


async def test_events_and_calls_come_back_with_the_engine(tmp_path):
    relay = Relay(tmp_path / "docker.sock")
    relay.up()
    driver = Driver("docker", tmp_path)
    owner = Owner(driver.cluster, "n1")
    runtime = DockerRuntime(
        DockerClient(relay.address, clock=CLOCK),
        owner=owner,
        clock=CLOCK,
    )
    try:
        async with hearing(runtime) as heard:
            await runtime.prepare()

            async def connected():
                return "" in heard

            await until(connected)
            bench = Bench(runtime)
            container_id = await bench.run("sleep", "1000")
            heard.clear()
            await relay.down()
            with pytest.raises(RuntimeUnavailableError):
                await runtime.observe(bench.pod.uid)
            # What happens meanwhile is not heard of, but seen afterwards.
            async with driver.opened(keep=True) as direct:
                await direct.kill_container(container_id)
            relay.up()
            await until(connected)
            assert (await bench.look(container_id)).state is State.EXITED
            heard.clear()
            await runtime.remove_container(container_id)

            async def told():
                return bench.pod.uid in heard

            await until(told)
    finally:
        await remove_all_pods(runtime, clock=CLOCK, longest_grace=0.0)
        await runtime.close()
        await relay.down()


async def test_the_engine_of_a_node_may_start_later_than_its_howbelet(tmp_path, caplog):
    relay = Relay(tmp_path / "docker.sock")
    (tmp_path / "runtime").write_text("docker\n")
    opening = asyncio.create_task(
        open_runtime(
            "auto",
            node_name="n1",
            cluster="test-late",
            data_dir=tmp_path,
            engine_address=relay.address,
            clock=CLOCK,
            engine_timeout_seconds=TIMEOUT_SECONDS,
        )
    )

    async def is_waiting():
        return "waiting for the engine" in caplog.text

    await until(is_waiting)
    relay.up()
    prepared = await opening
    assert prepared.runtime.name == "docker"
    await prepared.runtime.close()
    await relay.down()


async def test_without_an_engine_there_is_a_clear_error(tmp_path):
    runtime = DockerRuntime(
        DockerClient(f"unix://{tmp_path}/none.sock", clock=CLOCK),
        owner=Owner("x", "n1"),
        clock=CLOCK,
    )
    with pytest.raises(RuntimeUnavailableError, match=r"no Docker Engine responds at unix://.*none\.sock"):
        await runtime.prepare()
    await runtime.close()
