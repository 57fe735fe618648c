"""The objects with which howbe-ingresses get certificates from an ACME authority."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

from h9s._pb import config_pb2, networking_pb2

NAMESPACE = "h9s-system"
#: The Lease of the howbe-ingress that orders.
ORDER_LEASE = "h9s-acme"
#: The Lease whose annotation has the pending challenges. Every node may read Leases, in every version.
CHALLENGE_LEASE = "h9s-acme-challenges"
#: The Secrets with the account and the orders at each authority begin with this.
ACCOUNT_PREFIX = "h9s-acme-account-"
#: The Secret for DNS challenges, which prove to the authority that the cluster controls a host name.
DNS_SECRET = "h9s-acme-dns"
TLS_TYPE = "kubernetes.io/tls"
#: On a Secret that h9s has made: the digest of its certificate.
ISSUED_ANNOTATION = "h9s.io/acme-certificate"
#: On such a Secret: the hosts that were ordered, separated by commas. An authority may add others.
HOSTS_ANNOTATION = "h9s.io/acme-hosts"
#: On an Ingress, "false": h9s gets no certificates for it.
ACME_ANNOTATION = "h9s.io/acme"
#: On the namespace h9s-system: a label that says whether nodes may get certificates. Without the label, they
#: may only if they have already begun to get them.
ACME_LABEL = "h9s.io/acme"
_CERT_MANAGER = ("cert-manager.io/issuer", "cert-manager.io/cluster-issuer")
_CERT_MANAGER_DEFAULT = "kubernetes.io/tls-acme"


def is_allowed(labels: Mapping[str, str], *, has_lease: bool) -> bool:
    """Return whether nodes may get certificates.

    `labels` are those of the namespace h9s-system. If they do not decide, nodes may go on if they have
    already begun, which `has_lease` shows: it says whether `ORDER_LEASE` exists.
    """
    return labels[ACME_LABEL] == "true" if ACME_LABEL in labels else has_lease


def opt_out_of(ingress: networking_pb2.Ingress) -> str:
    """Return the annotation by which the Ingress is cert-manager's, or wants no certificates; "" if it has
    none."""
    annotations = ingress.metadata.annotations
    for name, value in ((_CERT_MANAGER_DEFAULT, "true"), (ACME_ANNOTATION, "false")):
        if annotations.get(name, "").lower() == value:
            return name
    return next((name for name in _CERT_MANAGER if name in annotations), "")


def wants_certificates(ingress: networking_pb2.Ingress) -> bool:
    """Return whether h9s may get certificates for the Ingress."""
    return not opt_out_of(ingress)


def is_account(namespace: str, name: str) -> bool:
    """Return whether the Secret of this name holds an ACME account."""
    return namespace == NAMESPACE and name.startswith(ACCOUNT_PREFIX)


def certificate_digest(certificate: bytes) -> str:
    """Return the value for `ISSUED_ANNOTATION`."""
    return hashlib.sha256(certificate).hexdigest()


def is_issued(secret: config_pb2.Secret) -> bool:
    """Return whether h9s has made the Secret, and nobody has put another certificate into it since."""
    digest = certificate_digest(secret.data.get("tls.crt", b""))
    return secret.type == TLS_TYPE and secret.metadata.annotations.get(ISSUED_ANNOTATION) == digest
