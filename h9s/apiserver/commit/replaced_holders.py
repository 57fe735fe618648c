"""Refuses the writes of a scheduler or controller manager whose Lease was taken because its node is lost.

Its successor does not wait as long as the Lease says (`client.election`). So if the node returns, the old
holder may still take itself for the active one. Both programs act only by commits, so this stops it.
"""

from __future__ import annotations

from h9s._pb.coordination_pb2 import Lease
from h9s.api.cluster.components import REPLACED_HOLDER
from h9s.apiserver.stored_objects import find
from h9s.client.election import NAMESPACE
from h9s.errors import UnavailableError
from h9s.pki import ROLE_COMPONENT, Identity
from h9s.store.protocol import View

#: The Leases, by the last part of the name in a certificate. On an installed machine, that name is also the
#: program's identity in the election.
_LEASES = {"scheduler": "howbe-scheduler", "controller-manager": "howbe-controller-manager"}


def require_not_replaced(caller: Identity, view: View) -> None:
    """Raise UnavailableError if the caller was replaced. It retries such a commit until it learns that."""
    if caller.role != ROLE_COMPONENT:
        return
    name = _LEASES.get(caller.name.rpartition(".")[2])
    lease = find(view, Lease, NAMESPACE, name) if name else None
    if lease is None or lease.spec.holder_identity == caller.name:
        return
    if lease.metadata.annotations.get(REPLACED_HOLDER) == caller.name:
        raise UnavailableError(f"{caller.name} was replaced by {lease.spec.holder_identity}")
