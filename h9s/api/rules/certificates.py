"""Rules for CertificateSigningRequests.

The rules that depend on the subresource are in `apiserver.admission.certificate_requests`.
"""

from __future__ import annotations

from cryptography import x509

from h9s import pki
from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s.api import conditions, rules
from h9s.api.access.certificate_requests import APPROVED, DENIED, FAILED
from h9s.api.access.tokens import MIN_SECONDS
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.metadata import condition_errors
from h9s.errors import FieldCode
from h9s.syntax import names

_USAGES = (
    *("any", "cert sign", "client auth", "code signing", "content commitment", "crl sign"),
    *("data encipherment", "decipher only", "digital signature", "email protection", "encipher only"),
    *("ipsec end system", "ipsec tunnel", "ipsec user", "key agreement", "key encipherment", "microsoft sgc"),
    *("netscape sgc", "ocsp signing", "s/mime", "server auth", "signing", "timestamping"),
)
#: The longest name has the form DOMAIN/NAMESPACE.NAME, whose parts have 253, 63 and 253 characters. The
#: two separators make it 571.
_MAX_SIGNER_LENGTH = 571
_MAX_PEM_BYTES = 64 * 1024


@rules.spec
def request_errors(request: CertificateSigningRequest) -> FieldErrors:
    """Return the errors in a request's spec."""
    spec = request.spec
    errors = _size_errors("spec.request", spec.request)
    if not errors:
        pem = spec.request.decode(errors="replace")
        errors += check.parses("spec.request", pem, lambda text: pki.read_csr(text.encode()))
    errors += _signer_errors("spec.signerName", spec.signer_name)
    errors += check.required("spec.usages", spec.usages)
    errors += check.at_most("spec.usages", spec.usages, len(_USAGES)) or _usage_errors(list(spec.usages))
    if spec.HasField("expiration_seconds"):
        errors += check.at_least("spec.expirationSeconds", spec.expiration_seconds, MIN_SECONDS)
    return errors


@rules.status
def request_status_errors(request: CertificateSigningRequest) -> FieldErrors:
    """Return the errors in a request's conditions and certificate."""
    status = request.status
    errors = condition_errors(status.conditions)
    for index, condition in enumerate(status.conditions):
        if condition.type in (APPROVED, DENIED, FAILED) and condition.status in ("False", "Unknown"):
            errors += check.enum(f"status.conditions[{index}].status", condition.status, ("True",))
    if all(conditions.get(status.conditions, each) for each in (APPROVED, DENIED)):
        errors += check.error("status.conditions", "a request cannot be both Approved and Denied")
    if status.certificate:
        errors += _size_errors("status.certificate", status.certificate) or _certificate_errors(
            status.certificate
        )
    return errors


def _size_errors(path: str, pem: bytes) -> FieldErrors:
    if len(pem) <= _MAX_PEM_BYTES:
        return []
    return check.error(path, f"too long: at most {_MAX_PEM_BYTES} bytes", FieldCode.TOO_LONG)


def _usage_errors(usages: list[str]) -> FieldErrors:
    errors = check.enums("spec.usages", usages, _USAGES)
    for index, usage in enumerate(usages):
        if usage in usages[:index]:
            errors += check.error(f"spec.usages[{index}]", f"duplicate value: {usage!r}", FieldCode.DUPLICATE)
    return errors


def _certificate_errors(pem: bytes) -> FieldErrors:
    try:
        x509.load_pem_x509_certificates(pem)
    except (ValueError, x509.InvalidVersion):
        return check.error("status.certificate", "must be one or more certificates in PEM")
    return []


def _signer_errors(path: str, name: str) -> FieldErrors:
    if len(name) > _MAX_SIGNER_LENGTH:
        return check.error(path, f"too long: at most {_MAX_SIGNER_LENGTH} characters", FieldCode.TOO_LONG)
    return check.required(path, name) or check.error(path, _signer_problem(name))


def _signer_problem(name: str) -> str:
    if name == "kubernetes.io/legacy-unknown":
        return "this signer is only for API versions that have been removed"
    domain, _, path = name.partition("/")
    if "." not in domain or any(map(names.dns_subdomain_problem, (domain, *path.split(".")))):
        return "must be a domain and a name in lower case, such as example.com/my-signer"
    return ""
