"""A howbelet's process beside a real apiserver."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any

from h9s import pki
from h9s._pb import api_pb2, core_pb2, network_pb2
from h9s.api.workloads import pods
from h9s.client import Client
from h9s.config import ClientConfig
from h9s.errors import NotFoundError
from tests.builders.pods import pod
from tests.forked import Forked, start_forked
from tests.integration.apiserver.serving import CA, Serving, serving
from tests.integration.kubelet.drivers import provide_images
from tests.integration.ports import free_ports
from tests.waiting import until


def pod_on_n1(name: str, *containers: core_pb2.Container, **spec: object) -> core_pb2.Pod:
    """Return a pod for the howbelet of these tests, which has one second to stop."""
    spec["termination_grace_period_seconds"] = 1
    return pod(name, node="n1", containers=containers, spec=spec)


def http_server(address: str, port: int, folder: str = ".") -> str:
    """What a shell serves a directory with, there and here: images have busybox, and a machine need not."""
    return (
        f"if command -v busybox >/dev/null; then exec busybox httpd -f -p {address}:{port} -h {folder}; "
        f"else exec python3 -m http.server --bind {address} --directory {folder} {port}; fi"
    )


async def outcome(call: Any) -> tuple[bytes, bytes, int]:
    """Output, errors and exit code of a command or an attached program."""
    out, err = b"", b""
    while (answer := await call.read()) is not None:
        out += answer.stdout
        err += answer.stderr
        if answer.HasField("exit_code"):
            return out, err, answer.exit_code
    raise AssertionError("no exit code came")


class Live:
    """One node. `howbelet` is its process while it runs."""

    def __init__(
        self, cluster: Serving, client: Client, runtime: str, folder: Path, *, engine: str = ""
    ) -> None:
        self.cluster = cluster
        self.client = client
        self.folder = folder
        self.port, self.metrics_port = free_ports(2)
        self.howbelet: Forked | None = None
        self.log = folder / "howbelet.log"
        #: Further options of the howbelet.
        self.options: Sequence[str] = ()
        self.runtime = runtime
        self.engine = engine
        self.config_file = folder / "client.yaml"
        credential = pki.issue(
            CA,
            common_name="n1",
            organization=pki.ROLE_NODE,
            dns_names=[pki.HOWBELET_NAME],
            server=True,
        )
        ClientConfig(
            servers=(cluster.address,),
            ca=CA.certificate,
            certificate=credential.certificate,
            key=credential.key,
        ).save(self.config_file)

    async def command(self, *further: str) -> Forked:
        with self.log.open("ab") as log, TemporaryFile() as nothing:
            return await start_forked(
                "howbelet",
                *("--client-config", str(self.config_file)),
                *("--node-name", "n1", "--data-dir", str(self.folder / "data"), "--runtime", self.runtime),
                *("--docker-host", self.engine),
                *("--address", "127.0.0.1", "--port", str(self.port)),
                *("--metrics-address", f"127.0.0.1:{self.metrics_port}"),
                *("--restart-backoff", "1", "2", "--resync-seconds", "1"),
                *("--dns-patience", "3", "--allow-cached-images"),
                *self.options,
                *further,
                files=(nothing, log, log),
                env={**os.environ, "H9S_LOG_LEVEL": "INFO"},
            )

    async def start(self) -> None:
        self.howbelet = await self.command()

        async def is_ready() -> bool:
            assert self.howbelet is not None
            assert self.howbelet.returncode is None, self.log.read_text()
            try:
                node = await self.client.get(core_pb2.Node, "n1")
            except NotFoundError:
                return False
            return any(one.type == "Ready" and one.status == "True" for one in node.status.conditions)

        await until(is_ready)

    async def stop(self) -> int:
        """SIGTERM; gives the exit code."""
        process, self.howbelet = self.howbelet, None
        assert process is not None
        process.terminate()
        return await process.wait()

    async def kill(self) -> None:
        process, self.howbelet = self.howbelet, None
        assert process is not None
        process.kill()
        await process.wait()

    async def remove_pods(self) -> int:
        return await (await self.command("--remove-pods", "--cleanup", "--longest-grace", "0")).wait()

    async def pod(self, name: str) -> core_pb2.Pod:
        return await self.client.get(core_pb2.Pod, name)

    async def until_pod(self, name: str, condition: Callable[[core_pb2.Pod], object]) -> core_pb2.Pod:
        async def look() -> core_pb2.Pod | None:
            pod = await self.pod(name)
            return pod if condition(pod) else None

        try:
            found = await until(look)
        except TimeoutError:
            raise AssertionError(f"{await self.pod(name)}\n{self.log.read_text()}") from None
        assert isinstance(found, core_pb2.Pod)
        return found

    async def run(self, pod: core_pb2.Pod) -> core_pb2.Pod:
        await self.client.create(pod)
        return await self.until_pod(pod.metadata.name, pods.is_ready)

    async def logs(self, pod: str, **options: object) -> bytes:
        request = api_pb2.LogsRequest(namespace="default", pod=pod, **options)  # type: ignore[arg-type]
        return b"".join([answer.data async for answer in self.client.logs(request)])

    async def exec(
        self, pod: str, *command: str, container: str = "", stdin: bytes | None = None
    ) -> tuple[bytes, bytes, int]:
        start = api_pb2.ExecRequest.Start(
            namespace="default", pod=pod, container=container, command=command, stdin=stdin is not None
        )
        call = await self.client.exec(start)
        if stdin is not None:
            await call.write(api_pb2.ExecRequest(stdin=stdin))
            await call.write(api_pb2.ExecRequest(stdin_eof=True))
        return await outcome(call)

    async def gone(self, name: str) -> None:
        async def look() -> bool:
            try:
                await self.pod(name)
            except NotFoundError:
                return True
            return False

        await until(look)


@asynccontextmanager
async def living(
    runtime: str,
    folder: Path,
    *,
    network: network_pb2.ClusterNetwork | None = None,
    engine: str = "",
    options: Sequence[str] = (),
) -> AsyncIterator[Live]:
    """A node that runs; nothing of it is left afterwards. The machine's engine gets the images that tests
    run; `engine`: the address of another one that has them."""
    if runtime == "docker" and not engine:
        provide_images()
    async with serving(network=network) as cluster, cluster.client() as client:
        live = Live(cluster, client, runtime, folder, engine=engine)
        live.options = options
        try:
            await live.start()
            yield live
        finally:
            if live.howbelet is not None:
                await live.stop()
            code = await live.remove_pods()
            assert code == 0, live.log.read_text()
