"""The controller of nodes with a cache and a clock that a test sets, and the objects that it sees."""

from __future__ import annotations

import random
from functools import partial
from typing import Any

from h9s._pb import api_pb2, core_pb2
from h9s.client import Client
from h9s.client.caches.cache import Cache
from h9s.config import ClientConfig
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Watch
from h9s.controllers.decision import Decision
from h9s.controllers.manager import Settings
from h9s.controllers.node_evictions import ObservedNode
from h9s.controllers.node_lifecycle import NodeLifecycleController
from h9s.testing.fake_api import FakeApi
from tests.builders.nodes import node
from tests.builders.pods import pod

Op = api_pb2.Operation


class TestClock:
    """Time as the test says."""

    __test__ = False

    def __init__(self) -> None:
        self.now = 1000.0

    def monotonic(self) -> float:
        return self.now

    def wall(self) -> float:
        return 1_700_000_000.0 + self.now


def heartbeat_node(name: str = "n1", *, ready: str = "True") -> core_pb2.Node:
    """Return a stored node. If it is not ready, the cause is that its heartbeats have stopped."""
    made = node(name, ready=ready, uid=f"uid-{name}", resource_version="5")
    if ready != "True":
        made.status.conditions[0].message = "no heartbeat"
    return made


def bound_pod(name: str, *, node: str = "n1", terminating: bool = False) -> core_pb2.Pod:
    """Return a stored pod that is bound to a node."""
    return pod(name, node=node, containers=(), uid=f"uid-{name}", deleted=1 if terminating else None)


def make_observed(**fields) -> ObservedNode:
    defaults = {
        "name": "n1",
        "node": heartbeat_node(ready="Unknown"),
        "pods": (bound_pod("a"), bound_pod("b")),
        "now": 106.0,
        "not_ready_since": 100.0,
        "timeout_since": 0.0,
        "any_ready": True,
        "eviction_timeout_seconds": 5.0,
    }
    return ObservedNode(**{**defaults, **fields})


def deleted(decision: Decision) -> list[str]:
    return [op.key.name for op in decision.operations if op.verb == Op.DELETE]


class Harness:
    """The controller with a cache that the test fills."""

    def __init__(self) -> None:
        self.clock = TestClock()
        config = ClientConfig(servers=("a:1",), ca=b"", certificate=b"", key=b"")
        client = Client(config, clock=self.clock, rng=random.Random(1), transport=FakeApi())
        self.cluster = Cluster(client)
        usual = Settings().pod_eviction_timeout
        self.controller = NodeLifecycleController(self.cluster, eviction_timeout_seconds=usual)
        self.woken: list[str] = []
        for wake in self.controller.watches():
            wake.collection.add_handler(partial(self.note, wake))
        self.controller.initial_keys()

    def note(self, wake: Watch[str], old: Any, new: Any) -> None:
        self.woken.extend(wake.keys(old, new))

    @property
    def cache(self) -> Cache:
        return self.cluster.cache

    def put(self, *objects):
        for obj in objects:
            self.cache.of(type(obj)).apply((obj.metadata.namespace, obj.metadata.name), obj)

    async def evicted(self, name: str = "n1") -> list[str]:
        return deleted(await self.controller.decide(name))
