"""The parts of a pod that NetworkPolicies depend on. No I/O."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from h9s._pb import core_pb2
from h9s.api.workloads.pods import is_terminal
from h9s.client.informer import Key
from h9s.proxy.endpoints import is_ipv4


@dataclass(frozen=True, slots=True)
class NamedPort:
    """A named port of a container. `protocol` is written as in manifests."""

    protocol: str
    name: str
    number: int


@dataclass(frozen=True, slots=True)
class PodInfo:
    """A pod that has its own address, or will get one."""

    key: Key
    labels: dict[str, str]
    #: "" if it has none yet.
    address: str
    node: str
    ports: frozenset[NamedPort]

    @property
    def namespace(self) -> str:
        """The pod's namespace."""
        return self.key[0]


def pod_info(pod: core_pb2.Pod) -> PodInfo | None:
    """Return what policies need to know of a pod.

    Return None if they do not apply to it, because it has terminated or uses the host's network.
    """
    if is_terminal(pod) or pod.spec.host_network:
        return None
    given = (pod.status.pod_ip, *(each.ip for each in pod.status.pod_ips))
    return PodInfo(
        key=(pod.metadata.namespace, pod.metadata.name),
        labels=dict(pod.metadata.labels),
        address=next((address for address in given if is_ipv4(address)), ""),
        node=pod.spec.node_name,
        ports=frozenset(
            NamedPort(port.protocol or "TCP", port.name, port.container_port)
            for container in _long_running(pod.spec)
            for port in container.ports
            if port.name
        ),
    )


def reduce_pod(pod: core_pb2.Pod) -> core_pb2.Pod:
    """Return the pod with only the fields that `pod_info` needs."""
    kept = core_pb2.Pod()
    kept.metadata.namespace, kept.metadata.name = pod.metadata.namespace, pod.metadata.name
    kept.metadata.labels.update(pod.metadata.labels)
    kept.spec.node_name, kept.spec.host_network = pod.spec.node_name, pod.spec.host_network
    for container in _long_running(pod.spec):
        kept.spec.containers.add().ports.extend(container.ports)
    kept.status.phase, kept.status.pod_ip = pod.status.phase, pod.status.pod_ip
    kept.status.pod_ips.extend(pod.status.pod_ips)
    return kept


def _long_running(spec: core_pb2.PodSpec) -> Iterable[core_pb2.Container]:
    """Yield the pod's containers and sidecars."""
    yield from spec.containers
    yield from (each for each in spec.init_containers if each.restart_policy == "Always")
