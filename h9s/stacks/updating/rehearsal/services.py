"""Which services a rehearsal starts, and which hosts they name. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Container, Pod, PodSpec
from h9s._pb.services_pb2 import Service
from h9s.api import conditions
from h9s.api.kinds import ApiObject
from h9s.api.stacks import stack_labels
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.workloads import pods
from h9s.stacks.members import Workload, service_of, services_in
from h9s.stacks.updating.update import Update

_PROGRAMS = (
    "postgres|postgresql|pgsql|mysql|mariadb|mssql|sqlserver|mongo|mongodb|redis|rediss|valkey|memcached"
    "|amqp|amqps|rabbitmq|kafka|nats|mqtt|mqtts|clickhouse|elasticsearch|opensearch|influxdb|cassandra"
)
#: Finds the host in the URL of a database or broker, such as `postgresql+asyncpg://user:password@db/shop`.
_URL = re.compile(rf"\b(?:{_PROGRAMS})(?:\+\w{{1,20}})?://(?:[^\s/]*@)?([\w.-]*)", re.IGNORECASE)
#: Matches the names of variables that have such a host, such as `WORDPRESS_DB_HOST` and `PGHOST`.
_HOST_VARIABLE = re.compile(
    rf"(?:.*[_.])?(?:{_PROGRAMS}|db|database|pg|broker)[_.]{{0,2}}(?:host|hostname|server|addr|address)",
    re.IGNORECASE,
)
#: Matches a value that is a host, with or without a port. The path of a socket is none.
_HOST = re.compile(r"(\w[\w.-]*)(?::[0-9]+)?")


class NamedHost(NamedTuple):
    """A database or broker that a service is set up to call. `place` says where, without the value."""

    place: str
    host: str


@dataclass(frozen=True)
class RehearsedService:
    """A service that the rehearsal starts."""

    #: Its workload as the update would store it.
    workload: Workload
    #: Whether the update gives it new pods.
    is_renewed: bool
    #: The other rehearsed services that it waits for or names as a host, also by way of further ones.
    needs: frozenset[str] = frozenset()
    #: The databases and brokers that it names, and that are not in the stack.
    outside_hosts: Sequence[NamedHost] = ()
    #: Whether it is a Job that has to complete. A one-off service that runs as a server does not.
    is_task: bool = False
    #: Whether it is no Job, and has a ready pod in the real stack. Such a service is not expected to end.
    is_serving: bool = False

    @property
    def name(self) -> str:
        return service_of(self.workload)

    @property
    def spec(self) -> PodSpec:
        return self.workload.spec.template.spec


def workloads_to_start(update: Update) -> list[Workload]:
    """Return the workloads that would run after the update, without those that the file leaves out."""
    chosen = []
    for each in update.members_after:
        if not isinstance(each, Workload) or is_stopped(each):
            continue
        has_no_pods = getattr(each.spec, "replicas", getattr(each.spec, "parallelism", 1)) == 0
        # A finished Job that the update leaves alone has done its work on the data already.
        is_done = _has_finished(each) and not _is_renewed(each, update)
        if not has_no_pods and not is_done and services_in(each).isdisjoint(update.policy.unrehearsed):
            chosen.append(each)
    return sorted(chosen, key=service_of)


def describe(
    workloads: Sequence[Workload], update: Update, secrets: Mapping[str, Secret]
) -> list[RehearsedService]:
    """Return the services of these workloads. `secrets` are those that their pods use, by name."""
    owners = _services_by_host(update.members_after)
    names = {service_of(each) for each in workloads}
    direct: dict[str, set[str]] = {}
    outside: dict[str, list[NamedHost]] = {}
    for workload in workloads:
        name, template = service_of(workload), workload.spec.template
        hosts = [found for each in containers_of(template.spec) for found in _named_hosts(each, secrets)]
        waits_for = stack_labels.dependencies(Pod(metadata=template.metadata, spec=template.spec))
        direct[name] = {*waits_for, *(owners.get(each.host, "") for each in hosts)} & names
        outside[name] = [each for each in hosts if each.host not in owners and not _is_local(each.host)]
    return [
        RehearsedService(
            each,
            _is_renewed(each, update),
            _all_needs(service_of(each), direct),
            outside[service_of(each)],
            _is_task(each, update),
            _is_serving(each, update),
        )
        for each in workloads
    ]


def containers_of(spec: PodSpec) -> list[Container]:
    """Return the init containers and the main containers."""
    return [*spec.init_containers, *spec.containers]


def is_one_off(workload: Workload) -> bool:
    """Return whether the workload is a Job that may be a server, because its file does not say."""
    return workload.metadata.annotations.get(stack_labels.MODE) == "one-off"


def _is_task(workload: Workload, update: Update) -> bool:
    runs_now = any(service_of(pod) == service_of(workload) and pods.is_active(pod) for pod in update.pods)
    return isinstance(workload, Job) and not (is_one_off(workload) and runs_now)


def _is_serving(workload: Workload, update: Update) -> bool:
    own = (pod for pod in update.pods if service_of(pod) == service_of(workload))
    return not isinstance(workload, Job) and any(pods.is_active(pod) and pods.is_ready(pod) for pod in own)


def _is_renewed(workload: Workload, update: Update) -> bool:
    return any(each.metadata.name == workload.metadata.name for each in update.renewed)


def _has_finished(workload: Workload) -> bool:
    ends = ("Complete", "Failed")
    return isinstance(workload, Job) and any(
        conditions.is_true(workload.status.conditions, it) for it in ends
    )


def _all_needs(name: str, direct: Mapping[str, set[str]]) -> frozenset[str]:
    found: set[str] = set()
    waiting = set(direct[name])
    while waiting:
        found |= waiting
        waiting = {further for each in waiting for further in direct[each]} - found
    return frozenset(found - {name})


def _services_by_host(members: Sequence[ApiObject]) -> dict[str, str]:
    """Return the service that each of the stack's own host names stands for."""
    owners = {}
    for each in members:
        if isinstance(each, Service):
            stack = each.metadata.labels.get(stack_labels.STACK_LABEL, "")
            containers = f"{stack}-{service_of(each)}-1", f"{stack}_{service_of(each)}_1"
            for name in (each.metadata.name, *stack_labels.aliases(each), *containers):
                for host in (name, f"tasks.{name}", f"{name}.{stack}_default"):
                    owners[host.lower()] = each.spec.selector.get(stack_labels.SERVICE_LABEL, "")
    return owners


def _is_local(host: str) -> bool:
    return host in ("", "localhost", "0.0.0.0") or host.startswith("127.")


def _named_hosts(container: Container, secrets: Mapping[str, Secret]) -> Iterator[NamedHost]:
    for name, value in _variables(container, secrets).items():
        hosts = _URL.findall(value)
        if _HOST_VARIABLE.fullmatch(name) and (plain := _HOST.fullmatch(value)):
            hosts.append(plain[1])
        yield from (NamedHost(f"its variable {name}", host.lower()) for host in hosts)
    for word in (*container.command, *container.args):
        yield from (NamedHost("its command", host.lower()) for host in _URL.findall(word))


def _variables(container: Container, secrets: Mapping[str, Secret]) -> dict[str, str]:
    """Return the container's variables, also those whose values are in Secrets."""
    values: dict[str, str] = {}
    for source in container.env_from:
        data = secrets.get(source.secret_ref.name, Secret()).data
        values |= {name: value.decode(errors="replace") for name, value in data.items()}
    for variable in container.env:
        reference = variable.value_from.secret_key_ref
        hidden = secrets.get(reference.name, Secret()).data.get(reference.key, b"")
        values[variable.name] = variable.value or hidden.decode(errors="replace")
    return values
