"""NetworkPolicies on a machine of `hosts`: the objects, their table in the kernel, and who reaches whom."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Callable, Coroutine
from typing import Any

from cluster.slowness import scaled
from h9s._pb import core_pb2, meta_pb2, networking_pb2
from h9s.api.manifests.codec import load_manifests
from h9s.network.managed_table import ManagedTable
from h9s.network.nftables import Nftables
from h9s.proxy.policy.state import PolicyState
from h9s.testing.namespaces import NetworkNamespace
from tests.builders.pods import container, pod
from tests.integration.proxy.hosts import (
    OWN_RANGE,
    Machine,
    ask,
    pod_address,
)
from tests.unit.proxy.policy.worlds import NODE, PolicyCluster
from tests.waiting import expiring

TABLE = "h9s-policies-test"
#: How long nothing has to come through for it to count as refused.
REFUSED_SECONDS = expiring(0.3)
ANSWER_SECONDS = scaled(20)


class Policies:
    """A table in the machine's namespace, told what the API's objects are."""

    def __init__(self, run: Callable[[Coroutine[Any, Any, Any]], Any]) -> None:
        self._run = run
        self.world = PolicyCluster()
        self.state = PolicyState([NODE])
        self.state.ranges_changed(frozenset([OWN_RANGE]))
        self.table: ManagedTable = run(self._open())

    async def _open(self) -> ManagedTable:
        table = ManagedTable(TABLE, whole=lambda: self.state.table.full_ruleset(TABLE))
        self._task = asyncio.create_task(table.run())
        return table

    def set(self, *given: Any) -> None:
        for obj in given:
            self.world.set(obj, self.state)
        self.apply()

    def delete(self, *given: Any) -> None:
        for obj in given:
            self.world.delete(obj, self.state)
        self.apply()

    def apply(self) -> None:
        self._run(self.table.change(lambda: self.state.take_changes(TABLE)))

    def repeat(self, changes: list[Callable[[Nftables], object]], *, seconds: float) -> None:
        """Do these one after the other, again and again, as fast as the kernel takes them."""

        def run(nftables: Nftables) -> None:
            deadline = time.monotonic() + seconds
            while time.monotonic() < deadline:
                for change in changes:
                    change(nftables)

        self._run(self.table.ask(run))

    def restart(self) -> None:
        """As a new process would, after `stop`: the table is not known to be anything."""
        self.table = self._run(self._open())
        self.apply()

    def stop(self) -> None:
        async def stop() -> None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
            await self.table.close()

        self._run(stop())


def namespace(name: str, **labels: str) -> core_pb2.Namespace:
    return core_pb2.Namespace(metadata=meta_pb2.ObjectMeta(name=name, labels=labels))


def numbered_pod(number: int, *, namespace: str = "default", **labels: str) -> core_pb2.Pod:
    """Return the object of one of the machine's pods, with the port `http`."""
    main = container(ports=[{"name": "http", "container_port": 8080, "protocol": "TCP"}])
    return pod(
        f"p{number}",
        namespace,
        node=NODE,
        containers=[main],
        phase="Running",
        ip=pod_address(number),
        labels=labels,
    )


def policy(spec: str, name: str = "p", namespace: str = "default") -> networking_pb2.NetworkPolicy:
    (made,) = load_manifests(
        f"{{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, "
        f"metadata: {{name: {name}, namespace: {namespace}}}, spec: {spec}}}"
    )
    assert isinstance(made, networking_pb2.NetworkPolicy)
    return made


def reaches(source: NetworkNamespace, address: str, port: int = 8080, *, expected: bool = True) -> bool:
    """Whether an answer comes; none is waited for long where none is expected."""
    try:
        ask(source, address, port, timeout=ANSWER_SECONDS if expected else REFUSED_SECONDS)
    except TimeoutError:
        return False
    return True


def is_refused(source: NetworkNamespace, address: str, port: int = 8080) -> bool:
    return not reaches(source, address, port, expected=False)


def reaches_udp(source: NetworkNamespace, address: str, port: int = 8080, *, expected: bool = True) -> bool:
    """The same for datagrams, which are sent again."""

    def attempt() -> bool:
        deadline = time.monotonic() + (ANSWER_SECONDS if expected else REFUSED_SECONDS)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.settimeout(REFUSED_SECONDS)
            while True:
                sock.sendto(b"?", (address, port))
                try:
                    return bool(sock.recv(100))
                except TimeoutError:
                    if time.monotonic() >= deadline:
                        return False

    return source.call(attempt)


def is_refused_udp(source: NetworkNamespace, address: str, port: int = 8080) -> bool:
    return not reaches_udp(source, address, port, expected=False)


def check_pods(machine: Machine, expected: dict[int, bool]) -> None:
    """Which of these pods reach the first one."""
    found = {n: reaches(machine.pods[n], pod_address(0), expected=wanted) for n, wanted in expected.items()}
    assert found == expected
