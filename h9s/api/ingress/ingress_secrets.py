"""The Secrets that an Ingress refers to. Nodes may read these."""

from __future__ import annotations

from h9s._pb import networking_pb2

#: The annotations of ingress-nginx begin with this.
NGINX_PREFIX = "nginx.ingress.kubernetes.io/"
#: On the Ingress of a router that a stack could not convert safely: why it refuses all requests.
CLOSED_BECAUSE = "h9s.io/closed-because"


def auth_secret_of(ingress: networking_pb2.Ingress) -> str:
    """Return the name of the Secret with an Ingress's passwords; "" if it names none in its own namespace."""
    text = ingress.metadata.annotations.get(f"{NGINX_PREFIX}auth-secret", "").strip()
    name = text.removeprefix(f"{ingress.metadata.namespace}/")
    return "" if "/" in name else name


def secrets_of(ingress: networking_pb2.Ingress) -> set[str]:
    """Return the names of the Secrets with an Ingress's certificates and passwords."""
    # "" stands for a Secret that is not named.
    return {auth_secret_of(ingress), *(tls.secret_name for tls in ingress.spec.tls)} - {""}
