"""The Secrets that a node may write, because its howbe-ingress gets certificates. Pure."""

from __future__ import annotations

from h9s._pb import api_pb2, config_pb2, networking_pb2
from h9s.api import acme
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.apiserver.auth.authorization import forbidden
from h9s.pki import ROLE_NODE, Identity
from h9s.store.protocol import View

_SECRET = kind_of(config_pb2.Secret)
_INGRESS = kind_of(networking_pb2.Ingress)
_VERBS = (api_pb2.Operation.CREATE, api_pb2.Operation.UPDATE)


def is_secret_of_node(caller: Identity, operation: api_pb2.Operation, kind: Kind) -> bool:
    """Whether a node sends a Secret that claims to be an account or an issued certificate. Then
    `authorize_secret` decides; its other Secrets are refused before anything is read."""
    if caller.role != ROLE_NODE or kind is not _SECRET or operation.verb not in _VERBS:
        return False
    sent = config_pb2.Secret.FromString(operation.object.value)
    return acme.is_account(sent.metadata.namespace, sent.metadata.name) or acme.is_issued(sent)


def authorize_secret(caller: Identity, new: ApiObject | None, old: ApiObject | None, view: View) -> None:
    """Raise ForbiddenError unless the Secret is an ACME account, or a certificate that an Ingress names and
    that h9s has made, before the write as after it."""
    assert isinstance(new, config_pb2.Secret)
    metadata = new.metadata
    before = old if isinstance(old, config_pb2.Secret) else config_pb2.Secret()
    if acme.is_account(metadata.namespace, metadata.name):
        # The apiserver would put a token into a Secret of another type.
        is_allowed = new.type in ("", "Opaque")
    else:
        is_issued = acme.is_issued(new) and (old is None or acme.is_issued(before))
        is_allowed = is_issued and _is_certificate(metadata.namespace, metadata.name, view)
    has_same_owners = all(
        list(getattr(metadata, name)) == list(getattr(before.metadata, name))
        for name in ("owner_references", "finalizers")
    )
    if not (is_allowed and has_same_owners):
        raise forbidden(caller, "write secrets, except the certificates that it gets for Ingresses")


def _is_certificate(namespace: str, name: str, view: View) -> bool:
    """Whether an Ingress of the namespace has its certificate in this Secret, and not only its passwords."""
    return any(
        tls.secret_name == name
        for found in view.siblings(f"{_INGRESS.key_prefix}{namespace}/")
        for tls in networking_pb2.Ingress.FromString(found.value).spec.tls
    )
