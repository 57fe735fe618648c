"""Handles services that mount Docker's socket, and warns of what they cannot do with it.

Such a service gets either the Docker of its own machine, or the cluster's *view*: a read-only imitation of
Docker's API that lists the services of all stacks. `--docker-socket` chooses which.
"""

from __future__ import annotations

import re

from h9s.api.stacks import docker_view
from h9s.compose.conversion.context import Service, Stack
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.traefik.proxy import has_socket
from h9s.compose.project import Model

#: Names of images whose programs need no more than the view, or only forward requests to it.
_LABEL_READERS = re.compile(r"traefik|prometheus|vmagent|victoria-metrics|(docker-)?socket-proxy")
#: Programs that are there to read labels, but may ask for more, such as statistics.
_DASHBOARDS = re.compile(r"glance|homepage|flame|autokuma|tinyauth")
#: Programs that start containers of their own, for which any Docker will do.
_RUNNERS = re.compile(r"(.*[-_])?runner(-docker)?|woodpecker-agent|jenkins")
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
}
_OF_THE_VIEW = (
    "the cluster's docker.sock only lists containers: it has no logs or statistics, and cannot change "
    "anything"
)
_OF_ONE_MACHINE = (
    "this Docker knows only the containers of the pod's machine, and knows nothing about services"
)


def only_reads_labels(service: Model) -> bool:
    """Return whether the service mounts the socket, and its image is known to read labels with it."""
    program = _program(service.get("image"))
    return has_socket(service) and any(each.fullmatch(program) for each in (_LABEL_READERS, _DASHBOARDS))


def convert_socket(service: Service, entry: Keys, target: str) -> bool:
    """Mount the cluster's view of Docker if the service is chosen for that, and return whether it is.

    `entry` is the item of the service's `volumes` that mounts the socket, and `target` is its path in the
    container. The warnings have the key "", which stands for that item as a whole.
    """
    is_reader = service.name in service.stack.routing.readers
    program = _program(service.keys.peek("image"))
    if is_reader:
        if service.annotations.setdefault(docker_view.DOCKER_SOCKET, target) != target:
            raise entry.error("", "a service can mount the cluster's docker.sock only once")
        service.pod["serviceAccountName"] = docker_view.account_name(service.stack.name)
    if replacement := _replacement(program):
        entry.lose("", f"{_OF_THE_VIEW if is_reader else _OF_ONE_MACHINE}; {replacement}")
    elif is_reader and _RUNNERS.fullmatch(program):
        entry.lose("", f"{_OF_THE_VIEW}; name only the other services in --docker-socket cluster=SERVICE,...")
    elif not is_reader:
        is_one_machine_enough = service.deploy.peek("mode") == "global" or _RUNNERS.fullmatch(program)
        warn = entry.note if is_one_machine_enough else entry.lose
        warn(
            "",
            f"{_OF_ONE_MACHINE}; a program that only reads labels sees all stacks with --docker-socket"
            " cluster",
        )
    elif not _LABEL_READERS.fullmatch(program) and service.name not in service.stack.routing.proxy_services:
        entry.note("", _OF_THE_VIEW)
    return is_reader


def note_remote_engine(service: Service) -> None:
    """Warn of a program that reaches Docker through another service or a folder, and needs more than the
    machine's Docker or the view offers."""
    keys = service.keys
    given = [*(keys.peek("command") or ()), *(keys.peek("environment") or {}).values()]
    program = _program(keys.peek("image"))
    folders = {str(each.get("source")).rstrip("/") for each in keys.peek("volumes") or ()}
    if folders & {"/run", "/var/run"} and (replacement := _replacement(program)):
        keys.lose("volumes", f"{_OF_ONE_MACHINE}; {replacement}")
    # 2375 is the TCP port of Docker's API, which socket proxies offer.
    if not any(":2375" in str(each) for each in given):
        return
    if replacement := _replacement(program):
        keys.lose("image", f"it cannot manage the cluster's containers through Docker's API; {replacement}")
    elif (
        service.stack.routing.is_viewed
        and not _LABEL_READERS.fullmatch(program)
        and service.name not in service.stack.routing.own.names
    ):
        keys.note("image", f"if it reaches Docker through a socket proxy: {_OF_THE_VIEW}")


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


def _program(image: str | None) -> str:
    """Return the name of an image without its registry, path, tag and digest."""
    return re.split("[:@]", (image or "").rpartition("/")[2])[0]


def _replacement(program: str) -> str:
    """Return the advice on what does the program's work in h9s, or "" if there is none."""
    return next((text for pattern, text in _REPLACEMENTS.items() if re.fullmatch(pattern, program)), "")
