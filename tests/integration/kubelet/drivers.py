"""Real runtimes for tests, each with a place of its own, and clean afterwards."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from typing import Any

from cluster.images.published import TEST_IMAGES, own_name
from h9s.clock import SystemClock
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.labels import Owner
from h9s.kubelet.docker.runtime import DockerRuntime
from h9s.kubelet.nodes.reset import remove_all_pods
from h9s.kubelet.process.runtime import ProcessRuntime
from h9s.kubelet.runtime.configs import ContainerConfig, SandboxConfig
from h9s.kubelet.runtime.interface import ExecOptions, LogOptions, Runtime
from h9s.kubelet.runtime.observed import ObservedContainer, PodIdentity
from h9s.machine_parts.images.engine import ensure_images
from h9s.machine_parts.images.recipes import HELLO, HELLO_IMAGE
from tests.waiting import until

CLOCK = SystemClock()
ENGINE = "unix:///var/run/docker.sock"
IMAGE = own_name("busybox:1.37")


def provide_images() -> None:
    """Have what pods of tests run in the engine."""
    ensure_images({IMAGE: TEST_IMAGES[IMAGE], HELLO_IMAGE: HELLO})


@asynccontextmanager
async def hearing(runtime: Runtime) -> AsyncIterator[list[str]]:
    """Every event of the runtime while the block runs."""
    heard: list[str] = []

    async def listen() -> None:
        async with aclosing(runtime.events()) as events:
            async for uid in events:
                heard.append(uid)  # noqa: PERF401  the stream does not end

    listening = asyncio.create_task(listen())
    try:
        yield heard
    finally:
        listening.cancel()
        await asyncio.gather(listening, return_exceptions=True)


class Driver:
    """One runtime that can be opened several times over, as by one howbelet after another."""

    def __init__(self, kind: str, folder: Path) -> None:
        self.kind = kind
        self._folder = folder
        #: Nobody else's containers carry it.
        self.cluster = f"test-{random.SystemRandom().getrandbits(48):012x}"
        if kind == "docker":
            provide_images()

    def new_runtime(self, *, node: str = "n1") -> Runtime:
        if self.kind == "docker":
            return DockerRuntime(
                DockerClient(ENGINE, clock=CLOCK),
                owner=Owner(self.cluster, node),
                clock=CLOCK,
            )
        return ProcessRuntime(self._folder / node, addresses=self._folder / "addresses", clock=CLOCK)

    @asynccontextmanager
    async def opened(self, *, node: str = "n1", keep: bool = False) -> AsyncIterator[Runtime]:
        runtime = self.new_runtime(node=node)
        try:
            await runtime.prepare()
            yield runtime
        finally:
            if not keep:
                await remove_all_pods(runtime, clock=CLOCK, longest_grace=0.0)
            await runtime.close()


class Bench:
    """One pod on a runtime, and short ways to do things with it."""

    def __init__(self, runtime: Runtime, *, uid: str = "", name: str = "web") -> None:
        # Names in the engine hold the uid: tests on one engine must not meet.
        uid = uid or f"{random.SystemRandom().getrandbits(32):08x}-test"
        self.runtime = runtime
        self.pod = PodIdentity(uid, "default", name)
        self.sandbox_id = ""
        self.attempt = -1

    async def sandbox(self) -> str:
        self.sandbox_id = await self.runtime.create_sandbox(SandboxConfig(self.pod, 0, self.pod.name))
        return self.sandbox_id

    async def create(self, *command: str, **config: Any) -> str:
        if not self.sandbox_id:
            await self.sandbox()
        self.attempt += 1
        image = await self.runtime.ensure_image(IMAGE, "IfNotPresent", has_command=bool(command))
        wanted: dict[str, Any] = {
            "name": "main",
            "attempt": self.attempt,
            "hostname": self.pod.name,
            **config,
        }
        return await self.runtime.create_container(
            ContainerConfig(
                pod=self.pod,
                sandbox_id=self.sandbox_id,
                image=IMAGE,
                image_id=image.id,
                command=command,
                **wanted,
            )
        )

    async def run(self, *command: str, **config: Any) -> str:
        container_id = await self.create(*command, **config)
        await self.runtime.start_container(container_id)
        return container_id

    async def look(self, container_id: str) -> ObservedContainer:
        observed = await self.runtime.observe(self.pod.uid)
        return next(container for container in observed.containers if container.id == container_id)

    async def ended(self, container_id: str) -> ObservedContainer:
        async def look() -> ObservedContainer | None:
            found = await self.look(container_id)
            return found if found.finished_at is not None else None

        found = await until(look)
        assert isinstance(found, ObservedContainer)
        return found

    async def output(self, container_id: str, **options: Any) -> bytes:
        return b"".join([piece async for piece in self.runtime.logs(container_id, LogOptions(**options))])

    async def exec(self, container_id: str, *command: str, stdin: bytes | None = None, **options: Any) -> Any:
        """(stdout, stderr, exit code)."""
        session = await self.runtime.exec(
            container_id, ExecOptions(command, stdin=stdin is not None, **options)
        )
        try:
            if stdin is not None:
                await session.write(stdin)
                if not options.get("tty"):
                    await session.close_stdin()
            pieces = [piece async for piece in session.output()]
            code = await session.exit_code()
        finally:
            await session.close()
        out = b"".join(piece.data for piece in pieces if not piece.is_stderr)
        err = b"".join(piece.data for piece in pieces if piece.is_stderr)
        return out, err, code
