"""Converts stacks as one deploy after another would, and gives each its verdict.

1. Each stack gets the options with which most of it works. A proxy, or another service that only reads
   labels, gets the cluster's view of Docker's socket. A network that another stack joins is shared.
2. Stacks with a proxy come first, and then those with other readers of labels, because the conversion of the
   remaining stacks depends on them.
3. In that order, each stack is converted. It is refused if that fails, or if an earlier stack has its
   namespace or one of its published ports.
4. The stacks that are not refused are searched for what they share (`sharing.py`).
5. They get a second verdict, on whether they would survive their machine (`survival.py`).

A stack that is not refused either *loses* a function, or *runs*.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence
from dataclasses import dataclass, field

from h9s._pb.docker_view_pb2 import FindProxiesResponse, StackOptions
from h9s._pb.services_pb2 import Service
from h9s.compose import Conversion, Deployed, Project
from h9s.compose.conversion.docker_view_mounts import only_reads_labels
from h9s.compose.conversion.programs import is_caddy_proxy, program_of
from h9s.compose.conversion.traefik.proxy import Proxy, find_proxy, has_socket
from h9s.compose.files import shown
from h9s.errors import H9sError, InvalidError, UsageError
from h9s.stacks.deploying.converting import convert_stack
from h9s.stacks.installation.assumptions import doubts, prerequisites
from h9s.stacks.installation.configuration import read_configuration
from h9s.stacks.installation.dependencies import Call, Member, find_dependencies
from h9s.stacks.installation.docker_names import given_names, prefixed_name
from h9s.stacks.installation.findings import Candidate, Circumstances
from h9s.stacks.installation.namesakes import renaming_losses
from h9s.stacks.installation.search import Found, as_namesakes
from h9s.stacks.installation.sharing import Converted, sharing_losses
from h9s.stacks.installation.survival import Survival, judge_survival
from h9s.stacks.members import Stack, plain_name, service_of
from h9s.stacks.ports import claims

RUNS, LOSES, REFUSED = "runs", "loses", "refused"


@dataclass(eq=False)
class Checked:
    """What would become of a stack if it were deployed."""

    found: Found
    options: StackOptions = field(default_factory=StackOptions)
    conversion: Conversion | None = None
    refusals: list[str] = field(default_factory=list)
    losses: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    prerequisites: list[str] = field(default_factory=list)
    #: The other stacks that it connects to.
    calls: Sequence[Call] = ()
    #: Whether it would survive its machine. This is None if it is refused.
    survival: Survival | None = None

    @property
    def verdict(self) -> str:
        """One of REFUSED, LOSES and RUNS."""
        if self.refusals:
            return REFUSED
        if self.losses:
            return LOSES
        return RUNS

    @property
    def has_named_volumes(self) -> bool:
        """Whether a deploy would create an empty volume in the place of one that Docker has."""
        if self.found.project is None or self.refusals:
            return False
        volumes = (each or {} for each in self.found.project.model["volumes"].values())
        return any(not each.get("external") and not each.get("driver_opts") for each in volumes)

    @property
    def command(self) -> str:
        """The command line of the deploy for which the verdict holds."""
        copying = ["--copy-files", self.options.copied_files] if self.options.copied_files else []
        return shlex.join([*self.deploy_words, *copying, self.found.name])

    @property
    def deploy_words(self) -> list[str]:
        """The words of `command`, without `--copy-files` and the name of the stack."""
        words = ["howbectl", "stack", "deploy", *self.found.arguments]
        if self.options.docker_socket:
            words += ["--docker-socket", self.options.docker_socket]
        if self.options.shared_networks:
            words += ["--share-networks", self.options.shared_networks]
        return words


@dataclass(frozen=True)
class _SocketUse:
    """What the services of a stack want of Docker's socket."""

    #: Whether one of them is a Traefik, and whether one is a caddy-docker-proxy.
    has_traefik: bool = False
    has_caddy: bool = False
    #: The services that mount the socket.
    mounting: Sequence[str] = ()
    #: Those of them that only read labels, and so work with the cluster's view.
    readers: Sequence[str] = ()

    @property
    def has_proxy(self) -> bool:
        """Whether one of them is a proxy. A proxy may also reach Docker without mounting the socket."""
        return self.has_traefik or self.has_caddy

    @property
    def option(self) -> str:
        """The value of `--docker-socket`, or "" if the stack needs none."""
        if self.readers and self.readers != self.mounting:
            return f"cluster={','.join(self.readers)}"
        if self.readers or self.has_proxy:
            return "cluster"
        return ""

    @property
    def rank(self) -> int:
        """The place of the stack in the order of deploys. The lowest comes first."""
        if self.has_proxy and self.readers:
            return 0
        if self.has_proxy:
            return 1
        if self.readers:
            return 2
        return 3


def check_installation(found: Sequence[Found], circumstances: Circumstances | None = None) -> list[Checked]:
    """Return what would become of each stack, in the order in which to deploy them."""
    stacks = [Checked(each, refusals=each.problem.splitlines()) for each in found]
    circumstances = circumstances or Circumstances()
    joined_networks = _joined_networks(found)
    socket_uses = {}
    for stack in stacks:
        if copied_files := circumstances.copied_files.get(stack.found.name):
            stack.options.copied_files = ",".join(copied_files)
        socket_uses[stack] = _choose_options(stack, joined_networks)

    in_order = sorted(stacks, key=lambda stack: socket_uses[stack].rank)
    cluster = _Cluster()
    for stack in in_order:
        if stack.found.project is None or stack.refusals:
            continue
        try:
            cluster.deploy(stack, stack.found.project)
        except (InvalidError, UsageError) as error:
            _refuse(stack, error)
            if socket_uses[stack].has_traefik:
                cluster.assume_proxy()
            if socket_uses[stack].has_caddy:
                cluster.assume_reader()

    _add_sharing_losses(stacks)
    _add_survival(stacks, circumstances)
    return in_order


def member_of(name: str, project: Project) -> Member:
    """Return a stack as `find_dependencies` takes it. This reads the configuration files that it mounts."""
    try:
        traefik = find_proxy(project, has_routers=False, is_assumed=True)
    except InvalidError:
        # The check refuses such a stack, and says why. Others still need its Traefik.
        traefik = Proxy(
            [each for each, service in project.services.items() if program_of(service) == "traefik"]
        )
    return Member(name, project, read_configuration(project), traefik)


def _refuse(stack: Checked, error: H9sError) -> None:
    stack.refusals += error.message.splitlines()


def _joined_networks(found: Sequence[Found]) -> set[str]:
    """Return Docker's names of the networks that any stack joins by such a name."""
    names: set[str] = set()
    for each in found:
        if each.project is not None:
            names.update(given_names(each.project, "networks").values())
    return names


def _choose_options(stack: Checked, joined_networks: set[str]) -> _SocketUse:
    """Set the options of a stack, and return its use of the socket.

    The stack is refused instead if the configuration of its proxy cannot be read.
    """
    project = stack.found.project
    if project is None:
        return _SocketUse()
    try:
        socket_use = _socket_use(project)
    except InvalidError as error:
        _refuse(stack, error)
        return _SocketUse()
    if socket_use.option:
        stack.options.docker_socket = socket_use.option
    private = {"default", *project.model["networks"]} - set(given_names(project, "networks"))
    shared = sorted(key for key in private if prefixed_name(stack.found.name, key) in joined_networks)
    if shared:
        stack.options.shared_networks = ",".join(shared)
    return socket_use


def _socket_use(project: Project) -> _SocketUse:
    proxies = find_proxy(project, has_routers=False, is_assumed=True).names
    mounting = [name for name, service in project.services.items() if has_socket(service)]
    readers = [
        name for name in mounting if name in proxies or only_reads_labels(name, project.services[name])
    ]
    has_caddy = any(is_caddy_proxy(name, service) for name, service in project.services.items())
    return _SocketUse(has_traefik=bool(proxies), has_caddy=has_caddy, mounting=mounting, readers=readers)


class _Cluster:
    """What a cluster would know after the deploys so far."""

    def __init__(self) -> None:
        self._surroundings = FindProxiesResponse()
        self._stack_by_namespace: dict[str, Found] = {}
        #: The name of the stack that has each published port.
        self._stack_by_port: dict[str, str] = {}

    def assume_proxy(self) -> None:
        """Judge the later stacks as if a proxy that is refused had been fixed."""
        self._surroundings.proxies.append(Proxy().running())

    def assume_reader(self) -> None:
        """Judge the later stacks as if a reader of labels that is refused had been fixed."""
        self._surroundings.has_readers = True

    def deploy(self, checked: Checked, project: Project) -> None:
        """Convert a stack, and put the results into `checked`. Raises InvalidError and UsageError."""
        stack = Stack(checked.found.name, plain_name(checked.found.name))
        self._take_namespace(stack, checked.found)

        self._surroundings.options.CopyFrom(checked.options)
        deployed = Deployed(surroundings=self._surroundings)
        conversion = convert_stack(stack, project, deployed).conversion
        checked.conversion = conversion
        checked.losses = list(conversion.losses)
        checked.notes = conversion.notes
        checked.notes += doubts(project)
        checked.prerequisites += prerequisites(project, stack, conversion.folders)

        self._take_ports(stack, conversion)
        if checked.options.docker_socket:
            self._surroundings.has_readers = True
        if conversion.record.HasField("proxy"):
            self._surroundings.proxies.add(stack=stack.name).MergeFrom(conversion.record.proxy)

    def _take_namespace(self, stack: Stack, found: Found) -> None:
        other = self._stack_by_namespace.get(stack.namespace)
        if other is not None:
            raise InvalidError(
                f"{shown(other.files[0])} is the stack {other.name} too: deploy only one, or give"
                f" {shown(found.files[0])} another name"
            )
        self._stack_by_namespace[stack.namespace] = found

    def _take_ports(self, stack: Stack, conversion: Conversion) -> None:
        """Take all the ports that a stack publishes, or none if another stack has one of them."""
        service_by_port = {}
        for each in conversion.objects:
            if isinstance(each, Service):
                for port in claims(each):
                    service_by_port[port] = service_of(each)
        for port, service in service_by_port.items():
            if port in self._stack_by_port:
                raise InvalidError(
                    f"service {service} cannot publish port {port}: stack {self._stack_by_port[port]} has it"
                    " on all nodes; publish another one, or give load balancers a pool of addresses"
                )
        for port in service_by_port:
            self._stack_by_port[port] = stack.name


def _add_sharing_losses(stacks: Sequence[Checked]) -> None:
    accepted = {stack.found.name: stack for stack in stacks if not stack.refusals}
    converted = []
    for name, stack in accepted.items():
        if stack.found.project is not None and stack.conversion is not None:
            converted.append(Converted(name, stack.found.project, stack.conversion.objects))
    for loss in sharing_losses(converted):
        accepted[loss.stack].losses.append(loss.text)

    found = [stack.found for stack in stacks]
    new_names = {os.path.abspath(each.files[0]): each.name for each in found if each.former_name}
    if new_names:
        for loss in renaming_losses(as_namesakes(found), new_names):
            if loss.stack in accepted:
                accepted[loss.stack].losses.append(loss.text)


def _add_survival(stacks: Sequence[Checked], circumstances: Circumstances) -> None:
    # If a caller has given two stacks one name, the second is refused, and so is left out here.
    by_name: dict[str, Checked] = {}
    members = {}
    for stack in stacks:
        if stack.found.project is not None and stack.found.name not in by_name:
            by_name[stack.found.name] = stack
            members[stack.found.name] = member_of(stack.found.name, stack.found.project)
    dependencies = find_dependencies(list(members.values()))

    candidates = []
    for name, stack in by_name.items():
        stack.calls = dependencies.calls[name]
        if stack.conversion is not None and not stack.refusals:
            deployed = Stack(name, plain_name(name))
            candidates.append(
                Candidate(deployed, members[name], stack.conversion.objects, stack.deploy_words)
            )
    for name, survival in judge_survival(candidates, dependencies.needs, circumstances).items():
        by_name[name].survival = survival
