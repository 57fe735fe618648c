"""Who has made a CertificateSigningRequest, who may approve or sign it, and what they may change. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from h9s._pb import api_pb2
from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s.api import conditions
from h9s.api.access import certificate_requests
from h9s.api.access.certificate_requests import APPROVED, CLIENT_SIGNER, DENIED, FAILED, LONGEST_SECONDS
from h9s.api.kinds import kind_of
from h9s.api.manifests.unsupported_fields import IgnoredField
from h9s.apiserver import errors
from h9s.apiserver.auth.attributes import Attributes, MissingPermissionError, forbidden_error
from h9s.apiserver.auth.user_info import user_info
from h9s.apiserver.commit.context import Context
from h9s.errors import FieldCode, FieldError, ForbiddenError, InvalidError

_KIND = kind_of(CertificateSigningRequest)
#: The fields of the spec that the client chooses. The others name the client, and the apiserver sets them.
_ASKED = ("request", "signer_name", "expiration_seconds", "usages")


def admit_new(new: CertificateSigningRequest, context: Context) -> None:
    """Write the caller's name, uid and groups into a valid new request, in place. Raises ForbiddenError if
    the request is for the signer of users' certificates, and that signer would refuse it."""
    spec, caller = new.spec, user_info(context.caller)
    spec.username, spec.uid, spec.groups[:] = caller.username, caller.uid, caller.groups
    spec.extra.clear()
    for each in caller.extra:
        spec.extra[each.key].items.extend(each.values)
    if spec.signer_name == CLIENT_SIGNER:
        try:
            certificate_requests.requested_user(new)
        except InvalidError as error:
            raise _forbidden(new, error.message) from error


def without_effect(request: CertificateSigningRequest) -> list[IgnoredField]:
    """Return a warning for each field of an admitted request that h9s will not honor."""
    spec, ignored = request.spec, []
    if spec.signer_name != CLIENT_SIGNER:
        fate = (
            "will fail" if certificate_requests.is_ours(request) else "waits for another program to sign it"
        )
        return [IgnoredField("spec.signerName", f"h9s signs only for {CLIENT_SIGNER}, so the request {fate}")]
    if certificate_requests.asks_for_other_names(request):
        ignored.append(IgnoredField("spec.request", "a user's certificate has no alternative names"))
    if spec.expiration_seconds > LONGEST_SECONDS:
        ignored.append(IgnoredField("spec.expirationSeconds", "the certificate will be valid for one year"))
    return ignored


def admit_update(
    new: CertificateSigningRequest,
    old: CertificateSigningRequest,
    operation: api_pb2.Operation,
    context: Context,
) -> list[IgnoredField]:
    """Undo changes to the spec and fill in the times of the conditions, in place. Return what the caller
    should be warned of. Raises ForbiddenError and InvalidError."""
    changes_spec = any(getattr(new.spec, name) != getattr(old.spec, name) for name in _ASKED)
    new.spec.CopyFrom(old.spec)
    if operation.verb == api_pb2.Operation.UPDATE_STATUS:
        _admit_status(new, old, operation, context)
    if changes_spec:
        return [IgnoredField("spec", "it never changes: delete the request and create it again")]
    was_approved = operation.subresource == "approval" and conditions.is_true(new.status.conditions, APPROVED)
    return without_effect(new) if was_approved else []


def _admit_status(
    new: CertificateSigningRequest,
    old: CertificateSigningRequest,
    operation: api_pb2.Operation,
    context: Context,
) -> None:
    is_approval = operation.subresource == "approval"
    if is_approval:
        new.status.certificate = old.status.certificate
    for condition in new.status.conditions:
        before = conditions.get(old.status.conditions, condition.type)
        if not condition.HasField("last_update_time"):
            condition.last_update_time.CopyFrom(context.now)
        if not condition.HasField("last_transition_time"):
            is_same = before is not None and before.status == condition.status
            condition.last_transition_time.CopyFrom(
                before.last_transition_time if before and is_same else context.now
            )
    if is_approval or new.status != old.status:
        _require_permission(context, "approve" if is_approval else "sign", old)
    if problems := list(_forbidden_changes(new, old, is_approval=is_approval)):
        raise errors.invalid(_KIND, new.metadata.name, problems)


def _require_permission(context: Context, verb: str, request: CertificateSigningRequest) -> None:
    """Raise MissingPermissionError unless the caller has the verb for the request's signer, or for all
    signers of its domain."""
    signer = request.spec.signer_name
    wanted = Attributes(verb, _KIND.group, "signers", name=signer)
    for_domain = wanted._replace(name=f"{signer.partition('/')[0]}/*")
    if not context.authorizer.allows(context.caller, for_domain) and (
        denial := context.authorizer.denial(context.caller, wanted)
    ):
        refusal = _forbidden(request, denial)
        raise MissingPermissionError(refusal.message, wanted).with_details(**refusal.details)


def _forbidden_changes(
    new: CertificateSigningRequest, old: CertificateSigningRequest, *, is_approval: bool
) -> Iterator[FieldError]:
    for name in (APPROVED, DENIED, FAILED):
        after, before = (conditions.get(each.status.conditions, name) for each in (new, old))
        if before is not None and after is None:
            yield FieldError(
                "status.conditions", f"forbidden: the condition {name} cannot be removed", FieldCode.FORBIDDEN
            )
        elif after != before and name != FAILED and not is_approval:
            yield FieldError(
                "status.conditions",
                f"forbidden: only the subresource approval writes {name}",
                FieldCode.FORBIDDEN,
            )
    if old.status.certificate and new.status.certificate != old.status.certificate:
        yield FieldError(
            "status.certificate", "forbidden: an issued certificate cannot be modified", FieldCode.FORBIDDEN
        )


def _forbidden(request: CertificateSigningRequest, reason: str) -> ForbiddenError:
    return forbidden_error(Attributes.of_kind("", _KIND, "", request.metadata.name), reason)
