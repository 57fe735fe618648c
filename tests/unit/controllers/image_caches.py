"""The controllers' cache with pods, pins and nodes that have images."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.image_pins_pb2 import ImagePin
from h9s.api.images import image_pins
from h9s.api.objects import from_any, key_of
from h9s.controllers import image_pins as controllers
from h9s.controllers.cluster import Cluster
from tests.sim.planning import workload

CLAIM = "volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]"


class ControllerCache:
    """The cache of a controller, with so many nodes of 2 cores."""

    def __init__(self, nodes: int) -> None:
        self.now = 1e9
        clock = SimpleNamespace(wall=lambda: self.now, monotonic=lambda: self.now)
        client: Any = SimpleNamespace(name="test", rng=None, clock=clock)
        self.cluster = Cluster(client)
        self.controller = controllers.ImagePinController(self.cluster)
        self.put(workload("db"))
        for number in range(nodes):
            node = Node()
            node.metadata.name = node.metadata.labels["kubernetes.io/hostname"] = f"n{number}"
            node.metadata.labels["pool"] = f"p{number}"
            node.status.allocatable.update(cpu="2", memory="2Gi")
            node.status.conditions.add(type="Ready", status="True")
            node.status.node_info.container_runtime_version = "docker://28"
            self.put(node)

    def put(self, obj: Any) -> None:
        obj.metadata.uid, obj.metadata.resource_version = obj.metadata.name, "1"
        self.cluster.cache.of(type(obj)).apply(key_of(obj), obj)

    def run(self, node: str, revision: str = "a", **options: Any) -> Pod:
        pod: Pod = workload(f"db-{node}", kind="Pod", **options)
        pod.metadata.labels["pod-template-hash"] = revision
        pod.metadata.owner_references.add(kind="ReplicaSet", name=f"db-{revision}", controller=True)
        pod.spec.node_name, pod.status.phase = node, "Running"
        self.put(pod)
        self.put(image_pins.new_pin(pod))
        return pod

    async def pins(self) -> list[ImagePin]:
        """After a decision."""
        decision = await self.controller.decide(image_pins.Workload("default", "Deployment", "db"))
        for each in decision.operations:
            if each.HasField("object"):
                self.put(from_any(each.object))
            else:
                self.cluster.cache.of(ImagePin).apply(("default", each.key.name), None)
        return self.cluster.cache.of(ImagePin).items()

    async def standby(self) -> list[str]:
        (pin,) = await self.pins()
        return list(pin.spec.standby_nodes)
