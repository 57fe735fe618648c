"""howbe-ingress between apiservers and a HAProxy that are both in memory, on virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager

from h9s.api.ingress.routing.rules import Match, rules_of
from h9s.client.events import EventRecorder
from h9s.ingress.backends import WAITING
from h9s.ingress.change_tracker import ChangeTracker
from h9s.ingress.controller import COMPONENT, Controller
from h9s.ingress.haproxy import HaproxyError
from h9s.ingress.haproxy_config import MAIN, ListenOptions
from h9s.ingress.outside_hosts import LookUp, look_up
from h9s.ingress.status import StatusSyncer
from h9s.testing.fake_api import FakeApi
from tests.builders.services import service, services
from tests.unit.client.virtual import new_client

ROOT = Match("a.example", "/", exact=False)


class FakeBalancer:
    """A HAProxy that knows, of each backend's servers, where requests go."""

    def __init__(self) -> None:
        self.is_serving = True
        self.refusal = ""
        self.may_start = asyncio.Event()
        self.may_start.set()
        self.applied_revision = 0
        self.configurations = 0
        self.backends: dict[str, dict[str, str]] = {}
        #: What a HAProxy that starts now would know.
        self.on_disk: dict[str, dict[str, str]] = {}

    async def configure(self, files: Mapping[str, bytes]) -> None:
        await self.may_start.wait()
        if self.refusal:
            raise HaproxyError(self.refusal)
        self.configurations += 1
        self.backends = backends_in(files)
        await self.save(files)

    async def save(self, files: Mapping[str, bytes]) -> None:
        self.on_disk = backends_in(files)

    async def send_commands(self, commands: Sequence[str], for_old_workers: Sequence[str] = ()) -> None:
        for _, _, server, what, *rest in map(str.split, commands):
            backend, _, place = server.partition("/")
            if what == "addr":
                assert place not in self.backends[backend], "an address is changed while requests go there"
                self.backends[backend][place] = f"{rest[0]}:{rest[2]}"
            elif place == WAITING and rest == ["ready"]:
                self.backends[backend][place] = "127.0.0.1:1"
            elif rest == ["maint"]:
                del self.backends[backend][place]

    async def check_certificate(self, bundle: bytes) -> str:
        return ""

    def addresses(self, backend: str) -> list[str]:
        """To whom requests for a backend go."""
        return sorted(self.backends.get(backend, {}).values())


def backends_in(files: Mapping[str, bytes]) -> dict[str, dict[str, str]]:
    """The servers of each backend that a configuration leads to, with their addresses."""
    backends: dict[str, dict[str, str]] = {}
    name = ""
    for words in map(str.split, files[MAIN].decode().splitlines()):
        if words[0] == "backend":
            name = words[1]
            backends[name] = {}
        elif words[0] == "server" and "disabled" not in words:
            backends[name][words[1]] = words[2]
    return backends


@asynccontextmanager
async def ingress_machine(
    api: FakeApi, node: str, *addresses: str, seed: int = 2, look_up: LookUp = look_up
) -> AsyncIterator[FakeBalancer]:
    """A howbe-ingress on the machine of a node; `addresses`: as `--address` gives them."""
    client = new_client(api, seed=seed)
    tracker, balancer = ChangeTracker(client), FakeBalancer()
    controller = Controller(
        client,
        tracker,
        balancer,
        listen=ListenOptions(80, 443),
        class_names=["howbe"],
        node_name=node,
        default_certificate=b"",
        recorder=EventRecorder(client, COMPONENT, host=node),
        on_applied=lambda revision: setattr(balancer, "applied_revision", revision),
        look_up=look_up,
    )
    status = StatusSyncer(client, tracker, controller, node_name=node, addresses=addresses)
    async with asyncio.TaskGroup() as group:
        running = [tracker.run(), controller.run(), status.run()]
        tasks = [group.create_task(one) for one in running]
        yield balancer
        for task in tasks:
            task.cancel()


def rules(*ingresses):
    return rules_of(ingresses, (), services(service("web"), service("other")))
