"""`howbe-apiserver` as processes, for the tests of whole replicas."""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import signal
import sys
import urllib.request
from tempfile import TemporaryFile

import grpc
import yaml

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import cluster_pb2, cluster_pb2_grpc
from h9s.apiserver.__main__ import main as howbe_apiserver
from h9s.cli.root import howbectl
from h9s.client import Client, RetryPolicy
from h9s.client.connection.grpc_transport import open_channel
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from tests.forked import start_forked
from tests.integration.commands import run_command
from tests.integration.ports import free_ports

#: The tree's own version.
PROGRAM = (sys.executable, "-m", "h9s.apiserver")


class Replicas:
    """Three configured replicas in a folder, and the processes that were started."""

    def __init__(self, folder, *, count=3, cluster_id="test", settings=None):
        """`settings`: further fields of every configuration."""
        folder.mkdir(exist_ok=True)
        self.folder = folder
        self.processes = {}
        #: What runs a replica, where it is not the tree's own version.
        self.programs = {}
        ca = pki.create_ca("test")
        ca.save(folder / "ca.crt", folder / "ca.key")
        self.ids = [f"r{i + 1}" for i in range(count)]
        ports = iter(free_ports(4 * count))
        replicas = [
            {"id": name, **{field: f"127.0.0.1:{next(ports)}" for field in ("apiAddress", "peerAddress")}}
            for name in self.ids
        ]
        #: As every configuration lists them.
        self.members = replicas
        self.metrics_addresses = {}
        self.addresses = {replica["id"]: replica["apiAddress"] for replica in replicas}
        for replica in replicas:
            name = replica["id"]
            credential = pki.issue(
                ca,
                common_name=name,
                organization=pki.ROLE_REPLICA,
                dns_names=[pki.APISERVER_NAME],
                server=True,
            )
            credential.save(folder / f"{name}.crt", folder / f"{name}.key")
            files = {"ca": "ca.crt", "caKey": "ca.key", "certificate": f"{name}.crt", "key": f"{name}.key"}
            document = {
                "clusterId": cluster_id,
                "replicaId": name,
                "dataDir": f"{name}-data",
                "apiAddress": replica["apiAddress"],
                "peerAddress": replica["peerAddress"],
                "metricsAddress": f"127.0.0.1:{next(ports)}",
                "joinAddress": f"127.0.0.1:{next(ports)}",
                "replicas": replicas,
                "pki": files,
                **(settings or {}),
            }
            self.metrics_addresses[name] = document["metricsAddress"]
            self.config_file(name).write_text(yaml.safe_dump(document))
        admin = pki.issue(ca, common_name="root", organization=pki.ROLE_ADMIN)
        self.config = ClientConfig(
            servers=tuple(self.addresses.values()),
            ca=ca.certificate,
            certificate=admin.certificate,
            key=admin.key,
        )

    def config_file(self, name):
        return self.folder / f"{name}.yaml"

    def data_dir(self, name):
        return self.folder / f"{name}-data"

    async def init(self):
        for name in self.ids:
            code, output = await self.run("init", name)
            assert code == 0, output

    async def run(self, command, name, *arguments):
        """Run a command to its end: (exit code, output)."""
        # One that serves may only be stopped from outside.
        if command != "serve" and name not in self.programs:
            return await run_command(howbe_apiserver, command, "--config", self.config_file(name), *arguments)
        process = await self._spawn(command, name, asyncio.subprocess.PIPE, *arguments)
        output, _ = await process.communicate()
        return process.returncode, output.decode()

    async def howbectl(self, *arguments):
        """Run a command line of the administrator: (exit code, output)."""
        config = self.folder / "howbectl.yaml"
        self.config.save(config)
        return await run_command(howbectl, *arguments, environment={"H9S_CONFIG": str(config)})

    async def start(self, *names):
        for name in names:
            with (self.folder / f"{name}.log").open("ab") as log:
                started = self._spawn("serve", name, log) if name in self.programs else self._fork(name, log)
                self.processes[name] = await started

    async def stop(self, *names, with_signal=signal.SIGTERM):
        for name in names:
            self.processes[name].send_signal(with_signal)
        return [await self.processes.pop(name).wait() for name in names]

    async def kill(self):
        """End every process at once."""
        await self.stop(*list(self.processes), with_signal=signal.SIGKILL)

    def client(self, *, servers=None):
        config = self.config if servers is None else ClientConfig(**{**vars(self.config), "servers": servers})
        patient = RetryPolicy(deadline=scaled(120))
        return Client(config, clock=SystemClock(), rng=random.Random(), retry=patient, name="test")

    async def status(self, name):
        async with open_channel(self.addresses[name], self.config) as channel:
            return await cluster_pb2_grpc.ClusterStub(channel).Status(
                cluster_pb2.ClusterStatusRequest(), timeout=scaled(30)
            )

    async def answer_of(self, name):
        """Its status, once it answers: it may still be starting, though the others have a leader."""
        while True:
            try:
                return await self.status(name)
            except grpc.aio.AioRpcError:
                await asyncio.sleep(0.05)

    async def everybody_has(self, revision=0):
        """Wait until all replicas answer, and have that revision."""
        for name in self.ids:
            while (await self.answer_of(name)).revision < revision:
                await asyncio.sleep(0.05)

    async def leader(self):
        while True:
            for name in self.processes:
                with contextlib.suppress(grpc.aio.AioRpcError):
                    if (await self.status(name)).role == "leader":
                        return name
            await asyncio.sleep(0.05)

    def logs(self):
        return "\n".join(f"{path.name}:\n{path.read_text()}" for path in sorted(self.folder.glob("*.log")))

    async def _fork(self, name, log):
        command = ("howbe-apiserver", "serve", "--config", str(self.config_file(name)))
        with TemporaryFile() as nothing:
            # Replicas must agree although their seeds for hashes differ.
            return await start_forked(*command, files=(nothing, log, log), env=os.environ, family=name)

    async def _spawn(self, command, name, output, *arguments):
        return await asyncio.create_subprocess_exec(
            *self.programs.get(name, PROGRAM),
            command,
            "--config",
            str(self.config_file(name)),
            *map(str, arguments),
            stdout=output,
            stderr=asyncio.subprocess.STDOUT,
            env={**os.environ, "PYTHONUNBUFFERED": "1"},
        )


def read(url):
    with urllib.request.urlopen(url, timeout=scaled(30)) as answer:
        return answer.read().decode()
