"""Fills Secrets of the type kubernetes.io/service-account-token with a token.

In Kubernetes a controller does that. Here controllers cannot see the content of Secrets, so the token is
added as part of the write. That happens after all operations of the commit, for two reasons. The
ServiceAccount may come after its Secret. And webhooks must see the same object each time that the transaction
is built, but no two signatures are the same.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from h9s._pb import api_pb2
from h9s._pb.config_pb2 import Secret
from h9s.api.access.token_volume import ROOT_CA_KEY
from h9s.api.access.tokens import ACCOUNT_NAME_ANNOTATION, ACCOUNT_UID_ANNOTATION, SECRET_TYPE
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import encode
from h9s.apiserver import errors
from h9s.apiserver.admission.service_accounts import SERVICE_ACCOUNT
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.commit.draft import Draft
from h9s.apiserver.commit.object_metadata import count_secret_change
from h9s.apiserver.commit.read_write_set import TrackedKey
from h9s.errors import FieldError, InvalidError

_SECRET = kind_of(Secret)
_TOKEN_KEY = "token"
#: To apply the same manifest again is not enough: kubectl sends no write if nothing differs.
_CREATE_AGAIN = "delete the Secret and create it again"
_CREATE = api_pb2.Operation.CREATE
_UPDATE = api_pb2.Operation.UPDATE


def fill_token_secrets(draft: Draft, operations: Sequence[api_pb2.Operation]) -> Iterator[None]:
    """Fill the token Secrets that the operations write, or add a warning that says why not.

    It yields after each Secret, so that the caller can pause there. Raises InvalidError if an update names
    another account for a Secret that already has a token. In a strict request, each warning is an
    InvalidError too.
    """
    for index, (kind, key) in enumerate(draft.results):
        if kind is not _SECRET or key.value is None or operations[index].verb not in (_CREATE, _UPDATE):
            continue
        secret = Secret.FromString(key.value)
        if secret.type == SECRET_TYPE:
            if cause := _fill(draft, index, key, secret):
                if draft.context.strict:
                    raise _invalid(secret, index, FieldError("", cause))
                draft.warnings.append(api_pb2.Warning(operation=index, message=cause))
            yield


def _fill(draft: Draft, index: int, key: TrackedKey, secret: Secret) -> str:
    """Store the Secret with a token if it needs one. Return a warning, or ""."""
    context, metadata = draft.context, secret.metadata
    old = None if key.stored is None else Secret.FromString(key.stored.value)
    # A Secret that this commit deletes and creates again counts as new.
    if old is not None and old.metadata.uid != metadata.uid:
        old = None
    name = metadata.annotations[ACCOUNT_NAME_ANNOTATION]
    filled = old if old is not None and _is_filled(old) else None
    if filled is not None:
        _keep_account(secret, filled, index)
        key.value = encode(secret)
    # A new Secret that already names its account's uid is a copy of a filled one. Its token is bound to the
    # original Secret, so it needs a new one.
    is_copy = old is None and ACCOUNT_UID_ANNOTATION in metadata.annotations
    if _token_of(secret) and not is_copy:
        return ""
    account = draft.keys.read_object(SERVICE_ACCOUNT, metadata.namespace, name, index).decode(SERVICE_ACCOUNT)
    if context.tokens is None:
        return "no token is filled in: this apiserver has no key to sign one"
    if account is None:
        return f"no token is filled in: create the service account {name!r} first, then {_CREATE_AGAIN}"
    if old is not None and old.immutable:
        return "no token is filled in: the Secret is immutable; delete it and create it again"
    # The answer to a write shows the object, so a caller who may not read the Secret would learn the token.
    # In Kubernetes, the token has to be read afterwards.
    reading = Attributes.of_kind("get", _SECRET, metadata.namespace, metadata.name)
    if not context.authorizer.allows(context.caller, reading):
        return "no token is filled in: that needs the permission to get the Secret"
    # An update without a token gets the stored one back. A new token would leave the old one valid, but
    # stored nowhere.
    kept = b""
    if filled is not None and filled.metadata.annotations[ACCOUNT_UID_ANNOTATION] == account.metadata.uid:
        kept = _token_of(filled)
    # A dry run signs no token.
    if context.dry_run and not kept:
        return ""
    token = kept or context.tokens.sign_for_secret(account, secret).encode()
    secret.data.update(
        {_TOKEN_KEY: token, ROOT_CA_KEY: context.tokens.authorities, "namespace": metadata.namespace.encode()}
    )
    _belong_to(secret, account)
    count_secret_change(secret, old)
    key.value = encode(secret)
    return ""


def _token_of(secret: Secret) -> bytes:
    return secret.data.get(_TOKEN_KEY, b"")


def _is_filled(secret: Secret) -> bool:
    return bool(_token_of(secret)) and ACCOUNT_UID_ANNOTATION in secret.metadata.annotations


def _keep_account(secret: Secret, filled: Secret, index: int) -> None:
    """Keep the annotations that name the account of a filled Secret, in place. Raises InvalidError if the
    update names another account, because readers would take the old token for that account's."""
    annotations, before = secret.metadata.annotations, filled.metadata.annotations
    name = before[ACCOUNT_NAME_ANNOTATION]
    if annotations[ACCOUNT_NAME_ANNOTATION] != name:
        cause = f"the token is that of {name!r}: delete the Secret and create it again"
        raise _invalid(secret, index, FieldError(f"metadata.annotations[{ACCOUNT_NAME_ANNOTATION}]", cause))
    if ACCOUNT_UID_ANNOTATION not in annotations:
        annotations[ACCOUNT_UID_ANNOTATION] = before[ACCOUNT_UID_ANNOTATION]


def _invalid(secret: Secret, index: int, problem: FieldError) -> InvalidError:
    error = errors.invalid(_SECRET, secret.metadata.name, [problem])
    error.operation = index
    return error


def _belong_to(secret: Secret, account: ApiObject) -> None:
    """Make the account the owner of the Secret, in place, so that the garbage collector deletes them
    together. A Secret with another owner keeps its owners, because a second owner would keep it alive after
    the first is gone."""
    metadata = secret.metadata
    owners = metadata.owner_references
    # Replace the owners if there is none, or only the account that the Secret was filled for before.
    if [owner.uid for owner in owners] in ([], [metadata.annotations.get(ACCOUNT_UID_ANNOTATION)]):
        del owners[:]
        owners.add(
            api_version="v1", kind=SERVICE_ACCOUNT.kind, name=account.metadata.name, uid=account.metadata.uid
        )
    metadata.annotations[ACCOUNT_UID_ANNOTATION] = account.metadata.uid
