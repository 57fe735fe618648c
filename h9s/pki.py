"""Creates and reads certificates.

Every client and server of a cluster authenticates with a certificate of the cluster's CA. The subject's
organization (O) is the role, the common name (CN) the name. Keys are ECDSA P-256.
"""

from __future__ import annotations

import datetime
import ipaddress
import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from h9s.clock import MAX_CLOCK_DIFFERENCE, Clock, SystemClock
from h9s.errors import InvalidError, UsageError, usage_error_from_os
from h9s.files.durable import ORDINARY, replacing, write_private
from h9s.server_names import APISERVER_NAME as APISERVER_NAME
from h9s.server_names import HOWBELET_NAME as HOWBELET_NAME
from h9s.syntax.addresses import is_ip

if TYPE_CHECKING:
    from h9s._pb.access_pb2 import RequestInfo

ROLE_ADMIN = "h9s:admin"
ROLE_REPLICA = "h9s:replica"
ROLE_COMPONENT = "h9s:component"
ROLE_NODE = "h9s:node"
ROLE_GATEWAY = "h9s:gateway"
#: Has no rights of its own, only those that role bindings give: users and service accounts.
ROLE_USER = "h9s:user"
#: The certificate with which gateways name users to the services of APIServices. Apiservers refuse it.
ROLE_FRONT_PROXY = "h9s:front-proxy"
FRONT_PROXY_NAME = "system:front-proxy"

#: The names and addresses under which every gateway is reached from its own machine and from pods.
_GATEWAY_HOSTS = (
    *("localhost", "127.0.0.1", "::1"),
    *("kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"),
)

#: The validity of a certificate begins this long before it is created, because clocks differ.
BACKDATE_SECONDS = 2 * MAX_CLOCK_DIFFERENCE
DAY_SECONDS = 86_400
_SYSTEM_CLOCK = SystemClock()
#: Marks the certificates that answer CertificateSigningRequests.
_APPROVED = x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, "h9s:approved")

#: What the library raises for a damaged certificate or request. It parses most parts on their first use.
UNREADABLE = (
    *(ValueError, TypeError, KeyError, UnsupportedAlgorithm),
    *(x509.InvalidVersion, x509.DuplicateExtension, x509.UnsupportedGeneralNameType),
)

_USER_CURVES = ("secp256r1", "secp384r1", "secp521r1")
_PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey | ed25519.Ed25519PublicKey


@dataclass(frozen=True)
class Credential:
    """A certificate and its private key, both PEM."""

    certificate: bytes
    key: bytes

    def save(self, certificate_path: str | os.PathLike[str], key_path: str | os.PathLike[str]) -> None:
        """Write both files; only the owner can read the key's.

        If this is interrupted, `load` finds either the old or the new pair.
        """
        next_key = _next_key_path(key_path)
        write_private(next_key, self.key)
        with replacing(Path(certificate_path), sync="content", mode=ORDINARY, is_shared=True) as file:
            file.write(self.certificate)
        next_key.replace(key_path)

    @classmethod
    def load(cls, certificate_path: str | os.PathLike[str], key_path: str | os.PathLike[str]) -> Credential:
        """Read both files. Raises UsageError with the path of a file that cannot be read."""
        next_key = _next_key_path(key_path)
        if next_key.exists():
            # `save` was interrupted. If it has replaced the certificate already, finish its work.
            certificate = read_pem(certificate_path)
            try:
                if is_pair(certificate, next_key.read_bytes()):
                    next_key.replace(key_path)
            except InvalidError:
                # The new key was only partly written: the old certificate and key are still in place.
                pass
        return cls(certificate=read_pem(certificate_path), key=read_pem(key_path))


@dataclass(frozen=True)
class Validity:
    """How long a user's certificate or token holds."""

    #: In seconds since 1970.
    expires_at: float
    #: The credential holds only while these objects exist, each given as (kind, namespace, name, uid). The
    #: first is the User or ServiceAccount. An administrator has no such object, and for a user of an OpenID
    #: Connect provider it is that provider's setting. For a session, the last one is its Lease.
    objects: tuple[tuple[str, str, str, str], ...]
    #: For how long after `expires_at` calls that have begun go on.
    grace_seconds: float = 0.0


@dataclass(frozen=True)
class Identity:
    """The name and role in a certificate's subject.

    The name is a replica's id or the name of a node or user.
    """

    name: str
    role: str
    #: The uid of the User or ServiceAccount.
    uid: str = ""
    #: Only for ROLE_USER, once an apiserver has authenticated it.
    groups: tuple[str, ...] = ()
    #: Kubernetes' `extra` attributes of a user, as pairs of a key and its values.
    extra: tuple[tuple[str, tuple[str, ...]], ...] = ()
    #: The REST request for which a gateway calls.
    request: RequestInfo | None = field(default=None, compare=False, repr=False)
    #: The address that a call came from.
    source: str = field(default="", compare=False, repr=False)
    #: The name of the gateway through which the call came.
    gateway: str = field(default="", compare=False, repr=False)
    #: Who really calls, if this user is impersonated.
    impersonator: Identity | None = field(default=None, compare=False, repr=False)
    #: The permissions that the impersonator needs to act as this user. Each is a tuple such as (verb, API
    #: group, resource, ...), with the fields of the apiserver's class `Attributes`.
    impersonation: tuple[tuple[str, ...], ...] = field(default=(), compare=False, repr=False)
    #: How long a user's credential holds. None for the certificates of the fixed roles.
    validity: Validity | None = field(default=None, compare=False, repr=False)
    #: The sync and the commit for which a service account calls.
    sync: str = field(default="", compare=False, repr=False)

    @property
    def is_revocable(self) -> bool:
        """Whether this identity's calls may have to end while they run, as those of users and of sessions
        do."""
        return self.role == ROLE_USER or self.validity is not None

    @property
    def is_machine_controller(self) -> bool:
        """Whether this is a server's machine controller or its backups component. Both have an
        administrator's role, and a name that ends in `.machine-controller`."""
        return self.role == ROLE_ADMIN and self.name.endswith(".machine-controller")

    @classmethod
    def of_certificate(cls, certificate_pem: bytes) -> Identity:
        """Read the subject. Raises InvalidError if it has no CN or no O.

        Does not check who signed the certificate: TLS has verified that.
        """
        try:
            subject = x509.load_pem_x509_certificate(certificate_pem).subject
        except UNREADABLE as error:
            raise InvalidError(f"not a certificate in PEM: {error}") from error
        uids = subject.get_attributes_for_oid(NameOID.USER_ID)
        return cls(
            uid=str(uids[0].value) if uids else "",
            name=_attribute(subject, NameOID.COMMON_NAME, "CN"),
            role=_attribute(subject, NameOID.ORGANIZATION_NAME, "O"),
        )


def create_ca(name: str, *, days: int = 3650, clock: Clock = _SYSTEM_CLOCK) -> Credential:
    """Return a new self-signed CA whose common name is `name`."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    certificate = (
        _builder(subject, subject, key.public_key(), days=days, clock=clock)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(ca=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return Credential(certificate=_pem(certificate), key=_private_pem(key))


def issue(
    ca: Credential,
    *,
    common_name: str,
    organization: str,
    dns_names: Sequence[str] = (),
    ip_addresses: Sequence[str] = (),
    client: bool = True,
    server: bool = False,
    days: int = 365,
    clock: Clock = _SYSTEM_CLOCK,
) -> Credential:
    """Return a new key and a certificate for it, signed by `ca`."""
    key, request = make_csr(common_name)
    certificate = sign_csr(
        ca,
        request,
        common_name=common_name,
        organization=organization,
        dns_names=dns_names,
        ip_addresses=ip_addresses,
        client=client,
        server=server,
        days=days,
        clock=clock,
    )
    return Credential(certificate=certificate, key=key)


def issue_gateway(
    ca: Credential, name: str, *, hosts: Sequence[str] = (), days: int = 365, clock: Clock = _SYSTEM_CLOCK
) -> Credential:
    """Return the key and certificate of a gateway that is reached under `_GATEWAY_HOSTS` and under `hosts`
    (names and IP addresses). Raises InvalidError for a name with which it could pose as another server."""
    names = dict.fromkeys(host.lower() for host in (*_GATEWAY_HOSTS, *hosts))
    for reserved in (APISERVER_NAME, HOWBELET_NAME):
        if reserved in names:
            raise InvalidError(f"a gateway cannot have the name {reserved}: other servers are known by it")
    return issue(
        ca,
        common_name=name,
        organization=ROLE_GATEWAY,
        dns_names=[host for host in names if not is_ip(host)],
        ip_addresses=[host for host in names if is_ip(host)],
        server=True,
        days=days,
        clock=clock,
    )


def is_pair(certificate: bytes, key: bytes) -> bool:
    """Return whether the first certificate in a PEM text belongs to a private key (PEM).

    Raises InvalidError if one of them cannot be read, for example an encrypted key.
    """
    try:
        first = x509.load_pem_x509_certificates(certificate)[0]
        certified = first.public_key()
        # The dates are parsed on first use. Callers go on to read them, so damaged ones must fail here.
        _ = first.not_valid_before_utc, first.not_valid_after_utc
        own = serialization.load_pem_private_key(key, password=None).public_key()
        form = (serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
        return certified.public_bytes(*form) == own.public_bytes(*form)
    except UNREADABLE as error:
        raise InvalidError("not a certificate and a key in PEM") from error


def with_named_algorithm(key: bytes) -> bytes:
    """Return an elliptic curve key as `BEGIN EC PRIVATE KEY`. Anything else is returned as it is."""
    try:
        loaded = serialization.load_pem_private_key(key, password=None)
    except UNREADABLE:
        return key
    if not isinstance(loaded, ec.EllipticCurvePrivateKey):
        return key
    form = serialization.PrivateFormat.TraditionalOpenSSL
    return loaded.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption())


def dns_names_of(certificate: bytes) -> list[str]:
    """Return the DNS names in a certificate (PEM); none if it cannot be read."""
    try:
        extensions = x509.load_pem_x509_certificate(certificate).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (*UNREADABLE, x509.ExtensionNotFound):
        return []
    return names.get_values_for_type(x509.DNSName)


def make_csr(common_name: str) -> tuple[bytes, bytes]:
    """Return a new private key and a certificate signing request for it: (key PEM, request PEM)."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    request = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    return _private_pem(key), request.public_bytes(serialization.Encoding.PEM)


def sign_csr(
    ca: Credential,
    request_pem: bytes,
    *,
    common_name: str,
    organization: str,
    uid: str = "",
    dns_names: Sequence[str] = (),
    ip_addresses: Sequence[str] = (),
    client: bool = True,
    server: bool = False,
    days: float = 365,
    is_approved: bool = False,
    clock: Clock = _SYSTEM_CLOCK,
) -> bytes:
    """Return a certificate (PEM) for the public key of the request.

    Only the key is taken from the request; the caller sets names and usages. `uid` is that of the User.
    Raises InvalidError if the request is malformed or not signed by its own key, or if the key is not ECDSA
    P-256.

    `is_approved` says that the certificate answers a CertificateSigningRequest. It may then have any key that
    `require_user_key` accepts, and is never renewed.
    """
    request = read_csr(request_pem)
    public_key = require_user_key(request) if is_approved else _require_own_key(request)
    ca_certificate = x509.load_pem_x509_certificate(ca.certificate)
    ca_key = serialization.load_pem_private_key(ca.key, password=None)
    if not isinstance(ca_key, ec.EllipticCurvePrivateKey):
        raise InvalidError("the CA's key is not an ECDSA key")
    subject = x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, organization),
            x509.NameAttribute(NameOID.COMMON_NAME, common_name),
            *([x509.NameAttribute(NameOID.USER_ID, uid)] if uid else ()),
            *([_APPROVED] if is_approved else ()),
        ]
    )
    uses = []
    if client:
        uses.append(ExtendedKeyUsageOID.CLIENT_AUTH)
    if server:
        uses.append(ExtendedKeyUsageOID.SERVER_AUTH)
    # Most certificates are valid from the same date as the CA (see `_builder`). That of a user, which has a
    # uid, is valid from now, so that `renew_csr` can read its lifetime from its dates.
    authority = None if uid else ca_certificate
    builder = (
        _builder(subject, ca_certificate.subject, public_key, days=days, clock=clock, authority=authority)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(ca=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(public_key), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key()), critical=False
        )
    )
    names: list[x509.GeneralName] = [x509.DNSName(name) for name in dns_names]
    names += [x509.IPAddress(ipaddress.ip_address(address)) for address in ip_addresses]
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return _pem(builder.sign(ca_key, hashes.SHA256()))


def renew_csr(
    ca: Credential,
    request_pem: bytes,
    *,
    present: bytes,
    more_names: Sequence[str] = (),
    days: float = 365,
    clock: Clock = _SYSTEM_CLOCK,
) -> bytes:
    """Return a certificate (PEM) for the key of the request, with the names and usages of the certificate
    `present`.

    A user's certificate also keeps its lifetime. `more_names` are further DNS names. The caller must check
    that the holder may renew the certificate. Raises InvalidError.
    """
    identity = Identity.of_certificate(present)
    certificate = x509.load_pem_x509_certificate(present)
    if _APPROVED in certificate.subject:
        raise InvalidError(
            "this certificate was approved for a limited time: make a new CertificateSigningRequest"
        )
    extensions = certificate.extensions
    # Only a user's certificate has a uid.
    if identity.uid:
        validity = certificate.not_valid_after_utc - certificate.not_valid_before_utc
        days = (validity.total_seconds() - BACKDATE_SECONDS) / DAY_SECONDS
    dns_names: list[str] = []
    ip_addresses: list[str] = []
    uses = [ExtendedKeyUsageOID.CLIENT_AUTH]
    try:
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        dns_names = names.get_values_for_type(x509.DNSName)
        ip_addresses = [str(address) for address in names.get_values_for_type(x509.IPAddress)]
    except x509.ExtensionNotFound:
        pass
    try:
        uses = list(extensions.get_extension_for_class(x509.ExtendedKeyUsage).value)
    except x509.ExtensionNotFound:
        pass
    return sign_csr(
        ca,
        request_pem,
        common_name=identity.name,
        organization=identity.role,
        uid=identity.uid,
        dns_names=[*dict.fromkeys([*dns_names, *more_names])],
        ip_addresses=ip_addresses,
        client=ExtendedKeyUsageOID.CLIENT_AUTH in uses,
        server=ExtendedKeyUsageOID.SERVER_AUTH in uses,
        days=days,
        clock=clock,
    )


def renew(ca: Credential, present: bytes, *, days: int = 365, clock: Clock = _SYSTEM_CLOCK) -> Credential:
    """Return a new key and certificate, with the names and usages of the certificate `present`."""
    key, request = make_csr(Identity.of_certificate(present).name)
    return Credential(certificate=renew_csr(ca, request, present=present, days=days, clock=clock), key=key)


def _next_key_path(key_path: str | os.PathLike[str]) -> Path:
    """Return the path of a new key until its certificate is in place."""
    return Path(key_path).with_name(f"{Path(key_path).name}.next")


def read_pem(path: str | os.PathLike[str]) -> bytes:
    """Read a PEM file. Raises UsageError if it cannot be read or is not PEM."""
    with usage_error_from_os(f"cannot read {path}"):
        content = Path(path).read_bytes()
    if b"-----BEGIN " not in content:
        raise UsageError(f"{path} is not a PEM file")
    return content


def read_csr(request_pem: bytes) -> x509.CertificateSigningRequest:
    """Return a request whose parts can all be read, and which its own key has signed. Raises InvalidError."""
    try:
        request = x509.load_pem_x509_csr(request_pem)
        # These are parsed when they are first used.
        _ = request.subject, request.extensions, request.public_key()
        signed_by_itself = request.is_signature_valid
    except (*UNREADABLE, InvalidSignature) as error:
        raise InvalidError(f"not a certificate signing request in PEM: {error}") from error
    if not signed_by_itself:
        raise InvalidError("the certificate signing request is not signed by its own key")
    return request


def require_user_key(request: x509.CertificateSigningRequest) -> _PublicKey:
    """Return the request's key, if the gateways' TLS takes it. Raises InvalidError."""
    key = request.public_key()
    if isinstance(key, ed25519.Ed25519PublicKey):
        return key
    if isinstance(key, rsa.RSAPublicKey) and 2048 <= key.key_size <= 8192:
        return key
    if isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name in _USER_CURVES:
        return key
    raise InvalidError("the key must be RSA with 2048 to 8192 bits, ECDSA P-256, P-384 or P-521, or Ed25519")


def _require_own_key(request: x509.CertificateSigningRequest) -> _PublicKey:
    """Return the request's key if it is ECDSA P-256, the type that h9s generates. Raises InvalidError."""
    public_key = request.public_key()
    if not isinstance(public_key, ec.EllipticCurvePublicKey) or public_key.curve.name != "secp256r1":
        raise InvalidError("the certificate signing request's key is not ECDSA P-256")
    return public_key


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    public_key: _PublicKey,
    *,
    days: float,
    clock: Clock,
    authority: x509.Certificate | None = None,
) -> x509.CertificateBuilder:
    now = datetime.datetime.fromtimestamp(int(clock.wall()), tz=datetime.UTC)
    begin = now - datetime.timedelta(seconds=BACKDATE_SECONDS)
    if authority is not None:
        # The validity begins with that of the CA, so that everybody who accepts the CA accepts the
        # certificate at once, even if the signer's clock is wrong. It still lasts for at least `days`.
        begin = authority.not_valid_before_utc
        now = max(now, begin)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(begin)
        .not_valid_after(now + datetime.timedelta(seconds=round(days * DAY_SECONDS)))
    )


def _key_usage(*, ca: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=ca,
        crl_sign=ca,
        encipher_only=False,
        decipher_only=False,
    )


def _attribute(subject: x509.Name, oid: x509.ObjectIdentifier, label: str) -> str:
    values = subject.get_attributes_for_oid(oid)
    if len(values) != 1:
        raise InvalidError(f"the certificate's subject has {len(values)} {label}, expected one")
    return str(values[0].value)


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def _private_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
