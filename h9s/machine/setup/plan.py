"""Decides what `h9s setup` does on each machine, and describes that. Pure.

The machines form one cluster: the one that some of them already belong to, or else a new one. A machine that
is set up is never changed.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from h9s.api.volumes.replication import CLASS as REPLICATED
from h9s.errors import RefusedError, UsageError
from h9s.machine.bundle import ARCHITECTURES
from h9s.machine.identity import SERVER, WORKER, Role, require_valid_name
from h9s.machine.installation import NEWEST_PYTHON, OLDEST_PYTHON, Installation
from h9s.machine.launchers import SYSTEM_PYTHON
from h9s.machine.setup.facts import Facts
from h9s.machine.setup.packages import Program, missing_programs
from h9s.machine_parts.layout import Layout
from h9s.virtual_ip.address_check import subnet_error

#: Docker, Python and h9s take about 0.7 GiB, and a new server needs half a GiB more.
_NEEDED_GIB = 2
_PYTHONS = "Python {}.{} to {}.{}".format(*OLDEST_PYTHON, *NEWEST_PYTHON)
#: Only the first server is given these options. The others get the rest too, so that a server which cannot
#: use one of them is refused. The values say how to change an existing cluster.
_OF_THE_CLUSTER = {
    "transport": "change the transport with `howbectl edit clusternetwork cluster`",
    "default-storage": "run `h9s server --install --default-storage {}` on a server",
}


@dataclass(frozen=True)
class Request:
    """What the user asks for. `version` and `digest` are those of the wheel to install."""

    servers: tuple[str, ...]
    workers: tuple[str, ...]
    version: str
    digest: str
    #: Options of `h9s server` by name, without the dashes. A flag has the value True.
    options: Mapping[str, str | bool] = field(default_factory=dict)

    def server_arguments(self, *, is_first: bool) -> list[str]:
        """Return the options as arguments for the server that creates the cluster, or for one that joins."""
        names = [name for name in self.options if is_first or name not in _OF_THE_CLUSTER]
        return [_as_argument(name, self.options[name]) for name in names]


def _as_argument(name: str, value: str | bool) -> str:
    return f"--{name}" if value is True else f"--{name}={value}"


@dataclass(frozen=True)
class NewMachine:
    """A machine that is not set up yet, and what it lacks."""

    facts: Facts
    role: Role
    packages: tuple[str, ...] = ()
    #: Optional programs that h9s cannot install, because it does not know the distribution.
    left_out: tuple[Program, ...] = ()
    needs_h9s: bool = True

    @property
    def runs_pods(self) -> bool:
        """Whether it will be a node."""
        return _runs_pods(self.facts, self.role)

    @property
    def needs_packages(self) -> bool:
        """Whether the package manager has work to do."""
        system = self.facts.system
        return bool(self.packages) or (system.is_known and system.has_unconfigured_packages)


@dataclass(frozen=True)
class Plan:
    """`members` are the machines that are set up already."""

    request: Request
    members: tuple[Facts, ...]
    new: tuple[NewMachine, ...]

    @property
    def known_server(self) -> Facts | None:
        """A server that is set up, which the new machines join. None if the cluster is yet to be created."""
        return next((each for each in self.members if each.role == SERVER), None)


def make_plan(request: Request, machines: Sequence[Facts]) -> Plan:
    """Return the plan. Raises RefusedError with everything that stands against it."""
    members = tuple(each for each in machines if each.is_set_up)
    # A new server inherits the Ingress from its cluster.
    has_ingress = "ingress" in request.options or any(
        each.role == SERVER and each.configuration.get("ingress") for each in members
    )
    new = []
    problems = [*_conflicts(machines), *_other_cluster_options(members, request)]
    for facts in machines:
        role: Role = SERVER if facts.destination in request.servers else WORKER
        found = list(_wrong_role(facts, role))
        if facts.is_set_up:
            if facts.role == SERVER:
                found += _other_options(facts, request)
        else:
            runs_pods = _runs_pods(facts, role)
            runs_ingress = (role == SERVER and has_ingress) or bool(facts.configuration.get("ingress"))
            programs = missing_programs(facts.system, has_ingress=runs_ingress) if runs_pods else []
            found += [*_unsuitable(facts), *_missing_by_hand(facts, programs)]
            if role == SERVER:
                found += _wrong_virtual_address(facts, request)
            if runs_pods:
                found += _unsuitable_for_pods(facts, runs_ingress=runs_ingress)
            new.append(_new_machine(facts, role, programs, digest=request.digest))
        problems += [f"{facts.destination}: {problem}" for problem in found]
    plan = Plan(request, members, tuple(new))
    server = plan.known_server
    if server is not None and new and server.version != request.version:
        problems.append(
            f"{server.destination} runs h9s {server.version}, but this computer has {request.version}, which "
            "the new machines would get: run this command with the cluster's version, or upgrade the cluster"
        )
    refuse(problems)
    return plan


def refuse(problems: Sequence[str]) -> None:
    """Raise RefusedError if there are problems."""
    if problems:
        lines = (f"  - {problem}".replace("\n", "\n    ") for problem in problems)
        raise RefusedError("\n".join(["nothing was changed, because of these problems:", *lines]))


def _runs_pods(facts: Facts, role: Role) -> bool:
    return role == WORKER or facts.configuration.get("worker") is not False


def _new_machine(facts: Facts, role: Role, programs: Sequence[Program], *, digest: str) -> NewMachine:
    # A machine whose joining was interrupted keeps the version that has written its files.
    needs_h9s = facts.digest != digest and not facts.role
    if not facts.system.is_known:
        return NewMachine(facts, role, left_out=tuple(programs), needs_h9s=needs_h9s)
    packages = [program.package for program in programs]
    python = facts.python
    if needs_h9s and (python is None or not python.has_venv):
        name = SYSTEM_PYTHON.name if python is None else python.path.rpartition("/")[2]
        packages.insert(0, f"{name}-venv")
    return NewMachine(facts, role, tuple(packages), needs_h9s=needs_h9s)


def _conflicts(machines: Sequence[Facts]) -> Iterator[str]:
    """Yield what keeps these machines from being one cluster."""
    same_machines = _sharing(machines, lambda each: each.boot_id)
    for group in same_machines:
        yield f"{_names(group)} are the same machine"
    for group in _sharing(machines, lambda each: each.node_name):
        if group not in same_machines:
            yield (
                f"{_names(group)} have the same name, {group[0].node_name}: give each its own with "
                "`hostnamectl set-hostname NAME`"
            )
    in_a_cluster = [each for each in machines if each.cluster_id]
    if len({each.cluster_id for each in in_a_cluster}) > 1:
        clusters = ", ".join(f"{each.destination} to {each.cluster_id}" for each in in_a_cluster)
        yield f"the machines belong to different clusters: {clusters}"
    elif in_a_cluster and all(each.role == WORKER for each in in_a_cluster):
        worker = in_a_cluster[0]
        yield f"{worker.destination} belongs to cluster {worker.cluster_id}: name one of its servers too"


def _sharing(machines: Sequence[Facts], key: Callable[[Facts], str]) -> list[list[Facts]]:
    """Return the groups of machines that have the same key."""
    groups: dict[str, list[Facts]] = {}
    for each in machines:
        groups.setdefault(key(each), []).append(each)
    return [group for group in groups.values() if len(group) > 1]


def _names(machines: Sequence[Facts]) -> str:
    return " and ".join(each.destination for each in machines)


def _wrong_role(facts: Facts, role: Role) -> Iterator[str]:
    if facts.role not in ("", role):
        place = "with --worker" if facts.role == WORKER else "without --worker"
        yield f"it is already a {facts.role}: name it {place}"


def _other_options(server: Facts, request: Request) -> Iterator[str]:
    """Yield a problem if a server that is set up lacks an option that the user asks for."""
    wanted = {name: value for name, value in request.options.items() if name not in _OF_THE_CLUSTER}
    if other := [
        _as_argument(name, value) for name, value in wanted.items() if _setting(server, name) != value
    ]:
        yield (
            f"it is already a server, without {shlex.join(other)}, and this command does not change servers: "
            f"leave that out, or run `h9s server --install {shlex.join(other)}` there"
        )


def _other_cluster_options(members: Sequence[Facts], request: Request) -> Iterator[str]:
    """Yield a problem if the cluster exists, and was not created with an option that the user asks for. Only
    its first server has such an option in its file."""
    servers = [each for each in members if each.role == SERVER]
    for name, remedy in _OF_THE_CLUSTER.items():
        value = request.options.get(name)
        if servers and value and all(_setting(each, name) != value for each in servers):
            yield f"--{name} is only for a new cluster: leave it out, and {remedy.format(value)}"


def _setting(facts: Facts, option: str) -> object:
    """Return the value that a machine's config.yaml has for an option, or None."""
    if option == "transport":
        return (facts.configuration.get("network") or {}).get("transport")
    first, *others = option.split("-")
    return facts.configuration.get(first + "".join(map(str.capitalize, others)))


def _unsuitable(facts: Facts) -> Iterator[str]:
    """Yield what no installation of packages would mend. `h9s server` checks more, once it is installed."""
    if not facts.has_systemd:
        yield "it does not run systemd: install h9s there by hand, and start it with its service manager"
    if facts.architecture not in ARCHITECTURES:
        yield f"it has a system for {facts.architecture}, but h9s needs one for x86-64 or arm64"
    if not facts.role and facts.free_bytes < _NEEDED_GIB << 30:
        yield f"only {facts.free_bytes >> 20} MiB are free in /var/lib, and {_NEEDED_GIB} GiB are needed"
    if facts.python is None and facts.pythons:
        yield no_python(facts)
    try:
        require_valid_name(facts.node_name)
    except UsageError:
        yield (
            f"{facts.node_name!r} cannot be the name of a node: change it with `hostnamectl set-hostname "
            f"NAME`, or set nodeName in {Layout().configuration} there"
        )


def _wrong_virtual_address(facts: Facts, request: Request) -> Iterator[str]:
    """Yield a problem if the address fits none of the machine's interfaces."""
    address = request.options.get("vip")
    if not (isinstance(address, str) and facts.addresses):
        return
    # An address that is wrong even as a floating one, such as the machine's own, gets no hint at the command.
    if error := subnet_error(address, facts.addresses, interface="any interface", is_routed=True):
        yield f"--vip: {error}"
        return
    is_routed = bool(facts.configuration.get("addressCommand"))
    if error := subnet_error(address, facts.addresses, interface="any interface", is_routed=is_routed):
        yield f"--vip: {error}. A floating address needs addressCommand in {Layout().configuration}"


def _unsuitable_for_pods(facts: Facts, *, runs_ingress: bool) -> Iterator[str]:
    if facts.has_docker_snap:
        yield "h9s cannot use Docker's snap: remove it with `snap remove docker`, which deletes its data"
    if not facts.has_memory_cgroup:
        yield (
            "its kernel has no memory cgroup: add `cgroup_enable=memory cgroup_memory=1` to the kernel's "
            "command line, which a Raspberry Pi has in /boot/firmware/cmdline.txt, and reboot"
        )
    # After an interrupted joining, the program that listens is h9s itself.
    if runs_ingress and not facts.role and (taken := sorted(facts.ports & {80, 443})):
        yield f"the Ingress needs port {taken[0]}, which is in use: stop that program, or leave out --ingress"


def no_python(facts: Facts) -> str:
    """Return the problem of a machine that has no Python for h9s."""
    found = " and ".join(sorted({"{}.{}".format(*each.version) for each in facts.pythons})) or "none"
    return f"h9s needs {_PYTHONS} in /usr/bin, and {facts.system.name} has {found}: install one of them"


def _missing_by_hand(facts: Facts, programs: Sequence[Program]) -> Iterator[str]:
    """Yield what to install on a distribution that h9s does not know, unless it has all that is required."""
    if facts.system.is_known:
        return
    required = [each.description for each in programs if not each.is_optional]
    if facts.python is None or not facts.python.has_venv:
        required.insert(0, f"{_PYTHONS}, with its modules venv and ensurepip")
    if required:
        optional = [f"{each.description} (optional)" for each in programs if each.is_optional]
        yield "\n  ".join(
            (
                f"h9s does not know how to install packages on {facts.system.name}. Install these, and run "
                "this command again:",
                *required,
                *optional,
            )
        )


def describe(plan: Plan) -> Iterator[str]:
    """Yield the lines that show the user what will be installed and changed."""
    for each in plan.members:
        yield f"{each.destination} is already a {each.role} of cluster {each.cluster_id}, and stays as it is."
    for machine in plan.new:
        facts = machine.facts
        yield f"{facts.destination} ({facts.system.name}, {facts.architecture})"
        yield from (f"  - {line}" for line in _changes(machine, plan))
    if not plan.new:
        return
    yield (
        "Each new machine runs h9s as a systemd service, turns on Docker's live-restore, and opens the "
        "cluster's ports if it uses ufw or firewalld."
    )
    if plan.known_server is None:
        if "default-storage" not in plan.request.options:
            yield "New volumes will be replicated if the kernels of two machines allow it."
        if (count := len(plan.request.servers)) < 3:
            servers = "one server" if count == 1 else "two servers"
            yield f"With {servers}, the cluster stops if a server fails. Three tolerate the loss of one."


def _changes(machine: NewMachine, plan: Plan) -> Iterator[str]:
    facts, server = machine.facts, plan.known_server
    if machine.needs_packages and facts.system.has_unconfigured_packages:
        yield "finish an interrupted installation of packages"
    if machine.packages:
        yield f"install the packages {' '.join(machine.packages)}"
    for program in machine.left_out:
        yield f"go without {program.description}, which you can install yourself"
    if machine.needs_h9s:
        yield f"install h9s {plan.request.version} in {Installation.folder}"
    cluster = "a new cluster" if server is None else f"cluster {server.cluster_id}"
    arguments = plan.request.server_arguments(is_first=server is None) if machine.role == SERVER else []
    options = f", with {shlex.join(arguments)}" if arguments else ""
    yield f"become the {machine.role} {facts.node_name} of {cluster}{options}"


def choose_first_server(plan: Plan, volume_problems: Mapping[str, str]) -> tuple[NewMachine, str]:
    """Return the server that creates the cluster, and the cluster's default storage class, or "" for the
    usual one. `volume_problems` says by destination why a node cannot keep replicated volumes, with "" if it
    can.

    Unless the user has chosen a class, volumes are replicated if two nodes can keep them. The first server
    must not be a node that cannot, because `h9s server` would refuse that.
    """
    servers = [each for each in plan.new if each.role == SERVER]
    # A server whose set-up was interrupted may have created the cluster already.
    begun = [each for each in servers if each.facts.role]
    unhindered = [each for each in servers if not volume_problems.get(each.facts.destination)]
    first = (begun or unhindered or servers)[0]
    if chosen := plan.request.options.get("default-storage") or _setting(first.facts, "default-storage"):
        return first, str(chosen)
    able = [destination for destination, problem in volume_problems.items() if not problem]
    return first, REPLICATED if first in unhindered and len(able) > 1 else ""
