"""Finds what is lost with a machine besides its pods. Pure.

That can be the majority of the servers, the only copy of some data, or an address. In a plan, a verdict with
the level "error" is shown as an outage, and one with the level "idle" as a notice.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import starmap
from typing import Any

from h9s._pb import cluster_pb2, core_pb2, images_pb2, networking_pb2, services_pb2, snapshots_pb2
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.plans_pb2 import PlanFinding
from h9s.api import conditions
from h9s.api.cluster.components import INGRESS_CONTROLLER_READY, SERVICE_PROXY_READY
from h9s.api.images import loaded_images
from h9s.api.network import cluster_network
from h9s.api.network.services import load_balancer_address
from h9s.api.network.virtual_ips import EXCLUDED_LABEL
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.volumes import host_folders, snapshot_groups, snapshots, storage
from h9s.api.volumes.last_copies import ready_names
from h9s.api.volumes.untied_host_folders import has_one_pod
from h9s.api.workloads import pods
from h9s.controllers.cluster import Cluster
from h9s.diagnosis.copies import ONLY_COPY, Copies
from h9s.diagnosis.ingresses import of_virtual_address
from h9s.diagnosis.verdict import Verdict
from h9s.planning.findings import finding


class Machines:
    """The nodes and servers of a cluster that has lost none of them yet."""

    def __init__(
        self, cluster: Cluster, replicas: Sequence[cluster_pb2.Replica], settings: Iterable[ClusterSettings]
    ) -> None:
        self._cluster = cluster
        self._nodes = {node.metadata.name: node for node in cluster.nodes.items()}
        self._ready = ready_names(self._nodes.values())
        #: The machine of each server with a vote, and whether that server works.
        self.voters = [(self._machine_of(each), each.connected) for each in replicas if each.voter]
        self.names = sorted({*self._nodes, *map(self._machine_of, replicas)})
        members = {each.id for each in replicas}
        #: The entries of the present servers in the status of the ClusterSettings.
        self._servers = [each for it in settings for each in it.status.servers if each.name in members]
        self._copies = Copies(
            cluster.nodes.items(),
            cluster.volumes.items(),
            cluster.replicated_volumes.items(),
            cluster.claims.items(),
        )

    def voters_left(self, lost: Collection[str]) -> int:
        """Return how many servers with a vote work without these machines."""
        return sum(works and name not in lost for name, works in self.voters)

    def has_majority(self, lost: Collection[str]) -> bool:
        """Return whether the servers that are left without these machines are a majority."""
        return 2 * self.voters_left(lost) > len(self.voters)

    def findings(self, lost: Collection[str]) -> Iterator[PlanFinding]:
        """Yield what would be missing without these machines."""
        if not self.has_majority(lost):
            away = " and ".join(name for name, works in self.voters if not works and name not in lost)
            more = f"Run {2 * len(lost) + 1} servers, each on its own machine: see `h9s join-command`."
            message = "the servers lose their majority: nothing can be changed, and no pod is replaced"
            yield finding(
                None, Verdict("error", "NoMajority", message, f"Bring {away} back." if away else more)
            )
        yield from self._data(set(lost))
        yield from self._addresses(set(lost))

    def _machine_of(self, replica: cluster_pb2.Replica) -> str:
        """Return the name of a replica's machine. A server and its node have one name, unless they were set
        up by hand. If no node has the replica's name, the only node with its address is taken instead."""
        host = replica.peer_address.rpartition(":")[0].strip("[]")
        found = [name for name, node in self._nodes.items() if host in _addresses_of([node], "InternalIP")]
        return (
            found[0]
            if replica.id not in self._nodes and len(found) == 1 and not is_local(replica)
            else replica.id
        )

    def _data(self, lost: set[str]) -> Iterator[PlanFinding]:
        """Yield the volumes, images, snapshots and host paths whose only copy is on the lost machines."""
        cluster, only_there = self._cluster, partial(self._copies.is_only_on, lost)
        yield from starmap(finding, self._copies.only_on(lost))
        # These volumes name no node, so their files are wherever their pods run.
        for volume in self._copies.unplaced:
            claim = volume.spec.claim_ref
            users = (
                it
                for it in cluster.pods_by_namespace.get(claim.namespace)
                if claim.name in storage.claim_names(it)
            )
            if any(pod.spec.node_name in lost for pod in users):
                yield finding(
                    volume, Verdict("idle", ONLY_COPY, "is a host path, whose files stay on that machine")
                )
        for image in cluster.cache.of(images_pb2.LoadedImage).items():
            if only_there(loaded_images.holders(image)):
                advice = "`howbectl image ls` shows why other nodes do not have it."
                yield finding(
                    image, Verdict("idle", ONLY_COPY, f"({image.spec.image}) has its only copy there", advice)
                )
        for snapshot in cluster.cache.of(snapshots_pb2.ClaimSnapshot).items():
            # A checkpoint has the label of its stack. It is on the node of its volume, which has a finding.
            is_checkpoint = snapshot_groups.is_member(snapshot) and STACK_LABEL in snapshot.metadata.labels
            if only_there(snapshots.nodes_of(snapshot)) and not is_checkpoint:
                yield finding(snapshot, Verdict("idle", ONLY_COPY, "has its only copy there"))
        for pod in (pod for name in sorted(lost) for pod in cluster.pods_by_node.get(name)):
            if paths := _written_host_paths(pod):
                yield from self._folders(pod, paths)

    def _folders(self, pod: core_pb2.Pod, paths: list[str]) -> Iterator[PlanFinding]:
        """Yield the findings about the host paths that a pod writes to.

        A path is left out if a claim ties its folder to the pod's node, or if it is shared between machines.
        """
        namespace, labels = pod.metadata.namespace, pod.metadata.labels
        for claim in filter(
            None, (self._cluster.claims.get(namespace, it) for it in host_folders.possible_claims(pod))
        ):
            if (
                claim.spec.volume_name
                and host_folders.is_tie(claim)
                and host_folders.node_of(claim) == pod.spec.node_name
            ):
                paths = [it for it in paths if not host_folders.is_inside(it, host_folders.folder_of(claim))]
        # Find the Deployment of a stack's service. Its annotations may say that a path is shared between
        # machines.
        is_of_stack = STACK_LABEL in labels and SERVICE_LABEL in labels
        owner = controller_of(pod) if is_of_stack else None
        replica_set = owner and self._cluster.replica_sets.get(namespace, owner.name)
        owner = controller_of(replica_set) if replica_set else None
        service = self._cluster.deployments.get(namespace, owner.name) if owner else None
        paths = [
            it for it in paths if not (service and host_folders.is_shared(it, service.metadata.annotations))
        ]
        data = [it for it in paths if not host_folders.is_system_path(it)]
        if service and has_one_pod(service) and data:
            advice = (
                "Deploy its stack again, and run `howbectl volume move --class replicated` for the folder."
            )
            yield finding(
                service, Verdict("error", ONLY_COPY, f"has its only copy of {', '.join(data)} there", advice)
            )
        elif paths:
            message = (
                f"may write to {', '.join(paths)} on that machine, and a replacement pod would not have "
                "those files"
            )
            yield finding(pod, Verdict("idle", ONLY_COPY, message, "Store data in a PersistentVolumeClaim."))

    def _addresses(self, lost: set[str]) -> Iterator[PlanFinding]:
        """Yield an error for each Service or Ingress that loses all its addresses, and one notice with the
        lost addresses that clients may be using."""
        cluster = self._cluster
        gone = [self._nodes[name] for name in sorted(lost & self._ready)]
        left = [self._nodes[name] for name in self._ready - lost]
        # A virtual address is the ExternalIP of every server that can take it.
        addresses_of_gone = _addresses_of(gone, "InternalIP", "ExternalIP")
        lost_addresses = addresses_of_gone - _addresses_of(left, "InternalIP", "ExternalIP")
        network = cluster.networks.get("", cluster_network.NAME)
        used_and_lost: set[str] = set()
        # Whether a machine is left that could hold the addresses from the pools of load balancers.
        has_holder = _any_has_condition(
            SERVICE_PROXY_READY, (each for each in left if EXCLUDED_LABEL not in each.metadata.labels)
        )
        loses_ingress = _any_has_condition(INGRESS_CONTROLLER_READY, gone) and not _any_has_condition(
            INGRESS_CONTROLLER_READY, left
        )
        ingresses: list[Any] = cluster.cache.of(networking_pb2.Ingress).items()
        # The virtual addresses of lost servers, which other servers would take over.
        moving_addresses = {each.shared.vip for each in self._servers if each.name in lost}
        successors = [each for each in self._servers if each.name not in lost]
        for obj in (*cluster.services.items(), *ingresses):
            own = {each.ip for each in obj.status.load_balancer.ingress if each.ip}
            advice = "Give the servers a virtual address with `h9s server --vip`, and use that."
            if isinstance(obj, services_pb2.Service):
                own.update(obj.spec.external_ips)
                if obj.spec.type == "NodePort":
                    used_and_lost |= lost_addresses
                is_pooled = bool(own and network and load_balancer_address(obj, network))
                is_lost = is_pooled and _any_has_condition(SERVICE_PROXY_READY, gone) and not has_holder
            else:
                is_lost = loses_ingress and not own.isdisjoint(addresses_of_gone)
                if is_lost:
                    advice = "Run a second machine with --ingress."
            if own and (is_lost or own <= lost_addresses):
                yield finding(
                    obj, Verdict("error", "AddressLost", f"responds only at {', '.join(sorted(own))}", advice)
                )
            elif isinstance(obj, networking_pb2.Ingress):
                for risk in filter(
                    None, (of_virtual_address(it, successors) for it in sorted(own & moving_addresses))
                ):
                    cause = f"may stop responding, because {risk.cause}"
                    yield finding(obj, Verdict("error", "AddressLost", cause, risk.next_step))
            used_and_lost |= own & lost_addresses
        if used_and_lost:
            shared = sorted(_addresses_of(gone, "ExternalIP") - lost_addresses)
            advice = (
                f"Point clients to {shared[0]}, which fails over to another machine."
                if shared
                else "Point clients to a virtual address."
            )
            message = f"Services or Ingresses no longer respond at {', '.join(sorted(used_and_lost))}"
            yield finding(None, Verdict("idle", "AddressLost", message, advice))


def is_local(replica: cluster_pb2.Replica) -> bool:
    """Return whether only servers on the replica's own machine can reach it."""
    return replica.peer_address.startswith(("127.", "localhost:", "[::1]"))


def _written_host_paths(pod: core_pb2.Pod) -> list[str]:
    """Return the host paths that an active pod mounts for writing. A DaemonSet's pod has none that count,
    since it is not replaced on another machine."""
    paths = {each.name: each.host_path.path for each in pod.spec.volumes if each.HasField("host_path")}
    if not paths or not pods.is_active(pod):
        return []
    owner = controller_of(pod)
    if owner and owner.kind == "DaemonSet":
        return []
    mounts = (each for container in pod.spec.containers for each in container.volume_mounts)
    return sorted(
        {host_folders.plain(paths[each.name]) for each in mounts if each.name in paths and not each.read_only}
    )


def _any_has_condition(condition: str, nodes: Iterable[core_pb2.Node]) -> bool:
    """Return whether the condition is True on any of the nodes."""
    return any(conditions.is_true(node.status.conditions, condition) for node in nodes)


def _addresses_of(nodes: Iterable[core_pb2.Node], *types: str) -> set[str]:
    return {each.address for node in nodes for each in node.status.addresses if each.type in types}
