"""Asks the Docker Engine for its properties and judges them."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.errors import H9sError
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.engine_answers import is_in_swarm, is_snap, live_restore_problem
from h9s.kubelet.network.availability import unavailable_reason
from h9s.kubelet.runtime_choice import DEFAULT_ENGINE
from h9s.machine_parts import desktop

#: An engine that is absent refuses at once, so only a slow one needs this time.
_TIMEOUT_SECONDS = 60.0

PODMAN, SNAP, DESKTOP = "podman", "snap", "desktop"
_UNSUPPORTED = {
    DESKTOP: fault(desktop.PROBLEM, desktop.REMEDY),
    PODMAN: fault(
        "Podman responds instead of Docker, and h9s does not support Podman",
        "install Docker (Debian: apt install docker.io, Fedora: dnf install moby-engine) in place of "
        "podman-docker, and unset $DOCKER_HOST if it points to Podman",
    ),
    SNAP: fault(
        "Docker is installed as a snap, which is not allowed to mount the files of h9s, so no pod can start",
        "save any images and volumes that you need, then run `snap remove docker` and `apt install "
        "docker.io`",
    ),
}


@dataclass(frozen=True)
class EngineFacts:
    """The properties of a Docker Engine. `error` says why it does not answer, and is empty if it does."""

    address: str
    error: str = ""
    #: These two explain an error: whether the request timed out, and whether this machine has `dockerd`.
    is_slow: bool = False
    is_installed: bool = False
    #: PODMAN, SNAP or DESKTOP, which h9s cannot use; "" for others.
    unsupported: str = ""
    version: str = ""
    live_restore: bool = True
    is_in_swarm: bool = False
    #: Whether the kernel can limit the memory of containers.
    memory_limit: bool = True
    cgroup_driver: str = ""
    cgroup_version: str = ""
    #: Why the howbelet cannot connect this engine's pods, "" if it can.
    network_error: str = ""


def engine_address() -> str:
    """Return the address of the engine that runs this machine's pods."""
    return os.environ.get("DOCKER_HOST") or DEFAULT_ENGINE


async def ask_engine(address: str, *, clock: Clock, timeout: float = _TIMEOUT_SECONDS) -> EngineFacts:
    """Ask the engine at `address`. An error becomes part of the answer."""
    client = DockerClient(address, clock=clock)
    try:
        async with time_limit(timeout):
            await client.connect()
            # `client.call` would let the request continue after the time limit has cancelled its caller.
            # A stream closes its connection instead.
            async with client.stream("GET", "/info") as response:
                info = json.loads(await response.read())
    except TimeoutError:
        late = f"the Docker Engine at {address} did not respond within {timeout:g} s"
        return EngineFacts(address, error=late, is_slow=True)
    except ValueError:
        return EngineFacts(address, error=f"{address} does not respond like a Docker Engine")
    except H9sError as error:
        return EngineFacts(address, error=error.message, is_installed=shutil.which("dockerd") is not None)
    finally:
        await client.close()
    return EngineFacts(
        address,
        unsupported=_unsupported(info),
        version=str(info.get("ServerVersion", "")),
        live_restore=not live_restore_problem(info),
        is_in_swarm=is_in_swarm(info),
        memory_limit=bool(info.get("MemoryLimit")),
        cgroup_driver=str(info.get("CgroupDriver", "")),
        cgroup_version=str(info.get("CgroupVersion", "")),
        network_error=unavailable_reason(address),
    )


def _unsupported(info: Mapping[str, Any]) -> str:
    if "BuildahVersion" in info:
        return PODMAN
    if desktop.is_desktop(info):
        return DESKTOP
    return SNAP if is_snap(info) else ""


def engine_findings(engine: EngineFacts, *, connects_pods: bool) -> Iterator[Verdict]:
    """Yield what hinders pods on this engine. `connects_pods` says that pods of all machines are to reach
    each other."""
    if engine.error:
        yield fault(engine.error, _remedy_for_silence(engine))
        return
    if engine.unsupported:
        yield _UNSUPPORTED[engine.unsupported]
        return
    if not engine.memory_limit:
        yield fault(
            "the kernel does not limit the memory of containers",
            "add `cgroup_enable=memory cgroup_memory=1` to the kernel's command line "
            "(Raspberry Pi: /boot/firmware/cmdline.txt) and restart the machine",
        )
    if connects_pods and engine.network_error:
        yield fault(
            f"pods here could not reach pods on other machines: {engine.network_error}",
            "run h9s as root on the machine that runs the Docker Engine, or accept this limitation with "
            "--pod-network engine",
        )
    if not engine.live_restore:
        yield without_live_restore(engine)


def without_live_restore(engine: EngineFacts) -> Verdict:
    """Return the warning for an engine that lacks the setting `live-restore`."""
    # Docker refuses to start with live-restore while it is in a swarm.
    before = "run `docker swarm leave`, " if engine.is_in_swarm else ""
    return warning(
        "restarting Docker stops all pods on this machine",
        f'{before}add {{"live-restore": true}} to /etc/docker/daemon.json, then run `systemctl reload '
        "docker`",
    )


def _remedy_for_silence(engine: EngineFacts) -> str:
    if engine.is_slow:
        return "it is overloaded or hung: check `top` and `journalctl -u docker`, and try again"
    if not engine.address.startswith("unix://"):
        return "set $DOCKER_HOST to a socket (unix://) or a port without TLS (tcp://), or unset it"
    if engine.is_installed:
        return "start it (systemctl enable --now docker), or set its address in $DOCKER_HOST"
    return (
        "install Docker (Debian: apt install docker.io, Fedora: dnf install moby-engine) and start it "
        "(systemctl enable --now docker), or choose plain processes without images and isolation: "
        "--runtime process"
    )
