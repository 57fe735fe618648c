"""How a namespace is confined, and which hosts are set aside for it. Pure.

Those who may edit a *confined* namespace must not get access to the nodes, or to the traffic of other
namespaces.
"""

from __future__ import annotations

from h9s._pb import meta_pb2

#: A namespace's label: with `true`, its editors reach neither the nodes nor the traffic of others.
CONFINED = "h9s.io/confined"
#: A namespace's annotation: the hosts that are set aside for its Ingresses, separated by commas.
INGRESS_HOSTS = "h9s.io/ingress-hosts"


def is_confined(namespace: meta_pb2.ObjectMeta) -> bool:
    """Return whether the namespace is confined.

    An invalid label, which an earlier version may have stored, confines it too.
    """
    return namespace.labels.get(CONFINED, "false") != "false"


def hosts_set_aside(namespace: meta_pb2.ObjectMeta) -> frozenset[str] | None:
    """Return the hosts and wildcards that are set aside for a namespace, or None if it lacks the
    annotation."""
    listed = namespace.annotations.get(INGRESS_HOSTS)
    return None if listed is None else frozenset(listed.replace(",", " ").split())
