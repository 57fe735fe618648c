"""A Docker engine in memory, and a driver on it."""

import asyncio
import itertools
import json
from contextlib import asynccontextmanager
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv4Network
from typing import Any

from h9s.clock import SystemClock
from h9s.kubelet.docker import labels, pause_image
from h9s.kubelet.docker.runtime import DockerRuntime
from h9s.kubelet.network.nftables_rules import HostPort
from h9s.kubelet.network.pod_network import PodNetworkError
from h9s.kubelet.runtime.configs import ContainerConfig
from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError
from h9s.kubelet.runtime.observed import PodIdentity

OWNER = labels.Owner("c1", "n1")
POD = PodIdentity("uid-1", "default", "web")
INFO = {
    "Architecture": "x86_64",
    "ServerVersion": "1",
    "NCPU": 1,
    "MemTotal": 8 << 30,
    "KernelVersion": "",
    "OperatingSystem": "",
    "OSType": "linux",
}


@dataclass
class Container:
    id: str
    name: str
    config: dict[str, Any]
    status: str = "created"
    exit_code: int = 0


class EngineInMemory:
    """Answers the driver's calls as an engine does, in place of its `DockerClient`."""

    address = "unix:///nonexistent"

    def __init__(self):
        self.there: dict[str, Container] = {}
        self.info: dict[str, Any] = dict(INFO)
        self.operations: list[str] = []
        self._numbers = itertools.count()
        #: By operation: raised instead of doing it, once.
        self.failures: dict[str, Exception] = {}
        self.events: asyncio.Queue[dict[str, Any]] = asyncio.Queue()

    async def connect(self):
        return "1.40"

    async def call(self, operation, method, path, *, query=None, body=None):
        self.operations.append(operation)
        await asyncio.sleep(0)
        if operation in self.failures:
            raise self.failures.pop(operation)
        match [method, *path.strip("/").split("/")]:
            case ["GET", "info"]:
                return self.info
            case ["GET", "images", *_]:
                labels_ = {pause_image.DIGEST_LABEL: pause_image.digest("x86_64")}
                return {"Id": "i", "Config": {"Labels": labels_, "Cmd": ["x"]}}
            case ["POST", "images", "create"]:
                return {"status": "sha256:1"}
            case ["GET", "containers", "json"]:
                return self.containers(json.loads(query["filters"])["label"])
            case ["POST", "containers", "create"]:
                return self.create(body, query["name"])
            case ["GET", "containers", container_id, "json"]:
                return self.inspect(container_id)
            case ["POST", "containers", container_id, "start"]:
                return self.start(container_id)
            case ["POST", "containers", container_id, "kill"]:
                self._of(container_id).status = "exited"
                return None
            case ["DELETE", "containers", container_id]:
                self._of(container_id)
                del self.there[container_id]
                return None
        raise AssertionError(f"{method} {path}")

    @asynccontextmanager
    async def stream(self, method, path, **_):
        assert (method, path) == ("GET", "/events")
        yield self

    async def json_lines(self):
        while True:
            yield await self.events.get()

    def create(self, body, name):
        if any(one.name == name for one in self.there.values()):
            raise RuntimeFailureError("Conflict")
        container = Container(f"id{next(self._numbers)}", name, body)
        self.there[container.id] = container
        return {"Id": container.id}

    def _of(self, container_id):
        if container_id not in self.there:
            raise GoneError(f"No such container: {container_id}")
        return self.there[container_id]

    def start(self, container_id):
        self._of(container_id).status = "running"

    def containers(self, labels_):
        wanted = dict(label.split("=") for label in labels_)
        return [
            {
                "Id": one.id,
                "Names": [f"/{one.name}"],
                "State": one.status,
                "Labels": one.config["Labels"],
            }
            for one in self.there.values()
            if wanted.items() <= one.config["Labels"].items()
        ]

    def inspect(self, container_id):
        one = self._of(container_id)
        return {
            "Id": one.id,
            "Name": f"/{one.name}",
            "Created": "2026-01-02T03:04:05Z",
            "Image": "sha256:1",
            "Config": {"Hostname": "", **one.config},
            "HostConfig": one.config.get("HostConfig", {}),
            "NetworkSettings": {"Networks": {"bridge": {"IPAddress": "10.0.0.2"}}},
            "State": {
                "Status": one.status,
                "Running": one.status == "running",
                "Pid": 7,
                "Error": "",
                "ExitCode": one.exit_code,
                "OOMKilled": False,
                "StartedAt": "2026-01-02T03:04:05Z",
                "FinishedAt": "2026-01-02T03:04:05Z",
            },
        }


class FakeNetwork:
    """Connects whatever it is told to. `problem`: why it does not."""

    def __init__(self):
        self.pods = IPv4Network("10.244.1.0/24")
        self.connected: dict[str, tuple[IPv4Interface, tuple[HostPort, ...]]] = {}
        self.connections = 0
        self.problem = ""
        self._reserved = 1
        #: Promised, and neither connected nor taken back.
        self.reserved: set[IPv4Interface] = set()

    async def reserve_address(self):
        self._reserved += 1
        address = IPv4Interface((self.pods.network_address + self._reserved, self.pods.prefixlen))
        self.reserved.add(address)
        return address

    def release_address(self, address):
        self.reserved.discard(address)

    async def connect(self, sandbox_id, process_id, address, ports=()):
        assert process_id
        if self.problem:
            raise PodNetworkError(self.problem)
        self.connections += sandbox_id not in self.connected
        self.connected[sandbox_id] = (address, ports)
        self.reserved.discard(address)

    def disconnect(self, sandbox_id):
        self.connected.pop(sandbox_id, None)

    async def close(self):
        return


class Node:
    """A driver on an engine."""

    def __init__(self, network=None):
        self.network = network
        self.engine = EngineInMemory()
        self.runtime = self.new_runtime()

    def new_runtime(self):
        return DockerRuntime(
            self.engine,  # type: ignore[arg-type]
            owner=OWNER,
            clock=SystemClock(),
            network=self.network,
        )

    async def run(self, sandbox_id):
        container = await self.runtime.create_container(
            ContainerConfig(POD, "main", 0, sandbox_id, "app", "i", ("x",), hostname="web")
        )
        await self.runtime.start_container(container)
        return container
