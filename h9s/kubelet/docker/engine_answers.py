"""What the engine's answers mean: inspections, times, the machine's information. The functions are pure."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from ipaddress import IPv4Address, IPv4Interface
from typing import Any

from h9s.api.details import Details, Fault
from h9s.kubelet.docker import cdi, health, labels, old_formats
from h9s.kubelet.network.nftables_rules import EVERY_ADDRESS, HostPort
from h9s.kubelet.runtime.interface import GO_ARCHITECTURES, ContainerSample, RuntimeInfo, StartContainerError
from h9s.kubelet.runtime.observed import (
    CANNOT_RUN,
    COMPLETED,
    ERROR,
    OOM_KILLED,
    ObservedContainer,
    ObservedSandbox,
    PodIdentity,
    State,
)
from h9s.kubelet.runtime.timestamps import parse_seconds

SNAP_PROBLEM = (
    "Docker from a snap cannot see the files that h9s mounts into containers, so no pod starts: save the "
    "images and volumes that you need, run `snap remove docker`, and install docker.io or docker-ce"
)
_MAX_EXPOSED_PORTS = 32
_PODMAN_PROBLEM = "the engine is Podman, which h9s is not tested with: install Docker if pods fail"


def address_of(inspected: Mapping[str, Any]) -> IPv4Interface | None:
    """Return the address of a sandbox that the howbelet connects itself, or None for any other."""
    text = inspected["Config"]["Labels"].get(labels.ADDRESS)
    return IPv4Interface(text) if text else None


def host_ports_of(inspected: Mapping[str, Any]) -> tuple[HostPort, ...]:
    """Return the host ports of a sandbox that the howbelet connects itself."""
    address = address_of(inspected)
    ports = json.loads(inspected["Config"]["Labels"].get(labels.HOST_PORTS, "[]"))
    if address is None:
        return ()
    return tuple(
        HostPort(host_address(host_ip), protocol.lower(), host_port, address.ip, container_port)
        for host_ip, protocol, host_port, container_port in ports
    )


def host_address(host_ip: str) -> IPv4Address:
    """Return the address of a pod's `hostIP`. "" and "::" mean all addresses. Raises ValueError."""
    return EVERY_ADDRESS if host_ip in ("", "::") else IPv4Address(host_ip)


def identity_of(inspected: Mapping[str, Any]) -> PodIdentity:
    """Return the pod that an inspected container belongs to."""
    container_labels = inspected["Config"]["Labels"]
    # A legacy sandbox was created in advance by an earlier version, so its pod is read from its name.
    if container_labels[labels.ROLE] == old_formats.ROLE:
        return old_formats.assigned_pod(inspected["Name"])[0]
    return labels.pod_identity(container_labels)


def observed_sandbox(inspected: Mapping[str, Any]) -> ObservedSandbox:
    """Return the sandbox that an inspection describes."""
    is_legacy = inspected["Config"]["Labels"][labels.ROLE] == old_formats.ROLE
    state = inspected["State"]
    own_address = address_of(inspected)
    networks = inspected["NetworkSettings"].get("Networks") or {}
    addresses = [
        str(own_address.ip) if own_address else "",
        *(network.get("IPAddress") for network in networks.values()),
    ]
    if is_legacy:
        _, attempt = old_formats.assigned_pod(inspected["Name"])
    else:
        attempt = _number(inspected, labels.ATTEMPT)
    return ObservedSandbox(
        id=inspected["Id"],
        attempt=attempt,
        ready=state["Status"] == "running",
        address=next((address for address in addresses if address), ""),
        created_at=seconds(inspected["Created"]) or 0.0,
        is_outdated=is_legacy,
    )


def has_open_files_limit(inspected: Mapping[str, Any]) -> bool:
    """Return whether the container has a limit of open files. An inspection also shows one from the engine's
    `default-ulimits`."""
    return any(limit["Name"] == "nofile" for limit in inspected["HostConfig"].get("Ulimits") or ())


def observed_container(
    inspected: Mapping[str, Any], *, now: float = 0.0, held_up_until: float = 0.0
) -> ObservedContainer:
    """Return the container that an inspection describes. `now` is the time of the inspection. The timeout of
    a health check that began before `held_up_until` is not blamed on the container: containerd was slow."""
    container_labels = inspected["Config"]["Labels"]
    state = inspected["State"]
    created_at = seconds(inspected["Created"]) or 0.0
    container_state = _state(state)
    fields: dict[str, Any] = {
        "id": inspected["Id"],
        "name": container_labels[labels.CONTAINER],
        "attempt": _number(inspected, labels.ATTEMPT),
        "state": container_state,
        "sandbox_id": container_labels.get(labels.SANDBOX_ID, ""),
        "image": container_labels.get(labels.IMAGE) or inspected["Config"]["Image"],
        "image_id": inspected["Image"],
        "spec_hash": container_labels.get(labels.SPEC_HASH, ""),
        "grace_seconds": int(container_labels.get(labels.GRACE_SECONDS, "30")),
        "created_at": created_at,
        "exposed_ports": _exposed_ports(inspected),
    }
    if container_state is State.EXITED:
        fields.update(_end(state, created_at))
    else:
        fields["health"], fields["health_message"] = health.verdict(
            inspected, now=now, held_up_until=held_up_until
        )
    started_at = seconds(state["StartedAt"])
    return ObservedContainer(**fields, started_at=started_at)


def _exposed_ports(inspected: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the container's exposed ports, but only the `_MAX_EXPOSED_PORTS` lowest ones, because an image
    can expose a range of thousands."""
    ports = (each if "/" in each else f"{each}/tcp" for each in inspected["Config"].get("ExposedPorts") or ())
    # The position of the slash is the number of digits, so this sorts by number.
    return tuple(sorted(ports, key=lambda port: (port.index("/"), port))[:_MAX_EXPOSED_PORTS])


def _state(state: Mapping[str, Any]) -> State:
    if state["Status"] in ("running", "paused", "restarting"):
        return State.RUNNING
    # A container whose start has failed stays "created", with an error. It counts as exited.
    if state["Status"] == "created" and not state["Error"] and not state["ExitCode"]:
        return State.CREATED
    return State.EXITED


def _end(state: Mapping[str, Any], created_at: float) -> dict[str, Any]:
    """Return the fields of `ObservedContainer` that say how a container has ended."""
    code = state["ExitCode"]
    message = state["Error"]
    if state["Status"] == "created":
        reason = CANNOT_RUN
    elif state["OOMKilled"] and code:
        # The engine sets the flag for any process of the container, also if its program goes on.
        reason = OOM_KILLED
    else:
        reason = ERROR if code else COMPLETED
    return {
        "exit_code": code,
        "reason": reason,
        "message": message,
        "finished_at": seconds(state["FinishedAt"]) or created_at,
    }


def runtime_info(info: Mapping[str, Any]) -> RuntimeInfo:
    """Return what the engine reports about its machine."""
    architecture = info["Architecture"]
    return RuntimeInfo(
        version=f"docker://{info['ServerVersion']}",
        cpu_millis=info["NCPU"] * 1000,
        memory_bytes=info["MemTotal"],
        kernel_version=info["KernelVersion"],
        os_image=info["OperatingSystem"],
        operating_system=info["OSType"],
        architecture=GO_ARCHITECTURES.get(architecture, architecture),
        warning=_warning(info),
    )


def _warning(info: Mapping[str, Any]) -> str:
    """Return the most serious problem of the engine, or "" if it has none."""
    if is_snap(info):
        return SNAP_PROBLEM
    if _is_podman(info):
        return _PODMAN_PROBLEM
    return live_restore_problem(info)


def is_snap(info: Mapping[str, Any]) -> bool:
    """Return whether the engine is confined in a snap."""
    # Whatever its data directory is, an engine in a snap sees the snap's base as its system.
    has_snap_base = str(info.get("OperatingSystem")).startswith("Ubuntu Core")
    return has_snap_base or str(info.get("DockerRootDir")).startswith("/var/snap/")


def _is_podman(info: Mapping[str, Any]) -> bool:
    return "BuildahVersion" in info


def uses_selinux(info: Mapping[str, Any]) -> bool:
    """Return whether the engine confines containers with SELinux."""
    return "name=selinux" in (info.get("SecurityOptions") or ())


def live_restore_problem(info: Mapping[str, Any]) -> str:
    """Return what to change so that containers keep running while the engine restarts, or "" if they do."""
    # Podman has no engine that could restart.
    if info.get("LiveRestoreEnabled") or _is_podman(info):
        return ""
    advice = (
        'restarting the Docker Engine stops all pods on this machine: put "live-restore": true into '
        "/etc/docker/daemon.json, and run `systemctl reload docker`"
    )
    if is_in_swarm(info):
        return f"{advice} (not possible in swarm mode: run `docker swarm leave` first)"
    return advice


def is_in_swarm(info: Mapping[str, Any]) -> bool:
    """Return whether the engine belongs to a Docker Swarm."""
    state: str = (info.get("Swarm") or {}).get("LocalNodeState", "inactive")
    return state != "inactive"


def seconds(moment: str) -> float | None:
    """Return a time of the engine in seconds since 1970, or None for its zero time, year 1."""
    return None if moment.startswith("0001-") else parse_seconds(moment)


def _number(inspected: Mapping[str, Any], label: str) -> int:
    return int(inspected["Config"]["Labels"][label])


def container_sample(stats: Mapping[str, Any]) -> ContainerSample | None:
    """Return the usage in a stats answer, or None where the container does not run. The two cgroup versions
    use different names for the cache that can be dropped."""
    cpu = (stats.get("cpu_stats") or {}).get("cpu_usage") or {}
    memory = stats.get("memory_stats") or {}
    if "usage" not in memory or "total_usage" not in cpu:
        return None
    details = memory.get("stats") or {}
    droppable = details.get("total_inactive_file", details.get("inactive_file", 0))
    return ContainerSample(int(cpu["total_usage"]), max(0, int(memory["usage"]) - int(droppable)))


def with_advice(message: str) -> str:
    """Return the engine's reason why a container cannot start, with the remedy if it is known."""
    if "could not select device driver" in message:
        return f"{message}: install the NVIDIA Container Toolkit on this node, and restart Docker"
    if "CDI device" in message or re.search(r"error mounting .*(libnvidia|libcuda)", message):
        return f"{message}: if NVIDIA's driver has changed, run `{cdi.GENERATE}` on this node"
    return message


def start_error(message: str) -> StartContainerError:
    """Return the error for the engine's reason why a container cannot start."""
    error = StartContainerError(with_advice(message))
    missing = re.search(r'exec: \\?"([^"\\]+)\\?": .*(?:not found|no such file)', message[:2000])
    return Details(Fault.COMMAND_NOT_FOUND, value=missing[1]).attach_to(error) if missing else error
