"""Which shared networks the pods of a confined namespace may join. Pure.

A pod joins a shared network by carrying the network's label, and anybody who writes a pod chooses its labels.
So a confined namespace has a list of networks, which only an administrator can change. Admission refuses a
label that the list lacks, and the proxies ignore such a label on a pod that already exists.

If a namespace is confined without a list, admission gives it a note that counts as an empty one. A confined
namespace with neither therefore comes from h9s 0.4.0 or earlier. It is not restricted until it gets a list of
the networks that it uses, which happens at the end of the upgrade, or when it is restored from a backup.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from h9s._pb.core_pb2 import Pod
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.access.confinement import is_confined
from h9s.api.kinds import KINDS, ApiObject
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_names import SHARED_NETWORK, object_name
from h9s.api.workloads.pod_templates import template_of

#: A namespace's annotation: the shared networks that its pods may join although it is confined, separated by
#: commas.
SHARED_NETWORKS = "h9s.io/shared-networks"
#: On a namespace that was confined without `shared-networks`: its list is empty. h9s writes it.
NO_SHARED_NETWORKS = "h9s.io/no-shared-networks"
#: From this feature level on, all servers enforce the list.
LEVEL = 16
#: The most networks that are listed automatically. The annotations of an object have a limited size.
MAX_IN_USE = 1000
#: The kinds that can join a network: pods, and whatever has a template for pods.
JOINING_KINDS = tuple(
    kind for kind in KINDS if kind.message is Pod or template_of(kind.message()) is not None
)


def lacks_list(namespace: ObjectMeta) -> bool:
    """Return whether an earlier version has confined the namespace, and its networks have not been listed
    yet."""
    has_list = SHARED_NETWORKS in namespace.annotations or NO_SHARED_NETWORKS in namespace.annotations
    return is_confined(namespace) and not has_list


def listed_networks(namespace: ObjectMeta) -> list[str]:
    """Return the entries of the namespace's list of networks, as they are written."""
    return namespace.annotations.get(SHARED_NETWORKS, "").replace(",", " ").split()


def allowed_networks(namespace: ObjectMeta) -> frozenset[str] | None:
    """Return the networks that the namespace may join, or None if it may join all.

    The list may have Docker's name of a network, such as `traefik_default`. Its label has `traefik-default`.
    """
    if not is_confined(namespace) or lacks_list(namespace):
        return None
    listed = listed_networks(namespace)
    return frozenset([*listed, *map(object_name, listed)])


def effective_labels(labels: Mapping[str, str], allowed: frozenset[str] | None) -> Mapping[str, str]:
    """Return a pod's labels without those of the shared networks that its namespace may not join."""
    if allowed is None:
        return labels
    return {
        label: value
        for label, value in labels.items()
        if not label.startswith(SHARED_NETWORK) or label.removeprefix(SHARED_NETWORK) in allowed
    }


def joined_networks(obj: ApiObject | None) -> set[str]:
    """Return the shared networks of a pod, or of a workload's template. Other objects have none."""
    if obj is None:
        return set()
    pod = obj if isinstance(obj, Pod) else template_of(obj)
    if pod is None:
        return set()
    labels = pod.metadata.labels
    return {label.removeprefix(SHARED_NETWORK) for label in labels if label.startswith(SHARED_NETWORK)}


def networks_in_use(objects: Iterable[ApiObject]) -> list[str]:
    """Return the shared networks that these objects of one namespace use, in alphabetical order.

    A workload counts even while it has no pods. The ReplicaSets that a Deployment keeps of its earlier
    revisions do not count.
    """
    used: set[str] = set()
    for obj in objects:
        owner = controller_of(obj)
        is_revision = owner is not None and owner.kind == "Deployment" and not isinstance(obj, Pod)
        if not is_revision:
            used |= joined_networks(obj)
    return sorted(used)[:MAX_IN_USE]
