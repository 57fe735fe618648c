"""The cache that all controllers share, with its indexes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from h9s._pb import (
    apps_pb2,
    autoscaling_pb2,
    batch_pb2,
    config_pb2,
    core_pb2,
    extensions_pb2,
    network_pb2,
    policy_pb2,
    replication_pb2,
    services_pb2,
    volumes_pb2,
)
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.kinds import KINDS, ApiObject, Kind, M, is_custom_group, kind_of
from h9s.api.network.services import ServicesByPod, selects_pod, service_keys
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.client import Client
from h9s.client.caches.cache import Cache
from h9s.client.informer import Collection, Index
from h9s.controllers.secret_metadata import SecretMetadata

#: The cached kinds: all that can be owners, because the garbage collector needs those. The other controllers
#: need no further kinds. Secrets have a watch of their own, without their data.
CLASSES = tuple(kind.message for kind in KINDS if kind.is_owner and kind.message is not config_pb2.Secret)

#: The label of a Node's zone.
ZONE_LABEL = "topology.kubernetes.io/zone"


class ByController(Index[M, str]):
    """The objects of one kind by the uid of their controller."""

    def __init__(self, collection: Collection[M]) -> None:
        super().__init__(collection, _controllers)
        self._collection = collection

    def candidates(self, owner: ApiObject, *, next_name: str = "") -> tuple[M, ...]:
        """Return the objects that the owner controls, and those of its namespace without a controller.

        `next_name` is the name of the object that the owner would create next. If an object has that name
        already, it is returned too, whoever controls it.
        """
        namespace = owner.metadata.namespace
        found = (*self.get(owner.metadata.uid), *self.get(_orphans_key(namespace)))
        taken = self._collection.get(namespace, next_name)
        if taken is None or any(each.metadata.name == next_name for each in found):
            return found
        return (*found, taken)


class Cluster:
    """The cache and its indexes, shared by all controllers of a process."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.cache = Cache(client, CLASSES, custom_objects=True)
        self.secrets = SecretMetadata(client)
        self.namespaces = self.cache.of(core_pb2.Namespace)
        self.nodes = self.cache.of(core_pb2.Node)
        self.pods = self.cache.of(core_pb2.Pod)
        self.replica_sets = self.cache.of(apps_pb2.ReplicaSet)
        self.deployments = self.cache.of(apps_pb2.Deployment)
        self.replication_controllers = self.cache.of(apps_pb2.ReplicationController)
        self.stateful_sets = self.cache.of(apps_pb2.StatefulSet)
        self.daemon_sets = self.cache.of(apps_pb2.DaemonSet)
        self.controller_revisions = self.cache.of(apps_pb2.ControllerRevision)
        self.claims = self.cache.of(volumes_pb2.PersistentVolumeClaim)
        self.volumes = self.cache.of(volumes_pb2.PersistentVolume)
        self.storage_classes = self.cache.of(volumes_pb2.StorageClass)
        self.replicated_volumes = self.cache.of(replication_pb2.ReplicatedVolume)
        self.jobs = self.cache.of(batch_pb2.Job)
        self.cron_jobs = self.cache.of(batch_pb2.CronJob)
        self.disruption_budgets = self.cache.of(policy_pb2.PodDisruptionBudget)
        self.autoscalers = self.cache.of(autoscaling_pb2.HorizontalPodAutoscaler)
        self.service_accounts = self.cache.of(config_pb2.ServiceAccount)
        self.resource_quotas = self.cache.of(config_pb2.ResourceQuota)
        self.services = self.cache.of(services_pb2.Service)
        self.endpoint_slices = self.cache.of(services_pb2.EndpointSlice)
        self.endpoints = self.cache.of(services_pb2.Endpoints)
        self.networks = self.cache.of(network_pb2.ClusterNetwork)
        self.config_maps = self.cache.of(config_pb2.ConfigMap)
        self.definitions = self.cache.of(extensions_pb2.CustomResourceDefinition)
        self._custom_kinds: CustomKinds | None = None
        self.definitions.add_handler(self._forget_custom_kinds)
        self.custom_objects = self.cache.custom_objects
        self.custom_objects_by_kind = Index(self.custom_objects, lambda obj: (kind_of(obj),))
        self.custom_objects_by_namespace = Index(self.custom_objects, _namespace)
        #: One index for each kind, by the values of `_owners`.
        self._by_owner: list[Index[Any, str]] = [
            Index(collection, _owners)
            for collection in (*self.cache.collections, self.custom_objects, self.secrets.informer)
        ]
        #: By kind: the workloads with `spec.replicas`, which have the scale subresource in Kubernetes.
        self.scalable: Mapping[str, Collection[Any]] = {
            kind.kind: self.cache.of(kind.message) for kind in KINDS if kind.scalable
        }
        self.pods_by_controller = ByController(self.pods)
        self.replica_sets_by_controller = ByController(self.replica_sets)
        self.controller_revisions_by_controller = ByController(self.controller_revisions)
        self.jobs_by_controller = ByController(self.jobs)
        self.disruption_budgets_by_namespace = Index(self.disruption_budgets, _namespace)
        self.pods_by_namespace = Index(self.pods, _namespace)
        self.snapshot_groups = self.cache.of(SnapshotGroup)
        self.group_restores = self.cache.of(GroupRestore)
        #: These indexes are by the namespace and the name of a stack.
        self.pods_by_stack = Index(self.pods, stack_keys)
        self.deployments_by_stack = Index(self.deployments, stack_keys)
        self.daemon_sets_by_stack = Index(self.daemon_sets, stack_keys)
        self.jobs_by_stack = Index(self.jobs, stack_keys)
        self.checkpoints_by_stack = Index(self.snapshot_groups, stack_keys)
        self.restores_by_stack = Index(self.group_restores, stack_keys)
        self.pods_by_node = Index(self.pods, _node)
        #: The key True has the terminated pods, and the key False all others.
        self.pods_by_end = Index(self.pods, lambda pod: (pods.is_terminal(pod),))
        self._pods_by_label = Index(self.pods, _labels)
        self.services_by_pod = ServicesByPod()
        self.services.add_handler(self.services_by_pod.on_change)
        #: By namespace and name of the Service.
        self.slices_by_service = Index(self.endpoint_slices, service_keys)

    @property
    def custom_kinds(self) -> CustomKinds:
        """The kinds of the definitions in the cache."""
        if self._custom_kinds is None:
            self._custom_kinds = CustomKinds(self.definitions.items())
        return self._custom_kinds

    def _forget_custom_kinds(self, _old: object, _new: object) -> None:
        self._custom_kinds = None

    def dependents(self, uid: str) -> list[ApiObject]:
        """Return the objects of all kinds that have the owner with this uid."""
        return [obj for index in self._by_owner for obj in index.get(uid)]

    def has_dependents(self, uid: str) -> bool:
        """Return whether there are `dependents`."""
        return any(uid in index for index in self._by_owner)

    def dependents_of_kind(self, kind: Kind) -> list[ApiObject]:
        """Return the objects that have an owner of this custom kind."""
        # `_owners` also indexes an object under the key prefix of each of its owners' custom kinds.
        return self.dependents(kind.key_prefix)

    def selected_pods(self, service: services_pb2.Service) -> list[core_pb2.Pod]:
        """Return the pods that a Service selects."""
        namespace = service.metadata.namespace
        found = self.candidates(namespace, service.spec.selector) if service.spec.selector else ()
        return [pod for pod in found if selects_pod(service, namespace, pod.metadata.labels)]

    def candidates(self, namespace: str, labels: Mapping[str, str]) -> list[core_pb2.Pod]:
        """Return the pods of a namespace that may have all these labels: those with the rarest of them, or
        all pods if no label is given. The caller has to check the other labels."""
        if not labels:
            return self.pods_by_namespace.get(namespace)
        keys = ((namespace, name, labels[name]) for name in sorted(labels))
        return self._pods_by_label.get(min(keys, key=self._pods_by_label.count))

    def records_of(self, pod: core_pb2.Pod) -> list[replication_pb2.ReplicatedVolume]:
        """Return the records (the ReplicatedVolume objects) of the pod's replicated volumes."""
        if not self.replicated_volumes:
            return []
        found = []
        for name in storage.claim_names(pod):
            claim = self.claims.get(pod.metadata.namespace, name)
            # Only a bound claim counts. Anybody can write the name of another user's volume into a claim, but
            # that claim then stays Pending.
            if claim is not None and claim.status.phase == "Bound":
                found.append(self.replicated_volumes.get("", claim.spec.volume_name))
        return list(filter(None, found))

    def has_strategy_recreate(self, pod: core_pb2.Pod) -> bool:
        """Return whether the pod belongs to a Deployment with the strategy Recreate."""
        namespace, owner = pod.metadata.namespace, controller_of(pod)
        if owner is None or owner.kind != "ReplicaSet":
            return False
        replica_set = self.replica_sets.get(namespace, owner.name)
        top = None if replica_set is None else controller_of(replica_set)
        if top is None or top.kind != "Deployment":
            return False
        deployment = self.deployments.get(namespace, top.name)
        return deployment is not None and deployment.spec.strategy.type == "Recreate"

    def is_active_namespace(self, namespace: str) -> bool:
        """Return whether objects can be created in the namespace."""
        found = self.namespaces.get("", namespace)
        return found is not None and not found.metadata.HasField("deletion_timestamp")


def stack_keys(obj: ApiObject) -> tuple[tuple[str, str], ...]:
    """Return the namespace and the name of the object's stack, or nothing if it has none."""
    if isinstance(obj, SnapshotGroup):
        name = obj.spec.checkpoint.stack
    elif isinstance(obj, GroupRestore):
        name = obj.spec.stack
    else:
        name = obj.metadata.labels.get(STACK_LABEL, "")
    return ((obj.metadata.namespace, name),) if name else ()


def _orphans_key(namespace: str) -> str:
    """Return the index key of a namespace's objects without a controller. No uid looks like it."""
    return f"orphans/{namespace}"


def _controllers(obj: ApiObject) -> Iterable[str]:
    controller = controller_of(obj)
    return (controller.uid if controller is not None else _orphans_key(obj.metadata.namespace),)


def _owners(obj: ApiObject) -> Iterable[str]:
    """Yield the uids of the owners, and for an owner of a custom kind also that kind's `key_prefix`, such as
    `/example.com/Widget/`."""
    for reference in obj.metadata.owner_references:
        yield reference.uid
        group = reference.api_version.rpartition("/")[0]
        if is_custom_group(group):
            yield f"/{group}/{reference.kind}/"


def _namespace(obj: ApiObject) -> Iterable[str]:
    return (obj.metadata.namespace,)


def _node(pod: core_pb2.Pod) -> Iterable[str]:
    return (pod.spec.node_name,) if pod.spec.node_name else ()


def _labels(pod: core_pb2.Pod) -> Iterable[tuple[str, str, str]]:
    namespace = pod.metadata.namespace
    return [(namespace, name, value) for name, value in pod.metadata.labels.items()]
