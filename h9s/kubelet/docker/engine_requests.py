"""What the driver sends to the engine: the bodies and queries of its requests. The functions are pure."""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import IPv4Interface
from typing import Any

from h9s.api.workloads.container_extras import Extras
from h9s.kubelet.docker import health, labels
from h9s.kubelet.kernel.oom_scores import container_score
from h9s.kubelet.runtime.configs import (
    ContainerConfig,
    ContainerDevices,
    Mount,
    SandboxConfig,
    Security,
    Size,
)
from h9s.kubelet.runtime.interface import LogOptions

#: The limits of one container's log, as in Kubernetes. Compression is turned off explicitly, because the
#: engine's own `log-opts` may turn it on, and neither the howbelet nor log collectors follow a log into
#: compressed files.
_LOG_CONFIG = {"Type": "json-file", "Config": {"max-size": "10m", "max-file": "3", "compress": "false"}}


_NO_LOG = {"Type": "none", "Config": {}}


CPU_PERIOD_MICROSECONDS = 100_000


_MINIMUM_CPU_QUOTA_MICROSECONDS = 1_000


_MINIMUM_CPU_SHARES = 2
_MAXIMUM_CPU_SHARES = 262_144


#: The smallest memory limit that the engine accepts.
_MINIMUM_MEMORY_BYTES = 6 << 20


def sandbox_body(
    config: SandboxConfig, *, owner: labels.Owner, image: str, address: IPv4Interface | None = None
) -> dict[str, Any]:
    """Return the body that creates a sandbox.

    `address` is the pod's address if the howbelet, and not the engine, connects the sandbox to the network.
    The engine then publishes no ports, and the address and the ports are only recorded in labels.
    """
    if address is not None:
        return _with_address(
            sandbox_body(replace(config, ports=()), owner=owner, image=image), config, address
        )
    ports = {f"{port.container_port}/{port.protocol.lower()}" for port in config.ports}
    bindings: dict[str, list[dict[str, str]]] = {}
    for port in config.ports:
        key = f"{port.container_port}/{port.protocol.lower()}"
        bindings.setdefault(key, []).append({"HostIp": port.host_ip, "HostPort": str(port.host_port)})
    host_config: dict[str, Any] = {
        "NetworkMode": "host" if config.host_network else "bridge",
        "IpcMode": "host" if config.host_ipc else "shareable",
        "PortBindings": bindings,
        "LogConfig": _NO_LOG,
        "ReadonlyRootfs": True,
        "CapDrop": ["ALL"],
        # The program does nothing but sleep; compiling a seccomp filter for it would only cost time.
        "SecurityOpt": ["no-new-privileges", "seccomp=unconfined"],
    }
    if config.sysctls:
        host_config["Sysctls"] = dict(config.sysctls)
    names = {"Domainname": config.domain_name} if config.domain_name else {}
    if config.keeps_hostname or not config.host_network:
        names["Hostname"] = config.hostname
    return {
        "Image": image,
        **names,
        "Labels": owner.of_sandbox(config),
        "User": "65534:65534",
        "StopSignal": "SIGKILL",
        "ExposedPorts": {port: {} for port in sorted(ports)},
        "HostConfig": host_config,
    }


def _with_address(body: dict[str, Any], config: SandboxConfig, address: IPv4Interface) -> dict[str, Any]:
    # With `NetworkDisabled`, the engine creates a network namespace and nothing else, not even /etc/hosts and
    # /etc/resolv.conf. With the mode "none" alone it would run a program in the namespace, which takes as
    # long as starting the sandbox.
    body["NetworkDisabled"] = True
    body["HostConfig"]["NetworkMode"] = "none"
    body["Labels"][labels.ADDRESS] = str(address)
    if config.ports:
        ports = [[port.host_ip, port.protocol, port.host_port, port.container_port] for port in config.ports]
        body["Labels"][labels.HOST_PORTS] = json.dumps(ports)
    return body


def container_body(
    config: ContainerConfig, *, owner: labels.Owner, node_memory_bytes: int = 0, may_protect: bool = False
) -> dict[str, Any]:
    """Return the body that creates a container.

    `node_memory_bytes` (0 if unknown) and `may_protect` only affect its OOM score. `may_protect` says that a
    Guaranteed container may get a score below 0, which takes a privilege.
    """
    sandbox = f"container:{config.sandbox_id}"
    host_config: dict[str, Any] = {
        "NetworkMode": sandbox,
        "IpcMode": "host" if config.host_ipc else sandbox,
        "LogConfig": _LOG_CONFIG,
        **size_settings(config.size),
        "OomScoreAdj": container_score(
            config.qos_class,
            request_bytes=config.memory_request_bytes,
            node_bytes=node_memory_bytes,
            may_protect=may_protect,
        ),
        **host_settings(config.security),
    }
    _add_devices(host_config, config.devices)
    if config.host_pid or config.shared_processes:
        host_config["PidMode"] = "host" if config.host_pid else sandbox
    elif config.target_id:
        host_config["PidMode"] = f"container:{config.target_id}"
    if config.has_init:
        host_config["Init"] = True
    _add_extras(host_config, config.extras)
    # A tmpfs replaces any other mount at its path.
    if mounts := [each for each in config.mounts if each.container_path not in host_config.get("Tmpfs", ())]:
        host_config["Mounts"] = [_mount(mount) for mount in mounts]
    body: dict[str, Any] = {
        "Image": config.image_id if config.by_id else config.image,
        "Labels": owner.of_container(config),
        "Env": [f"{name}={value}" for name, value in config.env],
        "OpenStdin": config.stdin,
        "StdinOnce": config.stdin_once,
        "Tty": config.tty,
        "Healthcheck": health.request(config.health_check),
        "HostConfig": host_config,
    }
    if config.command:
        body["Entrypoint"] = list(config.command)
    if config.args:
        body["Cmd"] = list(config.args)
    if config.stop_signal:
        body["StopSignal"] = config.stop_signal
    if config.working_dir:
        body["WorkingDir"] = config.working_dir
    if user := user_of(config.security, image_user=config.image_user):
        body["User"] = user
    return body


def size_settings(size: Size) -> dict[str, int]:
    """Return the part of HostConfig that an update can change."""
    settings = {"CpuShares": cpu_shares(size)}
    if quota := cpu_quota(size):
        settings.update(CpuPeriod=CPU_PERIOD_MICROSECONDS, CpuQuota=quota)
    if limit := memory_limit(size):
        # The same limit for memory and swap together, so that the container cannot use swap.
        settings.update(Memory=limit, MemorySwap=limit)
    return settings


def cpu_shares(size: Size) -> int:
    """Return the container's weight when processors are short."""
    return min(max(size.cpu_request_millis * 1024 // 1000, _MINIMUM_CPU_SHARES), _MAXIMUM_CPU_SHARES)


def cpu_quota(size: Size) -> int:
    """Return the microseconds of CPU time that the container may use in each period, or 0 for no limit."""
    quota = size.cpu_limit_millis * CPU_PERIOD_MICROSECONDS // 1000
    return max(quota, _MINIMUM_CPU_QUOTA_MICROSECONDS) if quota else 0


def memory_limit(size: Size) -> int:
    """Return the container's memory limit in bytes, or 0 for no limit."""
    return max(size.memory_limit_bytes, _MINIMUM_MEMORY_BYTES) if size.memory_limit_bytes else 0


def unsupported(size: Size) -> tuple[str, ...]:
    """Return what a container does not get of its size, as texts for people."""
    limit = size.memory_limit_bytes
    if 0 < limit < _MINIMUM_MEMORY_BYTES:
        return (f"its memory limit of {limit} bytes is raised to 6Mi, the minimum that Docker accepts",)
    return ()


def _add_devices(host_config: dict[str, Any], devices: ContainerDevices) -> None:
    if devices.files:
        host_config["Devices"] = [
            {"PathOnHost": file.host_path, "PathInContainer": file.container_path, "CgroupPermissions": "rw"}
            for file in devices.files
        ]
    # The device keeps its owner and mode, so a user other than root needs its group.
    if groups := [str(file.group) for file in devices.files if file.group]:
        host_config["GroupAdd"] = list(dict.fromkeys([*host_config.get("GroupAdd", ()), *groups]))
    if devices.gpus:
        request = {"Driver": "nvidia", "DeviceIDs": list(devices.gpus), "Capabilities": [["gpu"]]}
        host_config["DeviceRequests"] = [request]


def _add_extras(host_config: dict[str, Any], extras: Extras) -> None:
    if extras.ulimits:
        host_config["Ulimits"] = [{"Name": u.name, "Soft": u.soft, "Hard": u.hard} for u in extras.ulimits]
    if extras.tmpfs:
        host_config["Tmpfs"] = {each.path: each.options for each in extras.tmpfs}
    for device in extras.devices:
        # A device without a target is the name of a CDI device, and not a file.
        if device.target:
            file = {"PathOnHost": device.source, "PathInContainer": device.target}
            host_config.setdefault("Devices", []).append(file | {"CgroupPermissions": device.permissions})
        else:
            request = {"Driver": "cdi", "DeviceIDs": [device.source]}
            host_config.setdefault("DeviceRequests", []).append(request)


def _mount(mount: Mount) -> dict[str, Any]:
    """Return an entry of `Mounts`. The older `Binds` is not used, because it creates a missing source
    directory.

    The propagation "private" is never sent. It is the engine's default, except for its own directories, where
    it refuses that value. Mounts below a read-only mount keep their own mode, as in Kubernetes. Engines from
    version 25 on need to be told so, and older ones always do that.
    """
    options: dict[str, Any] = {} if mount.propagation == "private" else {"Propagation": mount.propagation}
    if mount.read_only:
        options["ReadOnlyNonRecursive"] = True
    return {
        "Type": "bind",
        "Source": mount.host_path,
        "Target": mount.container_path,
        "ReadOnly": mount.read_only,
        "BindOptions": options,
    }


def event_filters(label_filters: list[str], names: tuple[str, ...]) -> str:
    """Return the filters of an events request for containers."""
    return json.dumps({"type": ["container"], "label": label_filters, "event": list(names)})


def log_query(options: LogOptions) -> dict[str, str]:
    """Return the query of a logs request."""
    query = {
        "stdout": "1",
        "stderr": "1",
        "follow": str(int(options.follow)),
        "timestamps": str(int(options.timestamps)),
        "tail": "all" if options.tail_lines is None else str(options.tail_lines),
    }
    if options.since is not None:
        query["since"] = f"{options.since:.9f}"
    return query


def host_settings(security: Security) -> dict[str, Any]:
    """Return the part of HostConfig that follows from the security context."""
    settings: dict[str, Any] = {}
    if security.privileged:
        settings["Privileged"] = True
    if security.read_only_root:
        settings["ReadonlyRootfs"] = True
    if security.added_capabilities:
        settings["CapAdd"] = list(security.added_capabilities)
    if security.dropped_capabilities:
        settings["CapDrop"] = list(security.dropped_capabilities)
    if groups := [*map(str, security.supplemental_groups), *security.named_groups]:
        settings["GroupAdd"] = groups
    if options := _security_options(security):
        settings["SecurityOpt"] = options
    if security.unmasked_proc:
        settings["MaskedPaths"], settings["ReadonlyPaths"] = [], []
    return settings


def user_of(security: Security, *, image_user: str) -> str:
    """Return `user`, `user:group`, or "" for the image's own user. A group alone is combined with the image's
    user, which is root if the image (`image_user`) names none."""
    if security.user is None and security.group is None:
        return security.named_user
    user_of_image = image_user.partition(":")[0] or "0"
    user = user_of_image if security.user is None else str(security.user)
    return user if security.group is None else f"{user}:{security.group}"


def _security_options(security: Security) -> list[str]:
    options = []
    if security.no_new_privileges:
        options.append("no-new-privileges")
    if security.seccomp == "Unconfined":
        options.append("seccomp=unconfined")
    if security.apparmor != "RuntimeDefault":
        options.append(f"apparmor={'unconfined' if security.apparmor == 'Unconfined' else security.apparmor}")
    options += [f"label={name}:{value}" for name, value in security.selinux]
    return options
