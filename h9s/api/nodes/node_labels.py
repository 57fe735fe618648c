"""Which labels a node may set on its own Node: Kubernetes' NodeRestriction.

Labels decide which pods a node gets, so those that only administrators set are safe from a stolen node
certificate. The lists are those of Kubernetes.
"""

from __future__ import annotations

_RESERVED = "node-restriction.kubernetes.io"
_KUBERNETES = ("kubernetes.io", "k8s.io")
#: The labels in Kubernetes' domains that a node may set, beside all labels in `_DOMAINS`.
_LABELS = frozenset(
    {
        "kubernetes.io/hostname",
        "kubernetes.io/os",
        "kubernetes.io/arch",
        "beta.kubernetes.io/os",
        "beta.kubernetes.io/arch",
        "node.kubernetes.io/instance-type",
        "beta.kubernetes.io/instance-type",
        "topology.kubernetes.io/region",
        "topology.kubernetes.io/zone",
        "failure-domain.beta.kubernetes.io/region",
        "failure-domain.beta.kubernetes.io/zone",
    }
)
_DOMAINS = ("kubelet.kubernetes.io", "node.kubernetes.io")


def may_node_set(label: str) -> bool:
    """Return whether a node may set, change and remove this label (a key) of its own Node."""
    domain = label.rpartition("/")[0]
    if _is_under(domain, _RESERVED):
        return False
    is_kubernetes = any(_is_under(domain, name) for name in _KUBERNETES)
    return not is_kubernetes or label in _LABELS or any(_is_under(domain, name) for name in _DOMAINS)


def _is_under(domain: str, parent: str) -> bool:
    return domain == parent or domain.endswith(f".{parent}")
