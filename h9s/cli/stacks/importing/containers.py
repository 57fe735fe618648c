"""What Docker says about a container. Pure."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

#: How the labels begin that Compose gives its containers.
COMPOSE_LABEL = "com.docker.compose."
#: The howbelet gives this label to the containers of pods.
POD_LABEL = "h9s.pod.uid"
NO_RESTART = "no"


@dataclass(frozen=True)
class Mount:
    """A volume or a bind mount of a container."""

    #: The folder or file on this machine.
    source: str
    target: str
    #: The name of Docker's volume, or "" for a bind mount.
    volume: str
    is_written: bool


@dataclass(frozen=True)
class Container:
    """A container, as it was before an import has touched it."""

    id: str
    name: str
    is_running: bool
    #: As `docker update --restart` takes it, such as `always` or `on-failure:3`.
    restart_policy: str
    #: What is the matter with it, such as `is unhealthy`, or "" if it works or has completed.
    trouble: str
    #: The answer of `docker inspect`.
    inspected: Mapping[str, Any]

    @classmethod
    def of(cls, inspected: Mapping[str, Any]) -> Container:
        """Return the container that this answer of `docker inspect` describes."""
        policy = inspected["HostConfig"].get("RestartPolicy") or {}
        restart_policy = policy.get("Name") or NO_RESTART
        if restart_policy == "on-failure" and policy.get("MaximumRetryCount"):
            restart_policy += f":{policy['MaximumRetryCount']}"
        # Docker also counts a container as running while it is paused, or waits for its restart.
        state, name = inspected["State"], inspected["Name"].lstrip("/")
        return cls(inspected["Id"], name, state["Running"], restart_policy, _trouble(state), inspected)

    @property
    def config(self) -> Mapping[str, Any]:
        config: Mapping[str, Any] = self.inspected["Config"]
        return config

    @property
    def host_config(self) -> Mapping[str, Any]:
        host_config: Mapping[str, Any] = self.inspected["HostConfig"]
        return host_config

    @property
    def labels(self) -> Mapping[str, str]:
        return self.config.get("Labels") or {}

    def compose_label(self, name: str) -> str:
        """Return one of Compose's labels, such as `project.working_dir`, or ""."""
        return self.labels.get(COMPOSE_LABEL + name, "")

    @property
    def project(self) -> str:
        """The name of its Compose project, or "" if Compose has not created it."""
        # An image that Compose has built passes the label `project` on to any container, but not this one.
        return self.compose_label("project") if self.compose_label("config-hash") else ""

    @property
    def service(self) -> str:
        return self.compose_label("service")

    @property
    def is_one_off(self) -> bool:
        """Whether it comes from `docker compose run`."""
        return self.compose_label("oneoff").lower() == "true"

    @property
    def image_id(self) -> str:
        return str(self.inspected["Image"])

    @property
    def started_at(self) -> str:
        return str(self.inspected["State"]["StartedAt"])

    @property
    def networks(self) -> Mapping[str, Any]:
        """Its settings on each of its networks, by the network's name."""
        return self.inspected["NetworkSettings"].get("Networks") or {}

    @property
    def named_networks(self) -> set[str]:
        """The networks on which it finds other containers by their names."""
        return set(self.networks) - {"bridge", "host", "none"}

    @property
    def mounts(self) -> list[Mount]:
        found = []
        for each in self.inspected.get("Mounts") or ():
            if each["Type"] in ("volume", "bind"):
                volume = each["Name"] if each["Type"] == "volume" else ""
                found.append(
                    Mount(each["Source"], posixpath.normpath(each["Destination"]), volume, each["RW"])
                )
        return found


def _trouble(state: Mapping[str, Any]) -> str:
    if not state["Running"]:
        return f"has exited with code {state['ExitCode']}" if state["ExitCode"] else ""
    if state.get("Restarting"):
        return "keeps restarting"
    if (state.get("Health") or {}).get("Status") == "unhealthy":
        return "is unhealthy"
    return ""
