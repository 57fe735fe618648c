"""Converts stacks as one deploy after another would, and looks for what they need of each other."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from h9s._pb.docker_view_pb2 import FindProxiesResponse, StackOptions
from h9s._pb.services_pb2 import Service
from h9s.api.stacks import stack_labels
from h9s.api.stacks.stack_names import SHARED_NETWORK
from h9s.compose import Conversion, Deployed, Project, convert
from h9s.compose.conversion.docker_view_mounts import only_reads_labels
from h9s.compose.conversion.traefik.proxy import Proxy, find_proxy, has_socket
from h9s.compose.files import shown
from h9s.errors import InvalidError, UsageError
from h9s.stacks.installation.assumptions import doubts, prerequisites
from h9s.stacks.installation.search import Found
from h9s.stacks.members import Stack, Workload, plain_name, service_of
from h9s.stacks.ports import claims

RUNS, LOSES, REFUSED = "runs", "loses", "refused"


@dataclass(eq=False)
class Checked:
    """What would become of a stack."""

    found: Found
    options: StackOptions = field(default_factory=StackOptions)
    conversion: Conversion | None = None
    refusals: list[str] = field(default_factory=list)
    losses: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    prerequisites: list[str] = field(default_factory=list)

    @property
    def verdict(self) -> str:
        return REFUSED if self.refusals else LOSES if self.losses else RUNS

    @property
    def command(self) -> str:
        """The deploy for which the verdict holds."""
        chosen = {
            "--docker-socket": self.options.docker_socket,
            "--share-networks": self.options.shared_networks,
        }
        options = (word for pair in chosen.items() if pair[1] for word in pair)
        return shlex.join(["howbectl", "stack", "deploy", *self.found.arguments, *options, self.found.name])


def check_installation(found: Sequence[Found]) -> list[Checked]:
    """Return the stacks in the order to deploy them: those that read the cluster's view come first."""
    results = [Checked(each, refusals=each.problem.splitlines()) for each in found]
    projects = {each: each.found.project for each in results if each.found.project is not None}
    joined = {name for project in projects.values() for name in _given_names(project, "networks").values()}
    ranks = {}
    for each, project in projects.items():
        try:
            ranks[each] = _choose_options(each, project, joined)
        except InvalidError as error:
            each.refusals += error.message.splitlines()
    results.sort(key=lambda each: ranks.get(each, (True, True)))
    cluster = _Cluster()
    for each in (it for it in results if not it.refusals):
        try:
            cluster.deploy(each, projects[each])
        except (InvalidError, UsageError) as error:
            if not ranks[each][0]:
                cluster.assume_proxy()
            each.refusals += error.message.splitlines()
    deployed = {each: project for each, project in projects.items() if not each.refusals}
    _check_names(deployed)
    _check_volumes(deployed)
    _check_folders(deployed)
    return results


def _given_names(project: Project, section: str) -> dict[str, str]:
    """Return Docker's names of the networks or volumes that do not get the stack's name in front."""
    entries = ((key, entry or {}) for key, entry in project.model[section].items())
    return {key: entry.get("name", key) for key, entry in entries if entry.get("external") or "name" in entry}


def _choose_options(stack: Checked, project: Project, joined: set[str]) -> tuple[bool, bool]:
    """Set the options with which most of the stack works. Returns its place in the order of deploys."""
    proxies = find_proxy(project, has_routers=False, is_assumed=True).names
    mounting = [name for name, service in project.services.items() if has_socket(service)]
    readers = [name for name in mounting if name in proxies or only_reads_labels(project.services[name])]
    if proxies or readers:
        stack.options.docker_socket = (
            "cluster" if readers in (mounting, []) else f"cluster={','.join(readers)}"
        )
    private = {"default", *project.model["networks"]} - _given_names(project, "networks").keys()
    if shared := sorted(name for name in private if f"{stack.found.name.lower()}_{name}" in joined):
        stack.options.shared_networks = ",".join(shared)
    return not proxies, not readers


class _Cluster:
    """What the stacks so far would have stored."""

    def __init__(self) -> None:
        self._around = FindProxiesResponse()
        self._namespaces: dict[str, Found] = {}
        self._ports: dict[str, str] = {}

    def assume_proxy(self) -> None:
        """Judge the other stacks as if a proxy that is refused had been fixed."""
        self._around.proxies.append(Proxy().running())

    def deploy(self, checked: Checked, project: Project) -> None:
        stack = Stack(checked.found.name, plain_name(checked.found.name))
        if (other := self._namespaces.setdefault(stack.namespace, checked.found)) is not checked.found:
            raise InvalidError(
                f"{shown(other.files[0])} is the stack {other.name} too: deploy only one, or give"
                f" {shown(checked.found.files[0])} another name"
            )
        self._around.options.CopyFrom(checked.options)
        made = convert(
            project, stack=stack.name, namespace=stack.namespace, deployed=Deployed(surroundings=self._around)
        )
        checked.conversion, checked.losses, checked.notes = made, list(made.losses), made.notes
        checked.notes += doubts(project, made.objects)
        checked.prerequisites += prerequisites(project, stack, made.folders)
        ports = {
            port: service_of(it) for it in made.objects if isinstance(it, Service) for port in claims(it)
        }
        if taken := next((each for each in ports if each in self._ports), ""):
            raise InvalidError(
                f"service {ports[taken]} cannot publish port {taken}: stack {self._ports[taken]} has it on"
                " all nodes; publish another one, or give load balancers a pool of addresses"
            )
        self._ports |= dict.fromkeys(ports, stack.name)
        self._around.has_readers |= bool(checked.options.docker_socket)
        if made.record.HasField("proxy"):
            self._around.proxies.add(stack=stack.name).MergeFrom(made.record.proxy)


def _names(stack: Checked) -> Iterator[tuple[str, set[str], set[str]]]:
    """Yield each service, its names, and the labels of its shared networks."""
    objects = stack.conversion.objects if stack.conversion else []
    labels = {service_of(it): it.spec.template.metadata.labels for it in objects if isinstance(it, Workload)}
    for each in objects:
        if isinstance(each, Service) and stack_labels.has_all_ports(each):
            own = labels[each.spec.selector[stack_labels.SERVICE_LABEL]]
            networks = {label for label in own if label.startswith(SHARED_NETWORK)}
            yield service_of(each), {each.metadata.name, *stack_labels.aliases(each)}, networks


def _check_names(deployed: dict[Checked, Project]) -> None:
    """Docker picks one of the containers with a name, but here an ambiguous name does not resolve."""
    owners: dict[tuple[str, str], set[str]] = {}
    for stack in deployed:
        for _, names, networks in _names(stack):
            for key in ((name, network) for name in names for network in networks):
                owners.setdefault(key, set()).add(stack.found.name)
    for stack, project in deployed.items():
        own = {name for _, names, _ in _names(stack) for name in names}
        for service, _, networks in _names(stack):
            for name in sorted(_hosts(project, service) - own):
                if len(others := {it for network in networks for it in owners.get((name, network), ())}) > 1:
                    text = (
                        f"the name {name} does not resolve, since the stacks {', '.join(sorted(others))} all"
                        " have it: write SERVICE.STACK"
                    )
                    stack.losses.append(project.places.describe(("services", service), text))


def _hosts(project: Project, name: str) -> set[str]:
    """Return what looks like a host name in a service's variables, labels and command."""
    service = project.services.get(name, {})
    settings = (
        pair for key in ("file_variables", "environment", "labels") for pair in service.get(key, {}).items()
    )
    text = " ".join([*(f"{key}={value}" for key, value in settings), *(service.get("command") or ())]).lower()
    return {
        *re.findall(r"(?://|@|(?:host|hostname|server|addr|address)=)([\w.-]+)", text),
        *re.findall(r"[ =,]([\w.-]+):[0-9]", text),
    }


def _check_volumes(deployed: dict[Checked, Project]) -> None:
    """In Docker, stacks share a volume by its name. Claims of two namespaces are two volumes."""
    users: dict[str, dict[Checked, str]] = {}
    for stack, project in deployed.items():
        given = _given_names(project, "volumes")
        mounts = (each for service in project.services.values() for each in service.get("volumes", ()))
        for key in {each["source"] for each in mounts if each["type"] == "volume" and each.get("source")}:
            users.setdefault(given.get(key, f"{stack.found.name.lower()}_{key}"), {})[stack] = key
    for name, sharing in sorted(users.items()):
        for stack, key in sharing.items() if len(sharing) > 1 else ():
            # A device is the same folder or share for all.
            if "device" not in ((deployed[stack].model["volumes"][key] or {}).get("driver_opts") or {}):
                others = ", ".join(each.found.name for each in sharing if each is not stack)
                text = (
                    f"the volume {name} is not shared with {others}: let them all mount a host folder, or an"
                    " NFS or SMB share"
                )
                stack.losses.append(deployed[stack].places.describe(("volumes", key), text))


def _check_folders(deployed: dict[Checked, Project]) -> None:
    """Each stack gets its own copy of a relative folder, so it misses what another one writes there."""
    binds = [
        (stack, name, Path(entry["source"]), not entry.get("read_only"))
        for stack, project in deployed.items()
        for name, service in project.services.items()
        for entry in service.get("volumes", ())
        if entry.get("local")
    ]
    at: dict[Path, set[Checked]] = {}
    below: dict[Path, set[Checked]] = {}
    for stack, _, path, _ in (each for each in binds if each[3]):
        at.setdefault(path, set()).add(stack)
        for folder in path.parents:
            below.setdefault(folder, set()).add(stack)
    for stack, name, path, _ in binds:
        # The owner of a folder loses nothing to a stack that mounts everything, such as an editor.
        is_own = path.is_relative_to(deployed[stack].directory)
        around = (path,) if is_own else (path, *path.parents)
        if writers := below.get(path, set()).union(*(at.get(each, ()) for each in around)) - {stack}:
            others = ", ".join(sorted(each.found.name for each in writers))
            text = (
                f"it gets a copy of {shown(path)}, without later changes by {others}: let them all mount it"
                " by an absolute path, or use an NFS or SMB share"
            )
            stack.losses.append(deployed[stack].places.describe(("services", name, "volumes"), text))
