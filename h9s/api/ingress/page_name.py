"""The web page's name is the host of an Ingress without paths. So its certificate comes like any other: from
the ACME authority, from cert-manager, or from an administrator. Pure."""

from __future__ import annotations

from h9s._pb import config_pb2, meta_pb2, networking_pb2
from h9s.pki import dns_names_of

NAMESPACE = "h9s-system"
PAGE_INGRESS, PAGE_SECRET = "h9s-page", "h9s-page-tls"


def ingress_for(name: str) -> networking_pb2.Ingress:
    """Return the Ingress that gives the page this name."""
    ingress = networking_pb2.Ingress(metadata=meta_pb2.ObjectMeta(name=PAGE_INGRESS, namespace=NAMESPACE))
    ingress.spec.rules.add(host=name)
    ingress.spec.tls.add(hosts=[name], secret_name=PAGE_SECRET)
    return ingress


def names_in(ingress: networking_pb2.Ingress | None) -> list[str]:
    """Return the page's names."""
    entries = () if ingress is None else ingress.spec.tls
    return [host.lower() for tls in entries if tls.secret_name == PAGE_SECRET for host in tls.hosts]


def certified_names(ingress: networking_pb2.Ingress | None, secret: config_pb2.Secret | None) -> list[str]:
    """Return those of the page's names that the Secret has a certificate for."""
    certificate = b"" if secret is None else secret.data.get("tls.crt", b"")
    return [name for name in names_in(ingress) if is_valid_for(certificate, name)]


def is_valid_for(certificate: bytes, name: str) -> bool:
    """Return whether the certificate (PEM) has the name, or a wildcard for it."""
    wildcard = f"*.{name.partition('.')[2]}"
    return any(each.lower() in (name, wildcard) for each in dns_names_of(certificate))
