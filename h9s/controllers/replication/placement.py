"""Chooses the node for a new copy, and a volume's port. Pure.

A volume's *group* is the volume itself and its *siblings*, the volumes that pods use together with it. The
copies of a group belong on the nodes of its first volume.
"""

from __future__ import annotations

import zlib
from ipaddress import IPv4Network

from h9s._pb import core_pb2
from h9s.api.images import unfit_images
from h9s.api.nodes import device_files
from h9s.api.volumes import replication
from h9s.api.volumes.replication import CONNECTED, CURRENT, DEGRADED, ESTABLISHED
from h9s.controllers.cluster import ZONE_LABEL
from h9s.controllers.replication.observed import ObservedVolume, is_broken
from h9s.placement import filters, volume_matching
from h9s.placement.node import ObservedNode, observed_node
from h9s.placement.pod_requirements import requirements_of
from h9s.placement.taints import untolerated


def obstacle(observed: ObservedVolume, name: str) -> str:
    """Return why the node cannot get a new copy now; "" if it can."""
    node, record = observed.nodes.get(name), observed.record
    if node is None:
        return "there is no such node"
    offer = replication.offer_of(node, record.spec.pool)
    # The new copy replaces an old one on that node, so the old one's space counts as free.
    old = (each for each in (*record.status.copies, *record.status.retired) if each.node_name == name)
    if why := offer.obstacle(record.spec.size_bytes - sum(each.report.size_bytes for each in old)):
        return why
    if not observed.is_ready(name) or not address_of(observed, node):
        return "it is not ready"
    if record.spec.port in offer.foreign_ports:
        return f"another program has the DRBD device {record.spec.port}"
    if not volume_matching.allows_node(observed.storage_class, name, node.metadata.labels):
        return "the class's allowedTopologies exclude it"
    return ""


def wanted_nodes(observed: ObservedVolume) -> list[str]:
    """Return the nodes on which the volume needs copies, so that its pods can run.

    The first of these cases that applies decides:

    1. The group is to be created on a node or moved to it: that node.
    2. No pod of the group is on a node, and no node with a copy suits the pods: one node that suits them.
    3. Otherwise: the nodes on which the group's first volume has its copies.
    """
    if observed.destination:
        return [observed.destination]
    pod_nodes = {name for each in observed.group for name in each.pod_nodes}
    if not pod_nodes and not any(
        suits_pods(observed, each.node_name) for each in observed.record.status.copies
    ):
        suiting = (name for name in sorted(observed.nodes) if suits_pods(observed, name))
        able = [name for name in suiting if not obstacle(observed, name)]
        return [able[0]] if able else []
    # While the volumes are in use on different nodes, no pod can have them together anyway.
    return _nodes_of_group(observed) if len(pod_nodes) <= 1 else []


def would_wait_for_resync(observed: ObservedVolume) -> bool:
    """Return whether a new copy on the destination of a move would have to wait for another volume. Each node
    takes part in one resync at a time."""
    record, destination = observed.record, observed.destination
    if not destination:
        return False
    # The volumes of a group go one after the other, in an order that their pods do not change.
    for sibling in observed.siblings:
        is_earlier = sibling.record.metadata.name < record.metadata.name
        if is_earlier and destination not in replication.current_nodes(sibling.record):
            return True
    for other in observed.others:
        source = replication.copy_on(other, other.status.primary)
        if source is None or other.status.phase != DEGRADED:
            continue
        is_resyncing = source.report.connection in CONNECTED - ESTABLISHED
        shares_node = any(replication.copy_on(other, name) for name in (record.status.primary, destination))
        if is_resyncing and shares_node:
            return True
    return False


def suits_pods(observed: ObservedVolume, name: str) -> bool:
    """Return whether its pods' selectors, tolerations, devices, images and local volumes allow the node."""
    # If the pods use local volumes too, all of these must be on this node.
    if name not in observed.nodes or not observed.local_nodes <= {name}:
        return False
    node = ObservedNode(name, observed.nodes[name].metadata.labels)
    # The taints for a node's conditions are temporary.
    taints = [
        each for each in observed.nodes[name].spec.taints if not each.key.startswith("node.kubernetes.io/")
    ]
    return all(
        filters.matches_node_affinity(requirements_of(pod), node)
        and device_files.has_needed(observed.nodes[name], pod.metadata.annotations)
        and not unfit_images.unfit_on(observed.nodes[name], pod)
        and (pod.spec.node_name == name or untolerated(pod.spec.tolerations, taints) is None)
        for pod in observed.pods
    )


def has_wrong_architecture(observed: ObservedVolume, name: str) -> bool:
    """Return whether an image of the group's pods is known to lack the node's architecture."""
    pods = [pod for member in observed.group for pod in member.pods] or observed.future_pods
    return name in observed.nodes and any(unfit_images.unfit_on(observed.nodes[name], pod) for pod in pods)


def _nodes_of_group(observed: ObservedVolume) -> list[str]:
    """Return the nodes on which the group's first volume has a copy that is not broken, its primary first.
    The list is empty for the first volume itself."""
    first = observed.group[0].record
    if first is observed.record:
        return []
    copies = sorted(first.status.copies, key=lambda each: each.node_name != first.status.primary)
    return [each.node_name for each in copies if not is_broken(each)]


def best_node(observed: ObservedVolume) -> str:
    """Return the node for the first copy, or for one beside the primary's; "" if none can take it."""
    status = observed.record.status
    # Prefer these nodes. On any other, this volume or its siblings would have to be copied again as soon as a
    # pod uses them together.
    wanted = [observed.destination, *_nodes_of_group(observed), *observed.future_nodes]
    primary = observed.nodes.get(status.primary, core_pb2.Node())
    # If no pod is known, an empty one stands for a pod without constraints or tolerations.
    pods = (
        [pod for member in observed.group for pod in member.pods] or observed.future_pods or [core_pb2.Pod()]
    )
    needs = {requirements_of(pod) for pod in pods}
    suspects = {each.node_name for each in (*status.copies, *status.retired) if each.state != CURRENT}

    def cost(name: str) -> tuple[object, ...]:
        """Return the key that sorts the best node first. In this order, it prefers wanted nodes, nodes that
        suit the pods, nodes without a copy that is not current, another zone than the primary's, and more
        free space."""
        node = observed.nodes[name]
        return (
            wanted.index(name) if name in wanted else len(wanted),
            has_wrong_architecture(observed, name),
            not all(filters.passes_static_filters(each, observed_node(node)) for each in needs),
            name in suspects,
            node.metadata.labels.get(ZONE_LABEL) == primary.metadata.labels.get(ZONE_LABEL),
            -replication.offer_of(node, observed.record.spec.pool).free_bytes,
            name,
        )

    possible = (name for name in observed.nodes if name != status.primary and not obstacle(observed, name))
    return min(possible, key=cost, default="")


def address_of(observed: ObservedVolume, node: core_pb2.Node) -> str:
    """Return the address at which other copies reach the node. With WireGuard that is the gateway address of
    its pod network, which can be reached only through the tunnel."""
    if observed.is_wireguard:
        return str(IPv4Network(node.spec.pod_cidr).network_address + 1) if node.spec.pod_cidr else ""
    return next((each.address for each in node.status.addresses if each.type == "InternalIP"), "")


def free_port(observed: ObservedVolume) -> int:
    """Return the volume's port if nothing else has it, or else a free one; 0 if all are taken. Two records
    may choose the same port at once, so a port is used only after a later decision has found it stored and
    unique."""
    offers = map(replication.offer_of, observed.nodes.values())
    # The port 0 means that the record has none yet.
    taken = {0, *observed.taken_ports, *(port for offer in offers for port in offer.foreign_ports)}
    if observed.record.spec.port not in taken:
        return observed.record.spec.port
    free = [port for port in replication.PORTS if port not in taken]
    return free[zlib.crc32(observed.new_id.encode()) % len(free)] if free else 0
