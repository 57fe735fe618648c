"""Whether an administrator has let nodes get certificates. Pure."""

from __future__ import annotations

from h9s._pb import coordination_pb2, core_pb2
from h9s.api.ingress import acme
from h9s.api.kinds import kind_of
from h9s.api.objects import object_key
from h9s.store.protocol import View


def is_acme_on(view: View) -> bool:
    """Return whether nodes may get certificates. A label on ACME's Namespace says so.

    A cluster that got certificates before that label existed is recognized by the Lease for ACME orders. No
    node can create that Lease while ACME is off.
    """
    found = view.get(object_key(kind_of(core_pb2.Namespace), "", acme.NAMESPACE))
    labels = core_pb2.Namespace.FromString(found.value if found else b"").metadata.labels
    lease = view.get(object_key(kind_of(coordination_pb2.Lease), acme.NAMESPACE, acme.ORDER_LEASE))
    return acme.is_allowed(labels, has_lease=lease is not None)
