"""Services and Ingresses that a change would leave with nothing behind them."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from h9s._pb.networking_pb2 import Ingress
from h9s._pb.plans_pb2 import PlanFinding
from h9s._pb.services_pb2 import Service
from h9s.api import pods, services
from h9s.api.objects import Key, controller_of, key_of
from h9s.client import operations
from h9s.controllers.cluster import Cluster
from h9s.presentation.plans import NOTICE, OUTAGE


class Routes:
    """Tells what has become worse in these namespaces since it was made."""

    def __init__(self, cluster: Cluster, namespaces: Collection[str]) -> None:
        self._cluster, self._namespaces = cluster, namespaces
        self._had_pods = {key_of(each): self._has_pods(each) for each in self._services()}
        self._known = set(self._bad_backends())

    def findings(self) -> Iterator[PlanFinding]:
        """A Service whose workload only lacks pods is left to the finding of that workload."""
        for service in self._services():
            had_pods = self._had_pods.get(key_of(service))
            if had_pods is not False and not self._has_pods(service):
                labels = ", ".join(f"{key}={value}" for key, value in sorted(service.spec.selector.items()))
                # The pods of a new one may come from an operator.
                severity, state = (OUTAGE, "stops answering") if had_pods else (NOTICE, "does not answer")
                yield _finding(severity, service, f"{state}: no pod has {labels}", "Check its selector.")
        for key, why in self._bad_backends():
            if (key, why) not in self._known and (ingress := self._cluster.cache.of(Ingress).get(*key)):
                yield _finding(OUTAGE, ingress, f"leads nowhere: {why}", "Check its backend.")

    def _services(self) -> list[Service]:
        found = self._cluster.services.items()
        return [
            each
            for each in found
            if each.metadata.namespace in self._namespaces and services.selects_pods(each)
        ]

    def _has_pods(self, service: Service) -> bool:
        """Or a workload that would make them."""
        cluster, namespace = self._cluster, service.metadata.namespace
        running = filter(pods.is_active, cluster.pods_by_namespace.get(namespace))
        if any(services.selects_pod(service, namespace, pod.metadata.labels) for pod in running):
            return True
        owners = (cluster.deployments, cluster.stateful_sets, cluster.daemon_sets, cluster.replica_sets)
        return any(
            services.selects_pod(service, each.metadata.namespace, each.spec.template.metadata.labels)
            for collection in owners
            for each in collection.items()
            # A Deployment's old ReplicaSets will never have pods again.
            if collection is not cluster.replica_sets or controller_of(each) is None
        )

    def _bad_backends(self) -> Iterator[tuple[Key, str]]:
        for ingress in self._cluster.cache.of(Ingress).items():
            namespace, spec = ingress.metadata.namespace, ingress.spec
            backends = (
                spec.default_backend,
                *(path.backend for rule in spec.rules for path in rule.http.paths),
            )
            wanted = {
                (each.service.name, each.service.port.name or each.service.port.number) for each in backends
            }
            for name, port in sorted(wanted, key=str) if namespace in self._namespaces else ():
                service = self._cluster.services.get(namespace, name)
                if name and service is None:
                    yield key_of(ingress), f"there is no Service {name}"
                elif service and service.spec.type != "ExternalName" and not _has_port(service, port):
                    yield key_of(ingress), f"the Service {name} has no port {port}"


def _has_port(service: Service, port: str | int) -> bool:
    return any(port in (each.name, each.port) for each in service.spec.ports)


def _finding(severity: str, obj: Service | Ingress, message: str, advice: str) -> PlanFinding:
    key = operations.key_of(obj)
    return PlanFinding(severity=severity, reason="NoEndpoints", object=key, message=message, advice=advice)
