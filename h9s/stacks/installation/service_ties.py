"""Finds what ties a service to a machine, apart from its data. Pure.

A service is tied if no other machine is known to be able to run it, or if its clients would not find it
there:

- Its placement names a machine, or a label that machines have only if somebody sets it.
- It needs a device, a GPU, the socket of a program, or an image that cannot be pulled.
- It starts containers with data in the Docker of its machine.
- Clients reach it at the address of its machine.
- It calls a program on its machine that is not one of the stacks.

A global service runs on the other machines already, so only a placement that names one machine ties it.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from h9s._pb.apps_pb2 import DaemonSet
from h9s.api.stacks.stack_names import object_name
from h9s.api.volumes import host_folders, storage
from h9s.api.volumes.untied_host_folders import names_its_node
from h9s.compose.conversion.programs import program_of
from h9s.compose.conversion.traefik.proxy import has_socket, is_socket
from h9s.compose.project import Model
from h9s.stacks.installation.dependencies import (
    keeps_routes_in_database,
    machine_names,
    named_addresses,
    serves_others,
)
from h9s.stacks.installation.findings import Candidate
from h9s.stacks.members import Workload

_ON_EVERY_MACHINE = ("/dev/fuse", "/dev/kmsg", "/dev/net/tun")
#: Labels that every node has, or every server.
_BUILT_IN_LABELS = ("kubernetes.io/os", "kubernetes.io/arch", storage.HOSTNAME_LABEL)
#: Programs that only open connections, so that no client has their address.
_WITHOUT_CLIENTS = re.compile(
    r"cloudflared|newt|tailscale|twingate.*|connector|.*ddns.*|ddclient|duckdns|watchtower"
)
#: Programs that start lasting containers through Docker's socket: Nextcloud AIO, and Pterodactyl's node.
_WITH_OWN_CONTAINERS = re.compile(r"all-in-one|wings")
#: What is below /dev on every machine, and so can be mounted on each.
_COMMON_IN_DEV = re.compile(
    r"/dev/(null|zero|u?random|shm|log|disk|mapper|net|hugepages|std(in|out|err))(/.*)?"
)
#: What a program in a container talks to another one through.
_SOCKET = re.compile(r".*\.sock(et)?|/(var/)?run/(mysqld|postgresql|redis|php|tailscale|user)(/.*)?")
#: Paths of the system that say nothing about one machine.
_SAME_EVERYWHERE = re.compile(r"/(dev|lib|usr|etc/(localtime|timezone|ssl|ca-certificates|pki))(/.*)?")


def find_service_ties(candidate: Candidate, *, has_images: bool, open_ports: Collection[int]) -> None:
    """Add the ties and caveats of a stack's services to its findings.

    `has_images` says that its images are loaded into the cluster. `open_ports` are the ports that any stack
    publishes on all machines.
    """
    for workload in candidate.workloads:
        is_global = isinstance(workload, DaemonSet)
        _placement(candidate, workload, is_global=is_global)
        if is_global:
            continue
        _system_paths(candidate, workload)
        for name, service in candidate.services_of(workload):
            _devices(candidate, workload, name, service)
            _own_containers(candidate, name, service)
            _addresses(candidate, workload, name, service)
            _unseen_routes(candidate, name, service)
            _calls_to_machine(candidate, name, service, open_ports)
            if not has_images:
                _image(candidate, name, service)


def _placement(candidate: Candidate, workload: Workload, *, is_global: bool) -> None:
    spec = workload.spec.template.spec
    name = next(name for name, _ in candidate.services_of(workload))
    key = ("services", name, "deploy", "placement", "constraints")
    if names_its_node(spec):
        candidate.tie(key, "it may run only on the machine that this names", "remove the constraint")
        return
    required = spec.affinity.node_affinity.required_during_scheduling_ignored_during_execution
    labels = [
        f"{each.key}={each.values[0]}"
        for term in required.node_selector_terms
        for each in term.match_expressions
        if each.operator == "In" and each.key not in _BUILT_IN_LABELS
    ]
    if labels and not is_global:
        candidate.tie(
            key,
            f"it runs only on a machine with the label {' and '.join(labels)}",
            f"remove the constraint, or run `howbectl label node NODE {' '.join(labels)}` for all machines",
        )


def _system_paths(candidate: Candidate, workload: Workload) -> None:
    """Judge the host paths that hold no data. A pod starts with them on any machine."""
    volumes = workload.spec.template.spec.volumes
    paths = {host_folders.plain(each.host_path.path) for each in volumes if each.HasField("host_path")}
    of_machine = []
    for path in sorted(filter(host_folders.is_system_path, paths)):
        key = candidate.key_of_mount(workload, path)
        if path.startswith("/dev/") and path not in _ON_EVERY_MACHINE and not _COMMON_IN_DEV.fullmatch(path):
            candidate.tie(key, f"it needs the device {path}", "give the other machines such a device too")
        elif _SOCKET.fullmatch(path) and not re.search(r"docker|podman|containerd|dbus", path):
            candidate.tie(
                key,
                f"it talks to a program of its machine through {path}",
                "connect over the network instead",
            )
        elif not _SAME_EVERYWHERE.fullmatch(path):
            of_machine.append(path)
    if of_machine:
        seen = ", ".join("Docker" if is_socket(path) else path for path in of_machine)
        candidate.caveat(
            candidate.key_of_mount(workload, of_machine[0]), f"on another machine, it sees that one's {seen}"
        )


def _devices(candidate: Candidate, workload: Workload, name: str, service: Model) -> None:
    for index, device in enumerate(service.get("devices", ())):
        if device["source"] not in _ON_EVERY_MACHINE:
            candidate.tie(
                ("services", name, "devices", index),
                f"it needs the device {device['source']}",
                "remove it, or give the other machines such a device too",
            )
    spec = workload.spec.template.spec
    for container in (*spec.init_containers, *spec.containers):
        if container.name == object_name(name) and any("gpu" in each for each in container.resources.limits):
            candidate.tie(("services", name), "it needs a GPU", "give the other machines a GPU too")


def _own_containers(candidate: Candidate, name: str, service: Model) -> None:
    if _WITH_OWN_CONTAINERS.fullmatch(program_of(service)) and has_socket(service):
        candidate.tie(
            ("services", name),
            "it starts containers in the Docker of its machine, and they stay there with their data",
            "run those containers as services of a stack",
        )


def _unseen_routes(candidate: Candidate, name: str, service: Model) -> None:
    if keeps_routes_in_database(service):
        candidate.caveat(
            ("services", name),
            "a route to the IP address of a machine fails with that machine, and these routes cannot be"
            " checked: enter the names of services in them",
        )


def _addresses(candidate: Candidate, workload: Workload, name: str, service: Model) -> None:
    spec = workload.spec.template.spec
    if service.get("network_mode") == "host":
        key = ("services", name, "network_mode")
        if _WITHOUT_CLIENTS.fullmatch(program_of(service)):
            candidate.caveat(key, "on another machine, it uses that one's network")
        else:
            cause = "clients reach it at the address of its machine, which does not move with it"
            candidate.tie(key, cause, "publish its ports instead, which all machines then answer")
        return
    containers = [
        each for each in (*spec.init_containers, *spec.containers) if each.name == object_name(name)
    ]
    numbers_by_address: dict[str, dict[str, None]] = {}
    for container in containers:
        for port in container.ports:
            if port.host_port:
                numbers_by_address.setdefault(port.host_ip, {})[str(port.host_port)] = None
    key = ("services", name, "ports")
    for address, numbers in numbers_by_address.items():
        ports = f"port {', '.join(numbers)}"
        if address.startswith("127."):
            candidate.caveat(
                key,
                f"{ports} is on {address} of whichever machine runs the service, which may no longer be the"
                " old one",
            )
        elif address:
            candidate.tie(
                key, f"{ports} is open only at {address}, which one machine has", "remove the address"
            )
        else:
            cause = f"{ports} is open only at the address of its machine, which does not move with it"
            candidate.tie(key, cause, "remove `mode: host`")


def _calls_to_machine(candidate: Candidate, name: str, service: Model, open_ports: Collection[int]) -> None:
    hosts = machine_names(service)
    if not hosts:
        return
    key = ("services", name, "extra_hosts")
    used = [each for each in sorted(named_addresses(candidate.member, name)) if each.host in hosts]
    outside = [each for each in used if each.port not in open_ports]
    if outside and not serves_others(candidate.member, name):
        host, port = outside[0]
        candidate.tie(
            key,
            f"it calls a program on its own machine, at {f'{host}:{port}' if port else host}",
            "make that program a stack, or run it on all machines",
        )
    elif outside or not used:
        candidate.caveat(key, f"on another machine, {min(hosts)} is that machine")


def _image(candidate: Candidate, name: str, service: Model) -> None:
    # A deploy loads the images that it builds into the cluster.
    if "build" in service:
        return
    image = service.get("image") or ""
    if service.get("pull_policy") == "never" or image.startswith("localhost/"):
        candidate.tie(
            ("services", name, "image"),
            f"no other machine can pull the image {image}",
            "push it to a registry, or move the stack with `howbectl stack import`, which loads it",
        )
