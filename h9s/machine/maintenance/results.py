"""What a drill watches, what the plan says of it, and how the two compare. Pure.

The *cut* is the time during which the drill disconnects its machine.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.maintenance_pb2 import DrillResult, Maintenance
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.machines.upgrades import NAMESPACE
from h9s.api.network.services import selects_pod
from h9s.api.network.virtual_ips import held_addresses
from h9s.api.objects import controller_of
from h9s.api.stacks import stack_labels
from h9s.api.volumes import replication
from h9s.api.volumes.last_copies import has_data
from h9s.api.workloads import pods
from h9s.diagnosis.rules import listed_objects, top_level
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.verdict import Subject, subject_of
from h9s.diagnosis.workloads import Replicated, pods_of
from h9s.machine.maintenance.observed import WORKLOADS
from h9s.placement.volume_matching import is_only_on
from h9s.presentation import plans

#: The *fate* of an object is what the cut does to it. These go from the best to the worst.
STAYS, PAUSES, DEGRADED, STOPS = FATES = ("Stays", "Pauses", "Degraded", "Stops")
#: Until the cluster has noticed a loss, some requests go to the lost machine. No plan mentions that.
FAILOVER_SECONDS = 20.0
#: An object that does not serve at any time in these last seconds of the cut has the fate `STOPS`.
_END_SECONDS = 5.0


class Presence(NamedTuple):
    """What an object's status says: whether it serves at all, whether it serves without the cut machine, and
    whether it has all its pods without that machine."""

    serves: bool
    serves_without: bool
    is_complete_without: bool = True


class Probe(NamedTuple):
    """A TCP connection, or with a `path` an HTTP request."""

    address: str
    port: int
    host: str = ""
    path: str = ""
    #: A node reaches a LoadBalancer Service without its virtual address, so that is tried separately.
    virtual_address: str = ""

    def __str__(self) -> str:
        if self.path:
            return f"GET {self.host}{self.path} at {self.address}:{self.port}"
        text = f"TCP to {self.address}:{self.port}"
        return f"{text} and {self.virtual_address}" if self.virtual_address else text


class Sample(NamedTuple):
    """One observation, which stands for the `seconds` from the monotonic time `at`."""

    at: float
    seconds: float
    serves: bool
    is_complete: bool = True


@dataclass
class Watched:
    """An object during a drill. One without a probe is judged by its `Presence`, if it has one. `planned` is
    its predicted fate, and `method` tells the user how it is measured."""

    planned: str
    method: str = "status"
    probe: Probe | None = None
    samples: list[Sample] = field(default_factory=list)


def presences(machine: str, snapshot: Snapshot) -> dict[Subject, Presence]:
    """Return the presence of workloads, claims, and Services that have pods but cannot be probed. Call this
    through `Reader.ask`, which reads the objects that `snapshot` is asked for."""
    by_subject = {}
    ready_pods: dict[str, list[Pod]] = defaultdict(list)
    for workload, ready in _workloads(snapshot):
        ready_pods[workload.metadata.namespace] += ready
        others = sum(pod.spec.node_name != machine for pod in ready)
        wanted = getattr(workload.spec, "replicas", 0)
        by_subject[subject_of(workload)] = Presence(bool(ready), others > 0, others >= wanted)
    for service in snapshot.find(Service):
        if _service_probe(service, {}) is None:
            namespace = service.metadata.namespace
            nodes = {
                it.spec.node_name
                for it in ready_pods[namespace]
                if selects_pod(service, namespace, it.metadata.labels)
            }
            if nodes:
                by_subject[subject_of(service)] = Presence(True, nodes != {machine})
    for claim in snapshot.find(PersistentVolumeClaim):
        record = snapshot.get(ReplicatedVolume, "", claim.spec.volume_name)
        if record is not None and has_data(record):
            own = replication.copy_on(record, machine)
            works = record.status.phase != replication.UNAVAILABLE
            # Writes wait for the machine until its copy is recorded as stale.
            waits = record.status.primary == machine or (own is not None and own.state == replication.CURRENT)
            by_subject[subject_of(claim)] = Presence(works, works and not waits)
        elif volume := snapshot.get(PersistentVolume, "", claim.spec.volume_name):
            by_subject[subject_of(claim)] = Presence(
                True, not is_only_on(volume, machine, snapshot.find(Node))
            )
    return by_subject


def _workloads(snapshot: Snapshot) -> Iterator[tuple[Replicated | Pod, list[Pod]]]:
    """Yield each workload that is meant to keep running, with its ready pods."""
    for each in top_level(listed_objects("", snapshot, (*WORKLOADS, "Pod"))):
        if isinstance(each, Replicated):
            yield each, [pod for pod in pods_of(each, snapshot) if pods.is_ready(pod) and pods.is_active(pod)]
        elif isinstance(each, Pod) and controller_of(each) is None:
            yield each, [each] if pods.is_ready(each) else []


def to_watch(drill: Maintenance, snapshot: Snapshot) -> dict[Subject, Watched]:
    """Return the objects that a drill watches, each with its predicted fate. This is a rule for `Reader.ask`.

    A Service shares the fate of its best workload, and an Ingress that of its Service, unless the plan says
    something worse about it.
    """
    machine = drill.spec.machines[0]
    predicted: dict[str, str] = {}
    for each in drill.status.predictions:
        fate = {plans.OUTAGE: STOPS, plans.DEGRADED: DEGRADED}.get(each.severity)
        if fate or each.reason == PAUSES:
            predicted.setdefault(each.subject, fate or PAUSES)
    watched = {}
    for subject, presence in presences(machine, snapshot).items():
        if presence.serves:
            watched[subject] = Watched(
                predicted.get(str(subject), STAYS if presence.serves_without else PAUSES)
            )

    def add(obj: Service | Ingress, behind: Iterable[Subject], probe: Probe | None) -> None:
        # A workload that only lacks some pods still serves.
        fates = (watched[each].planned.replace(DEGRADED, STAYS) for each in behind if each in watched)
        planned = predicted.get(str(subject_of(obj))) or min(fates, key=FATES.index, default=STAYS)
        method = "status" if subject_of(obj) in watched else str(probe or "it has no address with a TCP port")
        watched[subject_of(obj)] = Watched(planned, method, probe)

    virtual = held_addresses(snapshot.find(Lease, NAMESPACE))
    workloads = list(_workloads(snapshot))
    for service in snapshot.find(Service):
        selected = (
            subject_of(workload)
            for workload, ready in workloads
            if any(selects_pod(service, pod.metadata.namespace, pod.metadata.labels) for pod in ready)
        )
        add(service, selected, _service_probe(service, virtual))
    node = snapshot.get(Node, "", machine)
    lost = {each.address for each in node.status.addresses} if node else set()
    for ingress in snapshot.find(Ingress):
        addresses = [each.ip for each in ingress.status.load_balancer.ingress if each.ip]
        # Prefer a virtual address, and otherwise one that does not belong to the cut machine.
        address = min(addresses, key=lambda each: (each not in virtual, each in lost), default="")
        backend, probe = _first_route(ingress, address)
        add(ingress, [Subject("Service", ingress.metadata.namespace, backend)], probe if address else None)
    return watched


def _service_probe(service: Service, virtual: Mapping[str, str]) -> Probe | None:
    """Return a probe of the Service's first TCP port, or None if it has no such port or no cluster IP.
    `virtual` has the virtual addresses that machines hold."""
    placeholder = stack_labels.PLACEHOLDER_PORT if stack_labels.has_all_ports(service) else None
    ports = (each for each in service.spec.ports if (each.name, each.port) != placeholder)
    port = next((each.port for each in ports if each.protocol == "TCP"), 0)
    if not port or service.spec.cluster_ip in ("", "None"):
        return None
    address = next((each.ip for each in service.status.load_balancer.ingress if each.ip in virtual), "")
    return Probe(service.spec.cluster_ip, port, virtual_address=address)


def _first_route(ingress: Ingress, address: str) -> tuple[str, Probe]:
    """Return the name of the Service behind the first path, and a request for that path."""
    for rule in ingress.spec.rules:
        if rule.http.paths:
            path = rule.http.paths[0]
            # Port 80 would only redirect, also while the pods are away.
            port = 443 if ingress.spec.tls else 80
            host = rule.host.replace("*", "drill") or address
            # The path may be a regular expression. Take it up to its first special character.
            plain = re.split(r"[^\w/.~-]", path.path)[0]
            return path.backend.service.name, Probe(address, port, host, plain or "/")
    return ingress.spec.default_backend.service.name, Probe(address, 80, address, "/")


def result_of(subject: Subject, watched: Watched, *, cut_ends: float) -> DrillResult:
    """Compare the samples with the plan."""
    planned, samples = watched.planned, sorted(watched.samples)
    result = DrillResult(**subject._asdict(), planned=planned, method=watched.method)
    # The last second is left out, since a probe that begins then may outlast the cut.
    before = [each for each in samples if each.at < cut_ends - 1]
    if not before:
        return result
    last = [each for each in before if each.at > before[-1].at - _END_SECONDS]
    failed = [each for each in samples if not each.serves]
    away = sum(each.seconds for each in failed)
    result.away_milliseconds = round(1000 * away)
    # `away` adds up the failed samples. This is the whole span from the first failure to the last.
    result.disturbed_milliseconds = (
        round(1000 * (failed[-1].at + failed[-1].seconds - failed[0].at)) if failed else 0
    )
    if not any(each.serves for each in last):
        result.observed = STOPS
    elif not last[-1].is_complete:
        result.observed = DEGRADED
    else:
        result.observed = PAUSES if failed else STAYS
    if planned == STOPS and result.observed != STOPS:
        result.difference = "it kept serving without the machine, although the plan said that it would stop"
    elif planned != STOPS and result.observed == STOPS:
        result.difference = "it did not come back while the machine was away"
    elif planned != DEGRADED and result.observed == DEGRADED:
        result.difference = "it was still missing ready pods at the end of the cut"
    elif planned == DEGRADED and result.observed != DEGRADED:
        result.difference = "it got all its pods, although the plan said that some would be missing"
    elif planned == STAYS and away > (FAILOVER_SECONDS if watched.probe else 0):
        result.difference = (
            f"it was unavailable for {away:.1f} s, although the plan said that it would stay available"
        )
    return result
