"""A view of the cluster in the JSON of Docker's API. The functions are pure."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, TypeAlias

from h9s._pb.docker_view_pb2 import DockerContainer, DockerNode, DockerService, DockerViewPart
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.api.stacks.stack_names import object_name

Document: TypeAlias = dict[str, Any]

_SWARM_ID_LENGTH = 25


@dataclass(frozen=True)
class Entry:
    """One item of a list in the API, such as a container. `terms` says which values of each filter select
    it: with `{"role": ["worker"]}`, the filter `role=worker` does."""

    document: Document
    labels: Mapping[str, str]
    terms: Mapping[str, Sequence[str]]
    #: What an inspection shows, if that is more than `document`.
    inspection: Document = field(default_factory=dict)


#: By `containers`, `services`, `tasks`, `nodes` or `networks`, and then by id.
Entries: TypeAlias = dict[str, dict[str, Entry]]


def no_entries() -> Entries:
    """Return the lists of an empty view."""
    return {name: {} for name in ("containers", "services", "tasks", "nodes", "networks")}


def entries_of(part: DockerViewPart) -> Entries:
    """Return what a part of the view adds to each list. A part has the nodes, or the services of one
    namespace."""
    found = no_entries()
    listed = [("nodes", _node(each)) for each in part.nodes]
    listed += (pair for each in part.services for pair in _Service(each).entries())
    for name, entry in listed:
        found[name][entry.terms["id"][0]] = entry
    return found


def changes(before: Mapping[str, Entry], after: Mapping[str, Entry]) -> Iterator[tuple[str, Entry]]:
    """Yield the actions of Docker's events that lead from the containers `before` to those `after`, each with
    its container."""
    for key in {**after, **before}:
        # The state is empty on the side on which the container does not exist.
        old = before[key].inspection["State"] if key in before else {}
        new = after[key].inspection["State"] if key in after else {}
        is_same_run = old.get("Running") and new.get("Running") and _run(before[key]) == _run(after[key])
        if not old:
            yield "create", after[key]
        if old.get("Running") and not is_same_run:
            yield "die", before[key]
        if new.get("Running") and not is_same_run:
            yield "start", after[key]
        elif is_same_run and old.get("Health") != new.get("Health"):
            yield f"health_status: {new.get('Health', {}).get('Status', 'healthy')}", after[key]
        if not new:
            yield "destroy", before[key]


def service_changes(before: Entries, after: Entries) -> Iterator[tuple[str, Entry]]:
    """Yield the actions of Docker's events about services, each with its service.

    Unlike in Swarm, a service also counts as updated when its running tasks change. A task starts to run when
    it becomes healthy, and a proxy such as caddy-docker-proxy would notice that only when it next polls.
    """
    old, new = before["services"], after["services"]
    old_tasks, new_tasks = _running_tasks(before), _running_tasks(after)
    for key in {**new, **old}:
        if key not in old:
            yield "create", new[key]
        elif key not in new:
            yield "remove", old[key]
        elif old[key].document != new[key].document or old_tasks.get(key) != new_tasks.get(key):
            yield "update", new[key]


def _running_tasks(entries: Entries) -> dict[str, set[str]]:
    """Return the ids of the tasks that run, by the id of their service."""
    found: dict[str, set[str]] = {}
    for key, task in entries["tasks"].items():
        if task.document["Status"]["State"] == "running":
            found.setdefault(task.document["ServiceID"], set()).add(key)
    return found


def information(entries: Entries) -> Document:
    """Return the part of Docker's system information that describes the view: a swarm, seen by a manager."""
    states = [each.document["State"] for each in entries["containers"].values()]
    roles = [each.document["Spec"]["Role"] for each in entries["nodes"].values()]
    return {
        "Name": "h9s",
        "OSType": "linux",
        "Containers": len(states),
        "ContainersRunning": states.count("running"),
        "ContainersPaused": 0,
        "ContainersStopped": len(states) - states.count("running"),
        "Swarm": {
            "LocalNodeState": "active",
            "ControlAvailable": True,
            "Nodes": len(roles),
            "Managers": roles.count("manager"),
        },
    }


def _run(container: Entry) -> tuple[object, ...]:
    """Return what identifies one run of a container. Docker changes these values only with a start, so
    programs read them again only after one."""
    inspection = container.inspection
    return inspection["State"]["StartedAt"], inspection["NetworkSettings"], container.labels


def _id(*names: str) -> str:
    return hashlib.sha256("/".join(names).encode()).hexdigest()


def _swarm_id(*names: str) -> str:
    return _id(*names)[:_SWARM_ID_LENGTH]


def _time(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _node(node: DockerNode) -> Entry:
    key = _swarm_id("node", node.name)
    labels = dict(node.labels)
    role = "manager" if SERVER_LABEL in labels else "worker"
    document = {
        "ID": key,
        "Spec": {"Labels": labels, "Role": role, "Availability": "pause" if node.unschedulable else "active"},
        "Description": {
            "Hostname": node.name,
            "Platform": {"Architecture": node.architecture, "OS": "linux"},
        },
        "Status": {"State": "ready" if node.ready else "down", "Addr": node.address},
    }
    return Entry(document, labels, {"id": [key], "name": [node.name], "role": [role]})


def _network(name: str) -> Entry:
    key = _swarm_id("network", name)
    document = {
        "Id": key,
        "Name": name,
        "Scope": "swarm",
        "Driver": "overlay",
        "Attachable": True,
        "Labels": {},
    }
    return Entry(document, {}, {"id": [key], "name": [name], "scope": ["swarm"], "driver": ["overlay"]})


class _Service:
    """One service of a stack, shown both as Compose and as Swarm would show it: a Compose file does not say
    which of them it is for."""

    def __init__(self, service: DockerService) -> None:
        self._service = service
        self._described = described = service.description
        self._id = _swarm_id("service", described.namespace, described.name)
        self._name = f"{service.stack}_{described.name}"
        self._networks = {name: _swarm_id("network", name) for name in described.networks}
        of_stack = {"com.docker.stack.namespace": service.stack}
        self._service_labels = {**described.service_labels, **of_stack}
        self._template = {
            "ContainerSpec": {"Image": service.image, "Labels": {**described.labels, **of_stack}}
        }
        self._labels = {
            **described.labels,
            "com.docker.compose.project": service.stack,
            "com.docker.compose.service": described.name,
            "com.docker.compose.oneoff": "False",
        }
        if described.for_swarm:
            self._labels |= of_stack | {
                "com.docker.swarm.service.name": self._name,
                "com.docker.swarm.service.id": self._id,
            }
        self._published = [
            {
                "Protocol": it.protocol,
                "TargetPort": it.target,
                "PublishedPort": it.published,
                "PublishMode": it.mode,
            }
            for it in described.ports
            if it.published
        ]

    def entries(self) -> Iterator[tuple[str, Entry]]:
        yield "services", self._swarm_service()
        for name in self._networks:
            yield "networks", _network(name)
        # Running containers get the first numbers, and the service's `container_name`.
        ordered = sorted(self._service.containers, key=lambda each: each.state != "running")
        for slot, container in enumerate(ordered, start=1):
            yield "containers", self._container(container, slot)
            yield "tasks", self._task(container, slot)

    def _swarm_service(self) -> Entry:
        service = self._service
        mode = "replicated" if service.HasField("replicas") else "global"
        endpoint = {"Mode": "vip" if service.cluster_ip else "dnsrr", "Ports": self._published}
        addresses = [
            {"NetworkID": key, "Addr": f"{service.cluster_ip}/32"}
            for key in self._networks.values()
            if service.cluster_ip
        ]
        document = {
            "ID": self._id,
            "CreatedAt": _time(service.created_at),
            "Spec": {
                "Name": self._name,
                "Labels": self._service_labels,
                "TaskTemplate": self._template,
                "Mode": {"Global": {}}
                if mode == "global"
                else {"Replicated": {"Replicas": service.replicas}},
                "EndpointSpec": endpoint,
            },
            "Endpoint": {"Spec": endpoint, "Ports": self._published, "VirtualIPs": addresses},
        }
        return Entry(document, self._service_labels, {"id": [self._id], "name": [self._name], "mode": [mode]})

    def _task(self, container: DockerContainer, slot: int) -> Entry:
        key = _swarm_id("task", container.pod_uid, self._name)
        node = _swarm_id("node", container.node_name)
        desired, state = "running", "starting"
        if container.state == "exited":
            desired = "shutdown"
            state = "failed" if container.exit_code else "complete"
        elif container.state == "running" and container.health in ("", "healthy"):
            state = "running"
        document = {
            "ID": key,
            "CreatedAt": _time(container.created_at),
            "ServiceID": self._id,
            "NodeID": node,
            "Slot": slot if self._service.HasField("replicas") else 0,
            "Spec": self._template,
            "DesiredState": desired,
            "Status": {
                "State": state,
                "ContainerStatus": {"ContainerID": _id(container.pod_uid, self._name)},
                "PortStatus": {"Ports": [each for each in self._published if each["PublishMode"] == "host"]},
            },
            "NetworksAttachments": [
                {"Network": {"ID": network, "Spec": {"Name": name}}, "Addresses": [f"{container.address}/32"]}
                for name, network in self._networks.items()
                if container.address
            ],
        }
        terms = {
            "id": [key],
            "name": [f"{self._name}.{slot}"],
            "service": [self._id, self._name],
            "node": [node, container.node_name],
            "desired-state": [desired],
        }
        return Entry(document, self._service_labels, terms)

    def _container(self, container: DockerContainer, slot: int) -> Entry:
        described, key = self._described, _id(container.pod_uid, self._name)
        if slot == 1 and described.container_name:
            name = described.container_name
        else:
            name = f"{self._service.stack}-{described.name}-{slot}"
        networks = {
            network: {"NetworkID": network_id, "IPAddress": container.address}
            for network, network_id in self._networks.items()
        }
        # With the mode `host`, programs would look for the container on their own machine.
        host_config = {"NetworkMode": next((each for each in networks if each != "host"), "default")}
        bindings, ports = self._ports(container)
        state = {
            "Status": container.state,
            "Running": container.state == "running",
            "ExitCode": container.exit_code,
            "StartedAt": _time(container.started_at),
            **({"Health": {"Status": container.health}} if container.health else {}),
        }
        status = {"running": "Up", "created": "Created"}.get(
            container.state, f"Exited ({container.exit_code})"
        )
        health = "health: starting" if container.health == "starting" else container.health
        common = {"Id": key, "Image": container.image, "HostConfig": host_config, "Mounts": []}
        document = common | {
            "Names": [f"/{name}"],
            "Created": container.created_at,
            "Labels": self._labels,
            "State": container.state,
            "Status": f"{status} ({health})" if health else status,
            "Ports": ports,
            "NetworkSettings": {"Networks": networks},
        }
        inspection = common | {
            "Name": f"/{name}",
            "Created": _time(container.created_at),
            "State": state,
            "Config": {
                "Image": container.image,
                "Labels": self._labels,
                "ExposedPorts": {each: {} for each in bindings},
            },
            "NetworkSettings": {"Networks": networks, "Ports": bindings},
        }
        terms = {
            "id": [key],
            "name": [name, f"/{name}"],
            "status": [container.state],
            "health": [container.health or "none"],
            "network": [*self._networks, *self._networks.values()],
            # This is no filter. It tells a socket which container is its own reader.
            "place": [container.pod_uid, object_name(described.name)],
        }
        return Entry(document, self._labels, terms, inspection)

    def _ports(self, container: DockerContainer) -> tuple[Document, list[Document]]:
        """Return the ports of the Compose file and the image in two forms: for an inspection, and for a
        list."""
        bindings: Document = dict.fromkeys(container.exposed_ports)
        listed: list[Document] = []
        for port in self._described.ports:
            key = f"{port.target}/{port.protocol}"
            address = port.host_ip or "0.0.0.0"
            bindings.setdefault(key, None)
            if port.published:
                bindings[key] = [*(bindings[key] or ()), {"HostIp": address, "HostPort": str(port.published)}]
                listed.append(
                    {
                        "IP": address,
                        "PrivatePort": port.target,
                        "PublicPort": port.published,
                        "Type": port.protocol,
                    }
                )
        unpublished = (key.partition("/") for key, bound in bindings.items() if bound is None)
        listed += ({"PrivatePort": int(number), "Type": protocol} for number, _, protocol in unpublished)
        return bindings, listed
