"""Services and Ingresses that a change would leave with nothing behind them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple, TypeAlias

from h9s._pb.apps_pb2 import DaemonSet, Deployment, ReplicaSet, ReplicationController, StatefulSet
from h9s._pb.batch_pb2 import CronJob, Job
from h9s._pb.networking_pb2 import Ingress, IngressClass, IngressServiceBackend
from h9s._pb.plans_pb2 import PlanFinding
from h9s._pb.services_pb2 import Service
from h9s.api.ingress.ingress_backends import NOT_FOLLOWED, backends_of, find_port
from h9s.api.ingress.ingress_classes import announced_classes, is_ours, why_unserved
from h9s.api.network import services
from h9s.api.objects import Key, controller_of, key_of
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import template_of
from h9s.diagnosis.ingresses import START_CONTROLLER, lacks_controller
from h9s.diagnosis.verdict import Level, Verdict
from h9s.planning.cluster_copy import ClusterCopy
from h9s.planning.findings import finding

_Labels: TypeAlias = frozenset[tuple[str, str]]
_WORKLOADS: tuple[type[Any], ...] = (
    Deployment,
    StatefulSet,
    DaemonSet,
    ReplicaSet,
    ReplicationController,
    Job,
    CronJob,
)


class _Backing(NamedTuple):
    """What a Service's selector finds. `serves` says that it matches a ready pod. `exists` says that it
    matches any pod, or the template of a workload."""

    selector: _Labels
    serves: bool
    exists: bool


class Routes:
    """Finds what has become worse for the Services and Ingresses of some namespaces since this object was
    created."""

    def __init__(self, copy: ClusterCopy, namespaces: Collection[str]) -> None:
        self._copy, self._cluster, self._namespaces = copy, copy.cluster, namespaces
        self._before = {key_of(service): backing for service, backing in self._backings()}
        #: The problems that Ingresses had before the change. They are not reported.
        self._known = set(self._ingress_problems())

    def findings(self) -> Iterator[PlanFinding]:
        """Yield the Services and Ingresses that have become worse. A Service whose workload only lacks pods
        is left to the finding of that workload."""
        for service, now in self._backings():
            # A new Service is treated as if it had matched something, so that it is reported if it matches
            # nothing.
            before = self._before.get(key_of(service), _Backing(now.selector, serves=False, exists=True))
            is_diverted = before.serves and not now.serves and before.selector != now.selector
            if is_diverted or (before.exists and not now.exists):
                labels = ", ".join(map("=".join, sorted(now.selector)))
                # It is no error if it did not serve before: an operator may create a new Service's pods.
                level: Level = "error" if before.serves else "idle"
                state = "stops responding" if before.serves else "does not respond"
                cause = f"{state}: no ready pod has {labels}"
                yield finding(service, Verdict(level, "NoEndpoints", cause, "check its selector"))
        for key, verdict in self._ingress_problems():
            if (key, verdict) not in self._known and (ingress := self._cluster.cache.of(Ingress).get(*key)):
                yield finding(ingress, verdict)

    def _backings(self) -> Iterator[tuple[Service, _Backing]]:
        """Yield each Service with a selector in the namespaces, and what that selector finds."""
        # An index of the pods and templates by namespace and single label. It holds all labels of each, and
        # whether it is a ready pod. A selector is compared only with those that have its rarest label.
        by_label: defaultdict[tuple[str, tuple[str, str]], set[tuple[_Labels, bool]]] = defaultdict(set)
        for namespace, labels, is_ready in set(self._labelled()):
            for label in labels:
                by_label[namespace, label].add((labels, is_ready))
        for service in filter(services.selects_pods, self._cluster.services.items()):
            if (namespace := service.metadata.namespace) in self._namespaces:
                selector = frozenset(service.spec.selector.items())
                fewest = min((by_label[namespace, label] for label in selector), key=len)
                found = [is_ready for labels, is_ready in fewest if selector <= labels]
                yield service, _Backing(selector, any(found), bool(found))

    def _labelled(self) -> Iterator[tuple[str, _Labels, bool]]:
        """Yield the namespace and labels of each pod and template, and whether it is a ready pod."""
        cluster = self._cluster
        for namespace in self._namespaces:
            for pod in filter(pods.is_active, cluster.pods_by_namespace.get(namespace)):
                yield namespace, frozenset(pod.metadata.labels.items()), pods.is_ready(pod)
        for obj in (obj for cls in _WORKLOADS for obj in cluster.cache.of(cls).items()):
            # A Deployment's old ReplicaSets will never have pods again.
            is_part = isinstance(obj, ReplicaSet) and controller_of(obj) is not None
            if obj.metadata.namespace in self._namespaces and not is_part and (template := template_of(obj)):
                yield obj.metadata.namespace, frozenset(template.metadata.labels.items()), False

    def _ingress_problems(self) -> Iterator[tuple[Key, Verdict]]:
        classes = self._copy.read(IngressClass)
        nodes = self._cluster.nodes.items()
        names = announced_classes(nodes)
        for ingress in self._cluster.cache.of(Ingress).items():
            key = key_of(ingress)
            # A change of a class reaches all namespaces.
            for error in why_unserved(ingress, classes, names):
                cause = f"is not served: {error.message}"
                yield key, Verdict("error", "Blocked", cause, f"change {error.path}")
            # A plan does not run third-party ingress controllers. It assumes that they would write their
            # address into the Ingress.
            if lacks_controller(ingress, classes, nodes, has_address=True):
                cause = "is not served: no ingress controller is known to be working"
                yield key, Verdict("warning", "Blocked", cause, START_CONTROLLER)
            if ingress.metadata.namespace in self._namespaces:
                wanted = (each.service for each in backends_of(ingress) if each.HasField("service"))
                for why in sorted({self._problem(ingress, each) for each in wanted} - {""}):
                    yield (
                        key,
                        Verdict(
                            "error", "NoEndpoints", f"has no working backend: {why}", "check its backend"
                        ),
                    )

    def _problem(self, ingress: Ingress, wanted: IngressServiceBackend) -> str:
        """Return why the backend of an Ingress leads nowhere, or "" if it does not."""
        service = self._cluster.services.get(ingress.metadata.namespace, wanted.name)
        if service is None:
            return f"there is no Service {wanted.name}"
        if service.spec.type == "ExternalName":
            if is_ours(ingress, self._copy.read(IngressClass), self._cluster.nodes.items()):
                return f"the Service {wanted.name} {NOT_FOLLOWED}"
        elif find_port(service, wanted.port) is None:
            return f"the Service {wanted.name} has no TCP port {wanted.port.name or wanted.port.number}"
        return ""
