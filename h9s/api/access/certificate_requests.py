"""What a CertificateSigningRequest asks for, and whether h9s' own signer can give that. Pure.

That signer issues only the certificates of Users. The request's common name is the User's name, and its
organizations are the User's groups. Only these and the request's key enter the certificate.
"""

from __future__ import annotations

from cryptography import x509
from cryptography.x509.oid import NameOID

from h9s import pki
from h9s._pb.access_pb2 import User
from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s.api.rules.users import RESERVED_GROUPS, user_errors
from h9s.errors import InvalidError
from h9s.syntax.names import user_name_problem

CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"
APPROVED, DENIED, FAILED = "Approved", "Denied", "Failed"
#: The longest validity that a request can get, which is also the default.
LONGEST_SECONDS = 365 * pki.DAY_SECONDS
_REQUIRED_USAGE = "client auth"
_ALLOWED_USAGES = frozenset({_REQUIRED_USAGE, "digital signature", "key encipherment"})


def is_ours(request: CertificateSigningRequest) -> bool:
    """Return whether h9s has to answer the request, by signing it or by marking it as failed.

    That holds for all signers in Kubernetes' domain, because no other program may use their names.
    """
    return request.spec.signer_name.startswith("kubernetes.io/")


def requested_user(request: CertificateSigningRequest) -> User:
    """Return the User whose certificate a valid request asks for. Raises InvalidError if it can get none."""
    spec = request.spec
    if spec.signer_name != CLIENT_SIGNER:
        raise InvalidError(f"h9s signs only for {CLIENT_SIGNER}")
    if _REQUIRED_USAGE not in spec.usages or not _ALLOWED_USAGES.issuperset(spec.usages):
        raise InvalidError(
            'the usages must be "client auth", and may be "digital signature" and "key encipherment"'
        )
    parsed = pki.read_csr(spec.request)
    pki.require_user_key(parsed)
    names = _values(parsed.subject, NameOID.COMMON_NAME)
    groups = _values(parsed.subject, NameOID.ORGANIZATION_NAME)
    if len(names) != 1:
        raise InvalidError("the subject must have one common name (CN), the name of the user")
    if problem := user_name_problem(names[0]):
        raise InvalidError(f"the common name {names[0]!r} is not a valid user name, which {problem}")
    if reserved := [group for group in groups if group.startswith(RESERVED_GROUPS)]:
        raise InvalidError(f"use of {CLIENT_SIGNER} signer with {reserved[0]} group is not allowed")
    user = User()
    user.metadata.name = names[0]
    user.spec.groups.extend(dict.fromkeys(groups))
    if errors := user_errors(user):
        raise InvalidError(f"the organizations (O) are the user's groups: {errors[0]}")
    return user


def asks_for_other_names(request: CertificateSigningRequest) -> bool:
    """Return whether a valid request has subject alternative names."""
    extensions = pki.read_csr(request.spec.request).extensions
    return any(isinstance(each.value, x509.SubjectAlternativeName) for each in extensions)


def _values(subject: x509.Name, oid: x509.ObjectIdentifier) -> list[str]:
    return [str(each.value) for each in subject.get_attributes_for_oid(oid)]
