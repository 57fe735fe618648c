"""A Service and its pods, for the tests of EndpointSlices, with the definition to hold against them."""

from __future__ import annotations

import copy
from typing import Any

from h9s._pb import core_pb2, meta_pb2, services_pb2
from h9s.api.network.services import MANAGED_BY_LABEL, SERVICE_NAME_LABEL, selects_pod
from h9s.api.workloads import pods
from h9s.controllers.decision import Decision
from h9s.controllers.endpoint_slice.decide import FROM_PODS, ObservedSlices, decide_mirrored, decide_slices
from h9s.controllers.endpoint_slice.endpoints import ObservedEndpoints, decide_endpoints
from h9s.errors import AlreadyExistsError, ConflictError, NotFoundError
from h9s.syntax import int_or_string
from tests.builders.pods import pod
from tests.unit.controllers.world import ModelCluster, set_ready


def service(name: str = "web", *, ports: tuple[Any, ...] = (8080,), **spec: Any) -> services_pb2.Service:
    made = services_pb2.Service(
        metadata=meta_pb2.ObjectMeta(name=name, namespace="default", labels={"team": "a"}),
        spec=services_pb2.ServiceSpec(**{"selector": {"app": "web"}, "type": "ClusterIP", **spec}),
    )
    for number, target in enumerate(ports):
        port = made.spec.ports.add(name=f"p{number}", port=80 + number, protocol="TCP")
        port.target_port.CopyFrom(int_or_string.of(target))
    return made


def serving_pod(
    name: str,
    *,
    ready: bool = True,
    ip: str = "",
    node: str = "n1",
    ports: dict[str, int] | None = None,
    labels: dict[str, str] | None = None,
    **spec: Any,
) -> core_pb2.Pod:
    """Return a running pod of the app `web` with the named `ports`. Its name gives the default `ip`."""
    if not ip:
        digits = "".join(filter(str.isdigit, name))
        ip = f"10.0.{sum(name.encode()) % 250}.{int(digits or 0) % 250}"
    made = pod(name, node=node, phase="Running", ip=ip, spec=spec, labels=labels or {"app": "web"})
    for each, number in (ports or {}).items():
        made.spec.containers[0].ports.add(name=each, container_port=number, protocol="TCP")
    made.status.pod_ips.add(ip=ip)
    set_ready(made, now=0, ready=ready)
    return made


class SliceWorld(ModelCluster):
    """The cluster of one Service, "web"."""

    def observe(self, *, at: int = -1) -> ObservedSlices:
        found = self.get(services_pb2.Service, "web", at=at)
        slices = self.slices(at=at)
        every = {each.metadata.name for each in self.all(services_pb2.EndpointSlice, at=at)}
        return ObservedSlices(
            namespace="default",
            name="web",
            service=found,
            pods=tuple(
                each
                for each in self.all(core_pb2.Pod, at=at)
                if found is not None and selects_pod(found, "default", each.metadata.labels)
            ),
            endpoints=self.get(services_pb2.Endpoints, "web", at=at),
            slices=tuple(slices),
            zones={"n1": "east", "n2": "west"},
            is_taken=every.__contains__,
        )

    def slices(self, *, at: int = -1) -> list[services_pb2.EndpointSlice]:
        return [
            each
            for each in self.all(services_pb2.EndpointSlice, at=at)
            if each.metadata.labels.get(SERVICE_NAME_LABEL) == "web"
        ]

    def kept(self, managed_by: str = FROM_PODS) -> list[services_pb2.EndpointSlice]:
        return [each for each in self.slices() if each.metadata.labels.get(MANAGED_BY_LABEL) == managed_by]

    def try_commit(self, decision: Decision) -> bool:
        """Whether it was done, or had nothing to do."""
        try:
            self.commit(decision.operations)
        except (ConflictError, NotFoundError, AlreadyExistsError):
            return False
        return True

    def step(self, *, at: int = -1) -> Decision:
        decision = decide_slices(self.observe(at=at))
        self.try_commit(decision)
        return decision

    def settle(self) -> None:
        for _ in range(100):
            before = self.revision
            self.commit(decide_slices(self.observe()).operations)
            self.commit(decide_mirrored(self.observe()).operations)
            self.commit(self.endpoints_decision().operations)
            if self.revision == before:
                return
        raise AssertionError("it never rests")

    def endpoints_decision(self) -> Decision:
        return decide_endpoints(
            "default",
            "web",
            ObservedEndpoints(
                self.get(services_pb2.Service, "web"),
                tuple(self.slices()),
                self.get(services_pb2.Endpoints, "web"),
            ),
        )

    def service(self) -> services_pb2.Service:
        found = self.get(services_pb2.Service, "web")
        assert found is not None
        return found

    def pod(self, name: str) -> core_pb2.Pod:
        found = self.get(core_pb2.Pod, name)
        assert found is not None
        return found

    def make_ready(self, name: str, ready: bool = True) -> None:
        changed = copy.deepcopy(self.pod(name))
        set_ready(changed, now=self.now, ready=ready)
        self.put(changed)

    def begin_deletion(self, name: str) -> None:
        changed = copy.deepcopy(self.pod(name))
        changed.metadata.deletion_timestamp.seconds = self.now
        self.put(changed)

    def said(self) -> set[tuple[Any, ...]]:
        """All that the slices say: pod, address, conditions, ports."""
        return {
            (
                endpoint.target_ref.name,
                tuple(endpoint.addresses),
                endpoint.conditions.ready,
                endpoint.conditions.serving,
                endpoint.conditions.terminating,
                frozenset((port.name, port.port) for port in each.ports),
            )
            for each in self.kept()
            for endpoint in each.endpoints
        }

    def defined(self) -> set[tuple[Any, ...]]:
        """All that they should say, worked out anew and in another way."""
        found = self.get(services_pb2.Service, "web")
        if found is None or not found.spec.selector or found.spec.type == "ExternalName":
            return set()
        said = set()
        for each in self.all(core_pb2.Pod):
            if any(each.metadata.labels.get(k) != v for k, v in found.spec.selector.items()):
                continue
            if each.status.phase in ("Succeeded", "Failed") or not each.status.pod_ip:
                continue
            serving, ending = pods.is_ready(each), each.metadata.HasField("deletion_timestamp")
            named = {port.name: port.container_port for port in each.spec.containers[0].ports}
            numbers = set()
            for port in found.spec.ports:
                target = port.target_port
                number = target.int_value or named.get(target.string_value)
                if number:
                    numbers.add((port.name, number))
            ready = found.spec.publish_not_ready_addresses or (serving and not ending)
            said.add((each.metadata.name, (each.status.pod_ip,), ready, serving, ending, frozenset(numbers)))
        return said


def world(*objects, **spec) -> SliceWorld:
    """A Service of this spec and these objects, settled."""
    made = SliceWorld()
    made.put(service(**spec), *objects)
    made.settle()
    return made
