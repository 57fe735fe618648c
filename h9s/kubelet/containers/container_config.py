"""Computes the configuration of a sandbox or container from its pod's spec. The functions are pure."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import replace

from h9s._pb import core_pb2
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods
from h9s.errors import InvalidError
from h9s.kubelet.containers import container_roles, etc_files
from h9s.kubelet.containers.annotated import domain_name, extras_of, has_init, host_name, shares_processes
from h9s.kubelet.containers.environment import expand
from h9s.kubelet.containers.run_options import ContainerConfigError
from h9s.kubelet.containers.security_context import non_root_problem, security_of, sysctls_of
from h9s.kubelet.runtime.configs import (
    ContainerConfig,
    ContainerDevices,
    Mount,
    PortMapping,
    SandboxConfig,
    Size,
)
from h9s.kubelet.runtime.observed import PodIdentity
from h9s.syntax import quantity

#: Kubernetes' default for terminationGracePeriodSeconds.
_DEFAULT_GRACE_SECONDS = 30
_NO_DEVICES = ContainerDevices()


def identity(pod: core_pb2.Pod) -> PodIdentity:
    """Return the pod's identity."""
    return PodIdentity(pod.metadata.uid, pod.metadata.namespace, pod.metadata.name)


def grace_seconds(pod: core_pb2.Pod) -> int:
    """Return the grace period of the pod's containers: that of its deletion, or else the one in its spec."""
    of_spec = _DEFAULT_GRACE_SECONDS
    if pod.spec.HasField("termination_grace_period_seconds"):
        of_spec = pod.spec.termination_grace_period_seconds
    if not pod.metadata.HasField("deletion_grace_period_seconds"):
        return of_spec
    # If the spec asks for 0 seconds, the apiserver gives the deletion 1 second, only so that the Pod object
    # stays until its node confirms the end. The containers still get 0.
    of_deletion = pod.metadata.deletion_grace_period_seconds
    return 0 if (of_spec, of_deletion) == (0, 1) else of_deletion


def spec_hash(container: core_pb2.Container) -> str:
    """Return a hash that identifies the spec that a container was created from."""
    return hashlib.sha256(container.SerializeToString(deterministic=True)).hexdigest()[:16]


def size_of(resources: core_pb2.ResourceRequirements) -> Size:
    """Return the size of a container with these resources. Raises InvalidError for an invalid quantity."""
    limits = resources.limits
    return Size(
        quantity.cpu_millis(resources.requests.get("cpu") or limits.get("cpu") or "0"),
        quantity.cpu_millis(limits.get("cpu") or "0"),
        quantity.byte_count(limits.get("memory") or "0"),
    )


def _pod_size(pod: core_pb2.Pod) -> Size | None:
    """Return the size of the pod as a whole, or None if only its containers have resources."""
    if not pods.has_own_resources(pod.spec):
        return None
    request = pods.cpu_and_memory_requests(pod).cpu_millis
    return size_of(pod.spec.resources)._replace(cpu_request_millis=request)


def _within(own: int, of_pod: int) -> int:
    """Return the lower of a container's limit and its pod's, where 0 means no limit. The pod's limit is set
    on the container too, because programs that adapt to their limits see only the container's."""
    if own and of_pod:
        return min(own, of_pod)
    return own or of_pod


def _memory_request(pod: core_pb2.Pod, container: core_pb2.Container) -> int:
    """Return the container's memory request, plus an equal share of what the pod requests beyond its
    containers."""
    resources = container.resources
    own = quantity.byte_count(resources.requests.get("memory") or resources.limits.get("memory") or "0")
    if not (of_pod := pod.spec.resources.requests.get("memory")):
        return own
    rest = quantity.parse(of_pod) - pods.containers_requests(pod.spec).get("memory", 0)
    return own + rest // (len(pod.spec.containers) + len(pod.spec.init_containers))


def sandbox_config(
    pod: core_pb2.Pod, *, attempt: int, domain: str = etc_files.NO_NAMES.domain
) -> SandboxConfig:
    """Return the sandbox's configuration. `domain` is the cluster's DNS domain."""
    return SandboxConfig(
        pod=identity(pod),
        attempt=attempt,
        hostname=etc_files.hostname(pod, domain=domain),
        ports=tuple(
            PortMapping(port.container_port, port.host_port, port.host_ip, port.protocol or "TCP")
            for container in (*container_roles.sidecars(pod), *pod.spec.containers)
            for port in container.ports
            if port.host_port and not pod.spec.host_network
        ),
        host_network=pod.spec.host_network,
        host_pid=pod.spec.host_pid,
        host_ipc=pod.spec.host_ipc,
        sysctls=sysctls_of(pod),
        keeps_hostname=bool(host_name(pod)),
        domain_name=domain_name(pod),
    )


def container_config(
    pod: core_pb2.Pod,
    container: core_pb2.Container,
    *,
    attempt: int,
    sandbox_id: str,
    image_id: str,
    env: Mapping[str, str],
    mounts: tuple[Mount, ...] = (),
    devices: ContainerDevices = _NO_DEVICES,
    image_user: str = "",
    target_id: str = "",
    domain: str = etc_files.NO_NAMES.domain,
) -> ContainerConfig:
    """Return the container's configuration. `env` and `mounts` are complete. Raises ContainerConfigError for
    an invalid quantity or annotation, or if the container would run as root although it must not.

    `image_user` is the user that the image names. `target_id` is the container whose PID namespace this one
    joins, or "" for none.
    """
    security = security_of(pod, container)
    image_user = security.named_user or image_user
    if problem := non_root_problem(security, image_user):
        raise ContainerConfigError(f"container {container.name}: {problem}")
    if security.seccomp not in ("RuntimeDefault", "Unconfined"):
        raise ContainerConfigError(
            f"container {container.name}: seccomp profiles of the node ({security.seccomp}) are not supported"
        )
    try:
        extras = extras_of(pod, container)
        size = size_of(container.resources)
        of_pod = size_of(pod.spec.resources)
        memory_request = _memory_request(pod, container)
    except InvalidError as error:
        raise ContainerConfigError(f"container {container.name}: {error.message}") from error
    return ContainerConfig(
        pod=identity(pod),
        name=container.name,
        attempt=attempt,
        sandbox_id=sandbox_id,
        image=container.image,
        image_id=image_id,
        command=tuple(expand(word, env) for word in container.command),
        args=tuple(expand(word, env) for word in container.args),
        env=tuple(env.items()),
        working_dir=container.working_dir,
        mounts=_marked_for_filling(pod, container, mounts),
        extras=extras,
        devices=devices,
        cpu_limit_millis=_within(size.cpu_limit_millis, of_pod.cpu_limit_millis),
        cpu_request_millis=size.cpu_request_millis,
        memory_limit_bytes=_within(size.memory_limit_bytes, of_pod.memory_limit_bytes),
        memory_request_bytes=memory_request,
        pod_size=_pod_size(pod),
        qos_class=pods.qos_class(pod),
        security=security,
        image_user=image_user,
        host_pid=pod.spec.host_pid,
        host_ipc=pod.spec.host_ipc,
        shared_processes=shares_processes(pod),
        has_init=has_init(pod, container),
        target_id=target_id,
        stdin=container.stdin,
        stdin_once=container.stdin_once,
        tty=container.tty,
        spec_hash=spec_hash(container),
        grace_seconds=grace_seconds(pod),
        health_check=stack_labels.health_check(pod, container.name),
        stop_signal=container.lifecycle.stop_signal,
        hostname=etc_files.hostname(pod, domain=domain),
    )


def _marked_for_filling(
    pod: core_pb2.Pod, container: core_pb2.Container, mounts: tuple[Mount, ...]
) -> tuple[Mount, ...]:
    """Return the mounts, with those marked that an annotation wants filled from the image. A read-only mount
    is never marked, because the pod may have no right to write there."""
    paths = stack_labels.container_annotation(
        pod.metadata.annotations, stack_labels.FILL_FROM_IMAGE, container.name
    )
    marked = []
    for mount in mounts:
        if mount.container_path in paths.splitlines() and not mount.read_only:
            marked.append(replace(mount, fill_from_image=True))
        else:
            marked.append(mount)
    return tuple(marked)
