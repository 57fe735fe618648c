"""Keeps a copy of a namespace away from its original. Pure; raises RefusedError.

A copy has the original's passwords, and often its addresses. So it gets a NetworkPolicy that lets its pods
connect only to each other. Policies add up, so the copied ones are narrowed too. What no policy covers is
left out of the copy, or named in its plan.
"""

from __future__ import annotations

import base64
import ipaddress
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any

from h9s._pb.cluster_backups_pb2 import BackupRestoreSpec, RestoreStep
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Node, Pod, PodSpec
from h9s._pb.networking_pb2 import NetworkPolicy, NetworkPolicyPeer
from h9s._pb.services_pb2 import Endpoints
from h9s._pb.volumes_pb2 import Volume
from h9s.api import conditions
from h9s.api.backups import backups, restore_steps
from h9s.api.cluster.components import SERVICE_PROXY_READY
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.manifests.codec import to_dict
from h9s.api.objects import object_name
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_volumes import may_hold_data
from h9s.api.volumes import smb, storage
from h9s.api.workloads import pods
from h9s.backups.records import at_most
from h9s.errors import RefusedError
from h9s.stacks.members import plain_name, stack_of

_NAMESPACE_LABEL = "kubernetes.io/metadata.name"
#: Host paths that may have sockets: /run and /var/run, except for disks in /run/media, and files named
#: *.sock.
_SOCKETS = re.compile(r"/(?:var/)?run(?!/media(?:/|$))(?:/|$)|.*\.sock$")
#: These fields are not searched for the original's namespace. In them, its name is no address, or is only
#: repeated from elsewhere in the object.
_SKIPPED = frozenset(
    {"labels", "matchLabels", "selector", "image", "managedFields", "status"}
    | {"kubectl.kubernetes.io/last-applied-configuration", backups.COPY_OF}
)
_MOST_NAMED = 10


def is_isolated(spec: BackupRestoreSpec) -> bool:
    """Return whether the restore makes a copy that has pods, and is not told to let them reach everything."""
    return bool(spec.copy_to) and not spec.claim_name and backups.REACH_ALL not in spec.reach


def policy_name(spec: BackupRestoreSpec) -> str:
    """Return the name of a copy's network policy. Stacks that are copied into one namespace have one each."""
    return f"{backups.COPY_POLICY}-{plain_name(spec.stack)}" if spec.stack else backups.COPY_POLICY


def is_policy(obj: ApiObject) -> bool:
    """Return whether the object is the network policy of a copy."""
    return isinstance(obj, NetworkPolicy) and f"{obj.metadata.name}-".startswith(f"{backups.COPY_POLICY}-")


def policy_of(spec: BackupRestoreSpec, api: Endpoints) -> NetworkPolicy:
    """Return the network policy that keeps a copy away from its original.

    `api` are the endpoints of the API's Service, which the copy may reach, because databases elect their
    primaries through the API. The RBAC roles of a copy hold only in its own namespace.
    """
    policy = NetworkPolicy()
    policy.metadata.name, policy.metadata.namespace = policy_name(spec), spec.copy_to
    policy.metadata.annotations[backups.GUARD_MACHINE] = "true"
    policy.spec.policy_types.append("Egress")
    # SetInParent makes a selector present although it is empty, and an empty one selects all pods.
    policy.spec.pod_selector.SetInParent()
    policy.spec.pod_selector.match_labels.update({STACK_LABEL: spec.stack} if spec.stack else {})
    peers = policy.spec.egress.add().to
    peers.add().pod_selector.SetInParent()
    # Each entry of `--reach` is an address, a range of addresses or the name of a namespace.
    for each in spec.reach:
        if block := backups.address_block(each):
            peers.add().ip_block.cidr = block
        else:
            peers.add().namespace_selector.match_labels[_NAMESPACE_LABEL] = each
    for subset in api.subsets:
        rule = policy.spec.egress.add()
        for address in sorted(each.ip for each in (*subset.addresses, *subset.not_ready_addresses)):
            rule.to.add().ip_block.cidr = str(ipaddress.ip_network(address))
        for port in subset.ports:
            rule.ports.add(protocol="TCP").port.int_value = port.port
    return policy


def narrow(policy: NetworkPolicy) -> bool:
    """Let a copied policy allow connections only within its namespace, in place. Return whether it had to be
    changed for that."""
    if not _leads_out(policy):
        return False
    # Drop the peers that are addresses, and the namespace selectors of the others. A rule without peers
    # allows everything. So it gets one peer for all pods of the namespace, and a rule that loses all its
    # peers is removed.
    for rule in list(policy.spec.egress):
        inside = [
            NetworkPolicyPeer(pod_selector=each.pod_selector)
            for each in rule.to or [NetworkPolicyPeer()]
            if not each.HasField("ip_block")
        ]
        if inside:
            del rule.to[:]
            rule.to.extend(inside)
        else:
            policy.spec.egress.remove(rule)
    return True


def _leads_out(policy: NetworkPolicy) -> bool:
    """Return whether the policy allows connections to anything outside its namespace."""
    return "Egress" in policy.spec.policy_types and any(
        not rule.to or any(to.HasField("ip_block") or to.HasField("namespace_selector") for to in rule.to)
        for rule in policy.spec.egress
    )


def socket_of(spec: PodSpec) -> str:
    """Return a host path through which the pod can talk to other programs of its machine, even if it is
    read-only; "" if it has none."""
    paths = (each.host_path for each in spec.volumes)
    return next((each.path for each in paths if each.type == "Socket" or _SOCKETS.match(each.path)), "")


def require_no_strangers(spec: BackupRestoreSpec, chosen: Sequence[ApiObject], found: Iterable[Pod]) -> None:
    """Raise RefusedError if a new policy would cut off pods that do not come from the copied objects.

    `chosen` are the objects to copy, and `found` are the pods that the cluster has now.
    """
    # A pod counts as the copy's own if it is named like one of the objects, with or without a suffix.
    own = tuple(f"{each.metadata.name}-" for each in chosen if each.metadata.namespace)
    strangers = [
        pod.metadata.name
        for pod in filter(pods.is_active, found)
        if pod.metadata.namespace == spec.copy_to and spec.stack in ("", stack_of(pod))
        if not f"{pod.metadata.name}-".startswith(own)
    ]
    if strangers:
        raise RefusedError(
            f"a copy reaches only itself, and so would the other pods of namespace {spec.copy_to} "
            f"({_some(strangers)}): choose a new namespace, or say --reach {backups.REACH_ALL}"
        )


def summary(spec: BackupRestoreSpec) -> RestoreStep:
    """Return the first step of a copy's plan."""
    if not is_isolated(spec):
        reached = "all that the original does, and the original itself"
    else:
        more = "".join(f", {each}" for each in spec.reach)
        cure = f"--reach allows more, and so does deleting networkpolicy/{policy_name(spec)}"
        reached = f"only itself{more}, the DNS and the API; {cure}"
    # Released versions of howbectl confirm a copy only if a step begins with these words.
    return restore_steps.step(restore_steps.REACH, f"{backups.REACHES} {reached}")


def gaps(nodes: Collection[Node], others: Iterable[NetworkPolicy]) -> list[str]:
    """Return warnings about the ways around the copy's policy. `others` are the policies in its namespace
    that the restore does not write."""
    unprotected = [
        node.metadata.name
        for node in nodes
        # Policies need the proxy and the cluster's pod network. Only nodes with both have these conditions.
        if not all(
            conditions.get(node.status.conditions, it) for it in (SERVICE_PROXY_READY, "NetworkUnavailable")
        )
    ]
    names_by_warning = {
        "nothing keeps the copy from the original on nodes that cannot enforce network policies": unprotected,
        "these policies of the copy's namespace may let it reach more": [
            each.metadata.name for each in others if _leads_out(each) and not is_policy(each)
        ],
    }
    return [f"{text}: {_some(names)}" for text, names in names_by_warning.items() if names]


def ties(new: ApiObject, specs: Iterable[PodSpec], namespace: str) -> Iterator[str]:
    """Yield warnings about what still connects a copied object with the original in `namespace`. `specs` are
    those of its pods. A warning names a field but never quotes its value, which may be a password."""
    name = object_name(new)
    if places := list(_mentions(_content(new), re.escape(namespace), "")):
        yield f"{name} names the namespace {namespace} in {_some(places)}"
    if shared := [place for spec in specs for each in spec.volumes if (place := _shared_files(each))]:
        yield f"{name} reads the original's files in {_some(shared)}"
    if kind_of(new).is_custom:
        yield f"an operator in another namespace acts on {name}, and is not kept from the original"


def _shared_files(volume: Volume) -> str:
    """Return the NFS export, host path or SMB share that the volume shares with the original, if any."""
    if volume.HasField("nfs"):
        return storage.nfs_export(volume.nfs)
    return volume.host_path.path if may_hold_data(volume.host_path.path) else smb.share_of(volume).source


def _content(new: ApiObject) -> dict[str, Any]:
    """Return the object as a dict in which the base64 values of a Secret or ConfigMap are decoded."""
    content = to_dict(new)
    if kind_of(new).is_custom:
        return content
    key = "data" if isinstance(new, Secret) else "binaryData"
    encoded = content.get(key, {}).items()
    content[key] = {name: base64.b64decode(value).decode(errors="replace") for name, value in encoded}
    return content


def _mentions(value: object, namespace: str, path: str) -> Iterator[str]:
    """Yield the field paths of the strings that mention the namespace: in a host name, after the word
    "namespace" or "-n", or as their whole value. `namespace` is escaped for a regular expression."""
    if isinstance(value, dict):
        for key in sorted(value.keys() - _SKIPPED):
            yield from _mentions(value[key], namespace, f"{path}.{key}".lstrip("."))
    elif isinstance(value, list):
        for index, item in enumerate(value):
            label = item.get("name", index) if isinstance(item, dict) else index
            yield from _mentions(item, namespace, f"{path}[{label}]")
    elif isinstance(value, str):
        # For the namespace shop, `before` finds "db.shop", "*.shop", "$(HOST).shop", "namespace=shop" and
        # "-n shop".
        before = r"[\w*)}]\.|(?i:namespaces?)\W{1,4}|-n "
        # Objects, containers and users are often called like their namespace. So in a field for a name, the
        # namespace as the whole value does not count.
        is_name = path.endswith((".name", "Name", ".hostname"))
        whole = "" if is_name else rf"|^{namespace}$"
        if re.search(rf"(?:{before}){namespace}(?![\w-])|(?<![\w-]){namespace}\.svc{whole}", value):
            yield path


def _some(names: Sequence[str]) -> str:
    return ", ".join(at_most(names, _MOST_NAMED))
