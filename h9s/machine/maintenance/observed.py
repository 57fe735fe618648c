"""Collects what a decision about a Maintenance needs to know of the cluster. Pure.

The cluster is *whole* if every server has caught up, every node is ready, every replicated volume has both
copies, and every workload has its pods.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.maintenance_pb2 import Maintenance
from h9s._pb.plans_pb2 import PlanResponse
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.machines.maintenance import UPGRADE
from h9s.api.objects import controller_of
from h9s.api.volumes import replication
from h9s.api.volumes.last_copies import has_data
from h9s.diagnosis.alerts import problem_of
from h9s.diagnosis.rules import listed_objects, top_level
from h9s.diagnosis.servers import SERVER
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.verdict import State, Subject, subject_of
from h9s.diagnosis.workloads import REPLICATED, Replicated
from h9s.machine.checks.node_conditions import missing_from_node
from h9s.machine.upgrade.readiness import missing_replica

WORKLOADS = tuple(cls.__name__ for cls in REPLICATED)


@dataclass(frozen=True)
class Observed:
    """The cluster at the time `now`, in seconds since 1970."""

    now: float
    leader: ClusterStatusResponse
    nodes: Mapping[str, Node]
    pods: Sequence[Pod] = ()
    volumes: Sequence[ReplicatedVolume] = ()
    #: How many pods each workload wants, by its uid.
    replicas: Mapping[str, int] = field(default_factory=dict)
    #: By the same uid, the workload as plans name it: for a ReplicaSet, its Deployment.
    workloads: Mapping[str, str] = field(default_factory=dict)
    #: What is not whole, and why.
    missing: Mapping[Subject, str] = field(default_factory=dict)
    #: Why the Maintenance cannot go on at all: somebody else has the lock, or no plan can be made.
    obstacle: str = ""
    #: In the step Planning, once all is whole: the plan for the machine whose turn it is.
    plan: PlanResponse | None = None

    def pods_on(self, machine: str) -> list[Pod]:
        """Return the pods that are bound to a machine."""
        return [pod for pod in self.pods if pod.spec.node_name == machine]


def observe(request: Maintenance, snapshot: Snapshot, *, leader: ClusterStatusResponse) -> Observed:
    """Return what a decision about this Maintenance needs to know of the cluster. This is a rule for
    `Reader.ask`."""
    if request.spec.action == UPGRADE:
        # An upgrade stops no pod, and may be what repairs the cluster. So only the majority matters to it.
        return Observed(snapshot.now, leader, {each.metadata.name: each for each in snapshot.find(Node)})
    objects = listed_objects("", snapshot, (*WORKLOADS, "Pod", "Node", "ReplicatedVolume"))
    workloads = [each for each in objects if isinstance(each, Replicated)]
    missing = dict(_missing_machines_and_copies(request, snapshot, leader))
    for each in top_level(workloads):
        verdict = problem_of(each, snapshot)
        # A DaemonSet that matches no node lacks no pod.
        if verdict and verdict.state is not State.NO_NODES:
            missing[subject_of(each)] = verdict.cause
    return Observed(
        now=snapshot.now,
        leader=leader,
        nodes={each.metadata.name: each for each in snapshot.find(Node)},
        pods=snapshot.find(Pod),
        volumes=snapshot.find(ReplicatedVolume),
        replicas={each.metadata.uid: getattr(each.spec, "replicas", 0) for each in workloads},
        workloads={each.metadata.uid: str(_top_of(each)) for each in workloads},
        missing={
            subject: why for subject, why in missing.items() if str(subject) not in request.status.ignored
        },
    )


def _top_of(workload: Replicated) -> Subject:
    if (owner := controller_of(workload)) and owner.kind in WORKLOADS:
        return Subject(owner.kind, workload.metadata.namespace, owner.name)
    return subject_of(workload)


def _missing_machines_and_copies(
    request: Maintenance, snapshot: Snapshot, leader: ClusterStatusResponse
) -> Iterator[tuple[Subject, str]]:
    for replica in leader.replicas:
        if missing_replica(leader, replica.id):
            yield Subject(SERVER, "", replica.id), "it lags behind" if replica.connected else "it is away"
    for node in snapshot.find(Node):
        # Only the machine itself knows whether it should run the ingress, and says so in its answer.
        answer = request.status.answers.get(node.metadata.name)
        has_ingress = answer is not None and answer.ingress
        if why := missing_from_node(node, has_ingress=has_ingress, awaits_proxies=has_ingress):
            yield subject_of(node), f"waiting for {why}"
    for record in filter(has_data, snapshot.find(ReplicatedVolume)):
        if record.status.phase != replication.REPLICATED:
            claim = Subject("PersistentVolumeClaim", record.spec.claim_namespace, record.spec.claim_name)
            yield claim, f"its volume is {record.status.phase}"
