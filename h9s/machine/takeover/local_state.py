"""Adapts the state of a local cluster to one machine of a real one. Pure.

The local cluster's nodes do not exist there. Their pods are scheduled anew, and their volumes belong to the
machine's node.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from ipaddress import ip_address
from pathlib import Path
from typing import TypeVar, cast

from h9s._pb import core_pb2, network_pb2, services_pb2, snapshots_pb2, volumes_pb2
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s.api.defaults import set_defaults
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.network import cluster_network
from h9s.api.objects import decode, encode, object_key
from h9s.api.volumes import storage
from h9s.api.workloads.pods import FAILED, SUCCEEDED
from h9s.store.keyspace import KeyspaceEditor
from h9s.store.model import KeyValue
from h9s.store.snapshot import StateSnapshot

Message = TypeVar("Message", bound=ApiObject)
#: The leader makes them again, with the addresses of the new network.
_SYSTEM_SERVICES = (("default", "kubernetes"), ("kube-system", "kube-dns"))


def has_local_services(state: StateSnapshot) -> bool:
    """Return whether Services have loopback addresses, which containers cannot reach."""
    # The state groups its keys by their beginning, up to and including the last "/".
    group = state.groups.get(cluster_network.KEY.rpartition("/")[0] + "/")
    stored = None if group is None else group.get(cluster_network.KEY)
    if stored is None:
        return False
    cidr = network_pb2.ClusterNetwork.FromString(stored.value).spec.service_cidr
    return ip_address(cidr.partition("/")[0]).is_loopback


class MovedState:
    """The state of a local cluster while everything in it moves to the node `node`. `directories` has the new
    path of each volume's directory."""

    def __init__(self, state: StateSnapshot, *, node: str, directories: Mapping[Path, Path]) -> None:
        self._state = state
        self._node = node
        self._directories = directories
        self._editor = KeyspaceEditor(state.groups)
        self._deleted = 0
        self._old_nodes = {stored.key.rpartition("/")[2] for stored, _ in self._each(core_pb2.Node)}

    def finish(self, *, new_network: bool) -> StateSnapshot:
        """Return the state with which the new cluster begins. With `new_network`, the cluster gets other
        addresses."""
        for stored, _ in self._each(core_pb2.Node):
            self._delete(stored.key)
        for stored, pod in self._each(core_pb2.Pod):
            self._move_pod(stored, pod)
        for stored, volume in self._each(volumes_pb2.PersistentVolume):
            self._move_volume(stored, volume)
        for stored, claim in self._each(volumes_pb2.PersistentVolumeClaim):
            if claim.metadata.annotations.get(storage.SELECTED_NODE) in self._old_nodes:
                claim.metadata.annotations[storage.SELECTED_NODE] = self._node
                self._set(stored, claim)
        for stored, _ in (*self._each(snapshots_pb2.ClaimSnapshot), *self._each(snapshots_pb2.ClaimRestore)):
            self._delete(stored.key)
        for stored, _ in (*self._each(SnapshotGroup), *self._each(GroupRestore)):
            self._delete(stored.key)
        if new_network:
            self._forget_addresses()
        objects = self._state.objects - self._deleted
        return self._state._replace(groups=self._editor.finish(), objects=objects)

    def _move_pod(self, stored: KeyValue, pod: core_pb2.Pod) -> None:
        """Delete a pod of a DaemonSet, or one that only waits for its node to end it. Give a finished pod to
        the new node, and let any other be scheduled again."""
        metadata = pod.metadata
        is_of_node = any(
            owner.controller and owner.kind == "DaemonSet" for owner in metadata.owner_references
        )
        if is_of_node or (metadata.HasField("deletion_timestamp") and not metadata.finalizers):
            self._delete(stored.key)
            return
        if pod.status.phase in (SUCCEEDED, FAILED):
            pod.spec.node_name = self._node
        else:
            pod.spec.ClearField("node_name")
            pod.ClearField("status")
            set_defaults(pod)
        self._set(stored, pod)

    def _move_volume(self, stored: KeyValue, volume: volumes_pb2.PersistentVolume) -> None:
        labels = volume.metadata.labels
        if labels.get(storage.HOSTNAME_LABEL) in self._old_nodes:
            labels[storage.HOSTNAME_LABEL] = self._node
        for term in volume.spec.node_affinity.required.node_selector_terms:
            for expression in (*term.match_expressions, *term.match_fields):
                values = [self._node if name in self._old_nodes else name for name in expression.values]
                expression.values[:] = dict.fromkeys(values)
        new = self._directories.get(Path(volume.spec.local.path))
        if new is not None:
            volume.spec.local.path = str(new)
        self._set(stored, volume)

    def _forget_addresses(self) -> None:
        """Remove the network and all addresses that were allocated from it. The first leader makes a new
        network, and allocates what then is missing."""
        self._delete(cluster_network.KEY)
        for stored, _ in self._each(network_pb2.Allocation):
            self._delete(stored.key)
        system = {object_key(kind_of(services_pb2.Service), *name) for name in _SYSTEM_SERVICES}
        for stored, service in self._each(services_pb2.Service):
            if stored.key in system:
                self._delete(stored.key)
            elif service.spec.cluster_ip not in ("", "None"):
                service.spec.ClearField("cluster_ip")
                service.spec.ClearField("cluster_ips")
                self._set(stored, service)

    def _each(self, message: type[Message]) -> Iterator[tuple[KeyValue, Message]]:
        kind = kind_of(message)
        for name, group in self._state.groups.items():
            if name.startswith(kind.key_prefix):
                for stored in group.values():
                    yield stored, cast(Message, decode(kind, stored.value, 0))

    def _set(self, stored: KeyValue, message: ApiObject) -> None:
        self._editor.set(stored.key, stored._replace(value=encode(message)))

    def _delete(self, key: str) -> None:
        self._editor.delete(key)
        self._deleted += 1


def local_directories(state: StateSnapshot) -> list[Path]:
    """Return the directories of the volumes that the built-in provisioner made."""
    kind = kind_of(volumes_pb2.PersistentVolume)
    volumes = (
        cast(volumes_pb2.PersistentVolume, decode(kind, stored.value, 0))
        for name, group in state.groups.items()
        if name.startswith(kind.key_prefix)
        for stored in group.values()
    )
    return [Path(volume.spec.local.path) for volume in volumes if storage.is_local_path(volume)]
