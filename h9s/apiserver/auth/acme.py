"""The Secrets that a node may write, because its howbe-ingress gets certificates. Pure."""

from __future__ import annotations

from h9s._pb import api_pb2, config_pb2, networking_pb2
from h9s.api.ingress import acme
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.apiserver.auth.acme_switch import is_acme_on
from h9s.apiserver.auth.authorization import forbidden
from h9s.pki import ROLE_NODE, Identity
from h9s.store.protocol import View

_SECRET = kind_of(config_pb2.Secret)
_INGRESS = kind_of(networking_pb2.Ingress)
_VERBS = (api_pb2.Operation.CREATE, api_pb2.Operation.UPDATE)
_TLS_ENTRIES = ("tls.crt", "tls.key")
_ANNOTATIONS = (acme.ISSUED_ANNOTATION, acme.HOSTS_ANNOTATION)


def is_secret_of_node(caller: Identity, operation: api_pb2.Operation, kind: Kind) -> bool:
    """Return whether a node writes a Secret that claims to be an ACME account or an issued certificate.
    `authorize_secret` decides about such a write. A node's writes of other Secrets are refused before
    anything is read."""
    if caller.role != ROLE_NODE or kind is not _SECRET or operation.verb not in _VERBS:
        return False
    sent = config_pb2.Secret.FromString(operation.object.value)
    return acme.is_account(sent.metadata.namespace, sent.metadata.name) or acme.is_issued(sent)


def require_acme(caller: Identity, view: View) -> None:
    """Raise ForbiddenError unless an administrator has let nodes get certificates."""
    if not is_acme_on(view):
        step = f"howbectl label --overwrite namespace {acme.NAMESPACE} {acme.ACME_LABEL}=true"
        raise forbidden(
            caller, f"get certificates: ACME is off in this cluster, and you can turn it on with `{step}`"
        )


def authorize_secret(
    caller: Identity, operation: api_pb2.Operation, old: ApiObject | None, view: View
) -> None:
    """Raise ForbiddenError unless the Secret is an ACME account, or a certificate that Ingresses want h9s to
    get. A certificate may replace only another one that h9s has got."""
    require_acme(caller, view)
    # Judge the Secret as the node has sent it, because webhooks and policies may add what the node may not.
    new = config_pb2.Secret.FromString(operation.object.value)
    metadata = new.metadata
    before = old if isinstance(old, config_pb2.Secret) else config_pb2.Secret()
    if acme.is_account(metadata.namespace, metadata.name):
        # The apiserver would put a token into a Secret of another type.
        is_allowed = new.type in ("", "Opaque")
    else:
        is_issued = acme.is_issued(new) and (old is None or acme.is_issued(before))
        has_same_rest = _rest_of(new) == _rest_of(before)
        is_allowed = is_issued and has_same_rest and _is_wanted(metadata.namespace, metadata.name, view)
    has_same_owners = all(
        list(getattr(metadata, name)) == list(getattr(before.metadata, name))
        for name in ("owner_references", "finalizers")
    )
    if not (is_allowed and has_same_owners):
        raise forbidden(caller, "write secrets, except the certificates that it gets for Ingresses")


def _rest_of(secret: config_pb2.Secret) -> tuple[object, ...]:
    """Return what a node must not set beside a certificate: pods may take other entries as variables or
    files, and controllers act on labels and annotations."""
    metadata = secret.metadata
    return (
        {name: value for name, value in secret.data.items() if name not in _TLS_ENTRIES},
        {name: text for name, text in metadata.annotations.items() if name not in _ANNOTATIONS},
        dict(secret.string_data),
        dict(metadata.labels),
        secret.immutable,
    )


def _is_wanted(namespace: str, name: str, view: View) -> bool:
    """Return whether some Ingresses of the namespace have their certificate in this Secret, and all of them
    want h9s to get that certificate."""
    mention = name.encode()
    ingresses = (
        networking_pb2.Ingress.FromString(found.value)
        for found in view.siblings(f"{_INGRESS.key_prefix}{namespace}/")
        # Searching the bytes rules out most Ingresses before they are decoded.
        if mention in found.value
    )
    naming = [one for one in ingresses if any(tls.secret_name == name for tls in one.spec.tls)]
    return bool(naming) and all(map(acme.wants_certificates, naming))
