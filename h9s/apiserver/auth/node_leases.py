"""What a node may write into the Leases of virtual addresses, upgrades, ACME and its disk. Pure."""

from __future__ import annotations

from h9s._pb.coordination_pb2 import Lease
from h9s._pb.network_pb2 import ClusterNetwork
from h9s.api.ingress import acme
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.machines.upgrades import NAMESPACE, UPGRADE, is_held
from h9s.api.network import cluster_network
from h9s.api.network.virtual_ips import LEASE_PREFIX, VIRTUAL_IP_LABEL, holder_lease
from h9s.api.volumes.replication_records import DISK_LEASE_PREFIX
from h9s.apiserver.auth.acme import require_acme
from h9s.apiserver.auth.authorization import forbidden
from h9s.apiserver.auth.escalation import ReadObject
from h9s.pki import Identity
from h9s.store.protocol import View

_LEASE = kind_of(Lease)
_MAX_UPGRADE_SECONDS = 60


def restrict_lease(
    node: Identity, new: Lease, old: ApiObject | None, *, view: View, read: ReadObject
) -> None:
    """Raise ForbiddenError unless a machine has a reason for this write. `read` sees the earlier operations
    of the transaction.

    Virtual addresses use two sorts of Lease. The Lease of an address names the machine that holds it. Each
    machine also has one holder Lease, which it renews while it holds any address. To clear a Lease is to
    empty its holder.
    """
    before = old if isinstance(old, Lease) else Lease()
    name, holder, former_holder = new.metadata.name, new.spec.holder_identity, before.spec.holder_identity
    if new.metadata.namespace != NAMESPACE:
        raise forbidden(node, f"write leases outside {NAMESPACE}")
    # Only additions are refused. A machine builds these Leases from scratch for each renewal, so it drops any
    # label that somebody else has added.
    if _rest_of(new) - _rest_of(before):
        raise forbidden(node, f"add labels, owners or finalizers to lease {name!r}")
    # The Lease of its own disk has no further rules.
    if name == DISK_LEASE_PREFIX + node.name:
        return
    if name in (acme.ORDER_LEASE, acme.CHALLENGE_LEASE):
        require_acme(node, view)
    elif holder not in ("", node.name):
        raise forbidden(node, f"write lease {name!r} for {holder!r}")
    elif name == UPGRADE:
        if new.spec.lease_duration_seconds > _MAX_UPGRADE_SECONDS:
            raise forbidden(node, f"hold lease {name!r} for more than {_MAX_UPGRADE_SECONDS} s at a time")
        # A node may not release another machine's Lease, and may take it only after it has expired.
        if former_holder not in ("", node.name) and (
            not holder or is_held(before, now=new.spec.renew_time.seconds)
        ):
            raise forbidden(node, f"take lease {name!r} from {former_holder!r}")
    # `holder_lease("")` is the prefix of the names of all holder Leases.
    elif name.startswith(holder_lease("")):
        # The only write allowed to another machine's holder Lease is to clear it, which a machine does when
        # it takes an address over.
        if name != holder_lease(node.name) and (holder or old is None):
            raise forbidden(node, f"hold lease {name!r} of another machine")
    else:
        # This is the Lease of an address. It can be taken from a machine whose holder Lease was cleared.
        if former_holder not in ("", node.name):
            their_holder_lease = read(_LEASE, NAMESPACE, holder_lease(former_holder))
            if not holder or (
                isinstance(their_holder_lease, Lease) and their_holder_lease.spec.holder_identity
            ):
                raise forbidden(node, f"take lease {name!r} from {former_holder!r}")
        address = name.removeprefix(LEASE_PREFIX)
        # A node may take only addresses of load balancers. Servers write the Lease of the control plane's
        # address as administrators, so this check does not apply to them.
        if former_holder != node.name and not _is_in_a_pool(address, view):
            raise forbidden(node, f"hold {address!r}: no load balancer pool has that")


def _rest_of(lease: Lease) -> set[object]:
    """Return the labels, owners and finalizers, which a node may not add. Only VIRTUAL_IP_LABEL is exempt."""
    metadata = lease.metadata
    labels = (each for each in metadata.labels.items() if each[0] != VIRTUAL_IP_LABEL)
    owners = (each.SerializeToString(deterministic=True) for each in metadata.owner_references)
    return {*labels, *owners, *metadata.finalizers}


def _is_in_a_pool(address: str, view: View) -> bool:
    found = view.get(cluster_network.KEY)
    pools = cluster_network.ranges_of(ClusterNetwork.FromString(found.value)).load_balancers if found else ()
    return any(cluster_network.number_of(address) in pool for pool in pools)
