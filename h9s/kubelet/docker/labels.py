"""The labels and names of h9s's containers. A restarted howbelet finds its containers by them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from h9s.kubelet.runtime.configs import ContainerConfig, SandboxConfig
from h9s.kubelet.runtime.observed import PodIdentity

CLUSTER = "h9s.cluster"
NODE = "h9s.node"
#: `sandbox` or `container`.
ROLE = "h9s.role"
POD_UID = "h9s.pod.uid"
POD_NAMESPACE = "h9s.pod.namespace"
POD_NAME = "h9s.pod.name"
CONTAINER = "h9s.container"
ATTEMPT = "h9s.attempt"
#: The name of the image, as the pod has it. The container may have been created from an id.
IMAGE = "h9s.image"
SPEC_HASH = "h9s.spec-hash"
GRACE_SECONDS = "h9s.grace-seconds"
SANDBOX_ID = "h9s.sandbox-id"
#: On sandboxes that the howbelet connects itself: the address with the prefix length of the node's range, and
#: the host ports as JSON.
ADDRESS = "h9s.address"
HOST_PORTS = "h9s.host-ports"

SANDBOX_ROLE = "sandbox"
CONTAINER_ROLE = "container"


@dataclass(frozen=True)
class Owner:
    """The cluster and node that containers belong to. Several clusters and nodes may share one engine."""

    cluster: str
    node: str

    def filters(self, **further: str) -> list[str]:
        """Return the values of the engine's label filter."""
        wanted = {CLUSTER: self.cluster, NODE: self.node, **further}
        return [f"{label}={value}" for label, value in wanted.items()]

    def pod_filters(self, pod_uid: str) -> list[str]:
        """Return the values of the engine's label filter for one pod."""
        return self.filters(**{POD_UID: pod_uid})

    def of_sandbox(self, config: SandboxConfig) -> dict[str, str]:
        """Return the labels of a sandbox."""
        return {**self._of_pod(config.pod), ROLE: SANDBOX_ROLE, ATTEMPT: str(config.attempt)}

    def of_container(self, config: ContainerConfig) -> dict[str, str]:
        """Return the labels of a container."""
        return {
            **self._of_pod(config.pod),
            ROLE: CONTAINER_ROLE,
            CONTAINER: config.name,
            ATTEMPT: str(config.attempt),
            IMAGE: config.image,
            SPEC_HASH: config.spec_hash,
            GRACE_SECONDS: str(config.grace_seconds),
            SANDBOX_ID: config.sandbox_id,
        }

    def _of_pod(self, pod: PodIdentity) -> dict[str, str]:
        return {
            CLUSTER: self.cluster,
            NODE: self.node,
            POD_UID: pod.uid,
            POD_NAMESPACE: pod.namespace,
            POD_NAME: pod.name,
        }


def pod_identity(labels: Mapping[str, str]) -> PodIdentity:
    """Return the pod that a container with these labels belongs to."""
    return PodIdentity(labels[POD_UID], labels.get(POD_NAMESPACE, ""), labels.get(POD_NAME, ""))


def container_name(pod: PodIdentity, name: str, attempt: int) -> str:
    """Return the container's name in the engine. It contains the attempt, so that a repeated creation
    conflicts with the first one."""
    return f"h9s_{name}_{pod.name}_{pod.namespace}_{pod.uid[:8]}_{attempt}"


def sandbox_name(pod: PodIdentity, attempt: int) -> str:
    """Return the sandbox's name in the engine. `POD` cannot collide with the name of a pod's container, since
    those are in lower case."""
    return f"h9s_POD_{pod.name}_{pod.namespace}_{pod.uid}_{attempt}"
