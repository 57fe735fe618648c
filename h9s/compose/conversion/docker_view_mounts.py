"""Handles services that mount Docker's socket, and warns of what they cannot do with it.

Such a service gets either the Docker of its own machine, or the cluster's *view*: a read-only imitation of
Docker's API that lists the services of all stacks. `--docker-socket` chooses which.
"""

from __future__ import annotations

import re

from h9s.api.stacks import docker_view
from h9s.compose.conversion.context import Service, Stack
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.programs import is_caddy_proxy, program_of
from h9s.compose.conversion.traefik.proxy import has_socket
from h9s.compose.project import Model

#: Names of images whose programs only forward requests to the socket.
SOCKET_PROXIES = re.compile(r"(docker-)?socket-proxy")
#: Programs that need no more than the view.
_LABEL_READERS = re.compile(r"traefik|prometheus|vmagent|victoria-metrics|uptime-kuma")
#: Programs that are there to read labels, but may ask for more, such as statistics.
_DASHBOARDS = re.compile(r"glance|homepage|flame|autokuma|tinyauth")
#: Programs that start containers of their own, for which any Docker will do.
_RUNNERS = re.compile(r"(.*[-_])?runner(-docker)?|woodpecker-agent|jenkins|wings")
#: Programs that collect the logs or statistics of containers, and do so on each machine.
_COLLECTORS = re.compile(
    r"cadvisor|netdata|beszel-agent|telegraf|glances|alloy|vector|(file|metric)beat|fluent-bit|crowdsec"
)
#: Programs that need more than either socket offers, and what does their work in h9s.
_REPLACEMENTS = {
    r"watchtower|ouroboros|shepherd|diun|wud|whats-up-docker|cup": (
        "`howbectl stack deploy --pull` updates images"
    ),
    r"portainer.*|dockge|dockhand|yacht|komodo.*|periphery|swarmpit|arcane": (
        "`howbectl web` manages the cluster"
    ),
    r"dozzle|logspout|promtail": "`howbectl logs` and `howbectl web` show the logs of all machines",
    r"autoheal|deunhealth": "with deploy.restart_policy, an unhealthy service is restarted",
    r"ofelia|swarm-cronjob": "a CronJob runs tasks on a schedule",
    r"sablier": "`howbectl scale` stops and starts services",
    r"docker-volume-backup": "`howbectl backup` saves volumes",
    r"all-in-one": (
        "Nextcloud AIO starts only in a container with Docker's name for it: leave it with Docker, or use the"
        " image nextcloud"
    ),
    r"nginx-proxy|docker-gen|acme-companion|.*nginx-proxy-companion": (
        "it finds no VIRTUAL_HOST with either socket: x-h9s-host gives a service a route and a certificate"
    ),
}
#: The labels with which a service asks one of these programs for work that it depends on, by program.
_ORDERS = {
    "ofelia": re.compile(r"ofelia\.job-.*"),
    "swarm-cronjob": re.compile(r"swarm\.cronjob\.schedule"),
    "docker-volume-backup": re.compile(r"docker-volume-backup\.\w+-(pre|post)"),
}
OF_THE_VIEW = (
    "the cluster's docker.sock only lists containers: it has no logs or statistics, and cannot change "
    "anything"
)
_OF_ONE_MACHINE = (
    "this Docker knows only the containers of the pod's machine, and knows nothing about services"
)
_RUN_EVERYWHERE = "with deploy.mode: global, the service runs on every machine"


def only_reads_labels(name: str, service: Model) -> bool:
    """Return whether the service mounts the socket, and its image is known to read labels with it."""
    return has_socket(service) and is_served_by_view(name, service)


def is_served_by_view(name: str, service: Model) -> bool:
    """Return whether the service's program is known to do its work with the view."""
    return _needs_only_view(name, service) or bool(_DASHBOARDS.fullmatch(program_of(service)))


def needs_engine(program: str) -> bool:
    """Return whether the program is known to work with a machine's Docker, but not with the view."""
    return bool(_RUNNERS.fullmatch(program) or _COLLECTORS.fullmatch(program))


def replacement_for(program: str) -> str:
    """Return the advice on what does the program's work in h9s, or "" if there is none."""
    return next((text for pattern, text in _REPLACEMENTS.items() if re.fullmatch(pattern, program)), "")


def _needs_only_view(name: str, service: Model) -> bool:
    program = program_of(service)
    is_known = _LABEL_READERS.fullmatch(program) or SOCKET_PROXIES.fullmatch(program)
    return bool(is_known) or is_caddy_proxy(name, service)


def convert_socket(service: Service, entry: Keys, target: str) -> bool:
    """Mount the cluster's view of Docker if the service is chosen for that, and return whether it is.

    `entry` is the item of the service's `volumes` that mounts the socket, and `target` is its path in the
    container. The warnings have the key "", which stands for that item as a whole.
    """
    routing, model = service.stack.routing, service.keys.peek_all()
    is_reader = service.name in routing.readers
    program = program_of(model)
    if target == "/tmp/docker.sock" and (not program or "nginx" in program):
        # People build their own nginx-proxy, which expects the socket at this path.
        program = "nginx-proxy"
    if is_reader:
        if service.annotations.setdefault(docker_view.DOCKER_SOCKET, target) != target:
            raise entry.error("", "a service can mount the cluster's docker.sock only once")
        service.pod["serviceAccountName"] = docker_view.account_name(service.stack.name)
    if replacement := replacement_for(program):
        entry.lose("", f"{OF_THE_VIEW if is_reader else _OF_ONE_MACHINE}; {replacement}")
    elif is_reader and needs_engine(program):
        entry.lose("", f"{OF_THE_VIEW}; name only the other services in --docker-socket cluster=SERVICE,...")
    elif not is_reader:
        _note_machine_socket(service, entry, program)
    elif not _needs_only_view(service.name, model) and service.name not in routing.proxy_services:
        entry.note("", OF_THE_VIEW)
    return is_reader


def _note_machine_socket(service: Service, entry: Keys, program: str) -> None:
    """Warn that the machine's Docker shows less than it did. That is no loss if one machine is enough."""
    advice = "a program that only reads labels sees all stacks with --docker-socket cluster"
    if _COLLECTORS.fullmatch(program):
        advice = _RUN_EVERYWHERE
    is_one_machine_enough = service.deploy.peek("mode") == "global" or _RUNNERS.fullmatch(program)
    # The machine's Docker lists the containers of pods without their labels and networks.
    needs_labels = is_caddy_proxy(service.name, service.keys.peek_all())
    warn = entry.note if is_one_machine_enough and not needs_labels else entry.lose
    warn("", f"{_OF_ONE_MACHINE}; {advice}")


def note_socket_folder(service: Service) -> None:
    """Warn of a program that gets the socket with its whole folder, and needs more than it offers."""
    keys = service.keys
    folders = {str(each.get("source")).rstrip("/") for each in keys.peek("volumes") or ()}
    if folders.isdisjoint(("/run", "/var/run")):
        return
    program = program_of(keys.peek_all())
    if replacement := replacement_for(program):
        keys.lose("volumes", f"{_OF_ONE_MACHINE}; {replacement}")
    elif _COLLECTORS.fullmatch(program) and service.deploy.peek("mode") != "global":
        keys.lose("volumes", f"{_OF_ONE_MACHINE}; {_RUN_EVERYWHERE}")


def note_unread_labels(service: Service) -> None:
    """Warn of labels that ask a program for work, such as a scheduled command, which it cannot do here.

    That program may be in another stack, whose own loss does not say which services it concerns.
    """
    labels = [*(service.keys.peek("labels") or ()), *(service.deploy.peek("labels") or ())]
    for program, pattern in _ORDERS.items():
        if any(map(pattern.fullmatch, labels)):
            service.keys.lose("labels", f"{program} cannot act on these labels; {replacement_for(program)}")


def add_grant(stack: Stack, origin: Keys) -> None:
    """Add the ServiceAccount that reads the view, and the binding that allows it to."""
    account, group = docker_view.account_name(stack.name), "rbac.authorization.k8s.io"
    stack.add("v1/ServiceAccount", account, {"automountServiceAccountToken": False}, origin)
    binding = {
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": docker_view.ROLE},
        "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": stack.namespace}],
    }
    name = docker_view.binding_name(stack.namespace, stack.name)
    # The empty namespace replaces that of the stack, because this kind has none.
    stack.add(f"{group}/v1/ClusterRoleBinding", name, binding, origin, {"namespace": ""})
