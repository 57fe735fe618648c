"""Issues tokens, and the certificates of users, to those who may have them."""

from __future__ import annotations

from typing import cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import access_pb2, core_pb2, meta_pb2
from h9s.api.access.oidc import BEARER_NAME
from h9s.api.access.tokens import DEFAULT_SECONDS, ISSUER, MAX_SECONDS, MIN_SECONDS
from h9s.api.kinds import ApiObject
from h9s.apiserver.auth import node_metrics
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.authorization import forbidden
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.impersonation import permissions_for
from h9s.apiserver.auth.server_certificate import ServerIdentity
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.auth.users import KINDS
from h9s.apiserver.errors import uid_conflict
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.apiserver.stored_objects import find, require
from h9s.clock import Clock
from h9s.errors import FieldError, ForbiddenError, InvalidError
from h9s.monitoring.certificates import CertificateInfo
from h9s.pki import (
    DAY_SECONDS,
    FRONT_PROXY_NAME,
    ROLE_ADMIN,
    ROLE_FRONT_PROXY,
    ROLE_GATEWAY,
    ROLE_NODE,
    ROLE_USER,
    Identity,
    sign_csr,
)
from h9s.server_names import METRICS_NAME
from h9s.store.protocol import Store

_CERTIFICATE_SECONDS = 365 * DAY_SECONDS
_MAX_CERTIFICATE_SECONDS = 3650 * DAY_SECONDS
_FRONT_PROXY_SECONDS = DAY_SECONDS
_ROLE_METRICS = "h9s:metrics"


class Credentials:
    """Issues tokens and certificates. It decides by what this replica has applied, and stores nothing.
    Methods raise ForbiddenError, NotFoundError, InvalidError."""

    def __init__(
        self,
        store: Store,
        *,
        identity: ServerIdentity,
        tokens: Tokens,
        authorizer: Authorizer,
        encryption: SecretEncryption,
        clock: Clock,
    ) -> None:
        self._store = store
        self._identity = identity
        self._tokens = tokens
        self._authorizer = authorizer
        self._encryption = encryption
        self._clock = clock

    def certificate(
        self, caller: Identity, request: access_pb2.IssueCertificateRequest
    ) -> access_pb2.IssueCertificateResponse:
        """Return a certificate that names the User and its uid."""
        user = self._user(caller, certificate_attributes(request))
        seconds = _lifetime(request.expiration_seconds, _CERTIFICATE_SECONDS, _MAX_CERTIFICATE_SECONDS)
        holder = Identity(name=request.user, role=ROLE_USER, uid=user.metadata.uid)
        return self._sign(request.certificate_signing_request_pem, holder, seconds)

    def front_proxy_certificate(self, caller: Identity, csr: bytes) -> access_pb2.IssueCertificateResponse:
        """Return the certificate with which a gateway names users to the services of APIServices. No user and
        no node can have its name."""
        if caller.role != ROLE_GATEWAY:
            raise forbidden(caller, "have the certificate of the front proxy")
        return self._sign(csr, Identity(name=FRONT_PROXY_NAME, role=ROLE_FRONT_PROXY), _FRONT_PROXY_SECONDS)

    def metrics_certificate(self, caller: Identity, csr: bytes) -> access_pb2.IssueCertificateResponse:
        """Return a certificate with which a node serves metrics at its address. It is no client
        certificate."""
        node_metrics.authorize_serving(caller)
        node_metrics.authorize_address(caller, self._store.status(), self._store.view())
        return self._sign(
            csr, Identity(name=caller.name, role=_ROLE_METRICS), DAY_SECONDS, server_address=caller.source
        )

    def bearer_certificate(self, csr: bytes) -> access_pb2.IssueCertificateResponse:
        """Return a certificate without rights, for somebody who has signed in with OpenID Connect."""
        return self._sign(csr, Identity(name=BEARER_NAME, role=ROLE_USER), _CERTIFICATE_SECONDS)

    def token(
        self, caller: Identity, request: access_pb2.CreateTokenRequest
    ) -> access_pb2.CreateTokenResponse:
        """Return a token for a ServiceAccount or User. This also raises ConflictError."""
        attributes = token_attributes(request)
        bound_objects: list[ApiObject] = []
        # Users have no namespace, and ServiceAccounts have one.
        if not request.namespace:
            owner: ApiObject = self._user(caller, attributes)
            if request.HasField("bound_object"):
                raise _invalid("spec.boundObjectRef", "only the tokens of ServiceAccounts can be bound")
        else:
            if caller.role == ROLE_NODE:
                self._authorize_node(caller, request)
            else:
                self._authorize(caller, attributes)
            owner = self._get("ServiceAccount", request.namespace, request.name)
            if request.HasField("bound_object"):
                bound_objects = self._bound_objects(request)
        seconds = _lifetime(request.expiration_seconds, DEFAULT_SECONDS, MAX_SECONDS)
        audiences = list(request.audiences) or [ISSUER]
        token, expires_at = self._tokens.sign(owner, bound_objects, audiences=audiences, seconds=seconds)
        response = access_pb2.CreateTokenResponse(
            token=token,
            expires_at=Timestamp(seconds=expires_at),
            audiences=audiences,
            expiration_seconds=seconds,
        )
        if bound_objects:
            response.bound_object.CopyFrom(request.bound_object)
            response.bound_object.uid = bound_objects[0].metadata.uid
        return response

    def _sign(
        self, csr: bytes, holder: Identity, seconds: int, *, server_address: str = ""
    ) -> access_pb2.IssueCertificateResponse:
        """Return a client certificate for `holder`. With `server_address`, return one that can only serve at
        that IP address."""
        ca = self._identity.current.ca
        certificate = sign_csr(
            ca,
            csr,
            common_name=holder.name,
            organization=holder.role,
            uid=holder.uid,
            # Without a DNS name in the certificate, clients would take its common name for one, and the node
            # has chosen that name itself.
            dns_names=[METRICS_NAME] if server_address else [],
            ip_addresses=[server_address] if server_address else [],
            client=not server_address,
            server=bool(server_address),
            days=seconds / DAY_SECONDS,
            clock=self._clock,
        )
        return access_pb2.IssueCertificateResponse(
            certificate_pem=certificate,
            trusted_ca_pem=ca.certificate,
            expires_at=Timestamp(seconds=int(CertificateInfo.of(certificate).not_after)),
        )

    def _user(self, caller: Identity, attributes: Attributes) -> access_pb2.User:
        """Return the User. Whoever gets its credential acts as it, and so needs the permission to impersonate
        it."""
        self._authorize(caller, attributes)
        user = cast("access_pb2.User", self._get("User", "", attributes.name))
        # Users need no further permission for their own credentials, unless they are impersonated. An
        # impersonated user has only the groups that were asked for, but its credential would have all of its
        # groups.
        is_own = not caller.impersonator and (caller.name, caller.uid) == (attributes.name, user.metadata.uid)
        if caller.role == ROLE_USER and not is_own:
            for needed in permissions_for(
                access_pb2.UserInfo(username=attributes.name, groups=user.spec.groups)
            ):
                if denial := self._authorizer.denial(caller, needed):
                    details = self._authorizer.denial_details(caller, needed)
                    raise ForbiddenError(denial).with_details(**details)
        return user

    def _authorize(self, caller: Identity, attributes: Attributes) -> None:
        if caller.role == ROLE_USER:
            self._authorizer.authorize(caller, attributes)
        elif caller.role != ROLE_ADMIN:
            raise forbidden(caller, f"create {attributes.full_resource}")

    def _authorize_node(self, node: Identity, request: access_pb2.CreateTokenRequest) -> None:
        """Raise ForbiddenError unless the node asks for a token that a volume of one of its pods needs."""
        bound = request.bound_object
        if bound.kind != "Pod" or not bound.uid:
            raise forbidden(node, "have a token that is not bound to the name and uid of a pod")
        pod = find(self._store.view(), core_pb2.Pod, request.namespace, bound.name) or core_pb2.Pod()
        if pod.spec.node_name != node.name or _account_of(pod) != request.name:
            raise forbidden(node, f"have a token of {request.name!r}: it has no such pod with this account")
        declared = {
            source.service_account_token.audience
            for volume in pod.spec.volumes
            for source in volume.projected.sources
        }
        if others := {*request.audiences} - {*declared, ISSUER}:
            raise forbidden(node, f"have a token for {min(others)!r}: no volume of the pod has this audience")

    def _bound_objects(self, request: access_pb2.CreateTokenRequest) -> list[ApiObject]:
        """Return a list with the object that the token is bound to. For a pod that has a node, that node is
        the second item."""
        bound = request.bound_object
        if bound.kind not in ("Pod", "Secret", "Node"):
            raise _invalid("spec.boundObjectRef.kind", "a token can be bound to a Pod, a Secret or a Node")
        obj = self._get(bound.kind, "" if bound.kind == "Node" else request.namespace, bound.name)
        if bound.uid and bound.uid != obj.metadata.uid:
            raise uid_conflict(KINDS[bound.kind], obj, bound.uid)
        if not isinstance(obj, core_pb2.Pod):
            return [obj]
        if _account_of(obj) != request.name:
            raise _invalid("spec.boundObjectRef.name", f"the pod has the ServiceAccount {_account_of(obj)!r}")
        if not obj.spec.node_name:
            return [obj]
        node = find(self._store.view(), core_pb2.Node, "", obj.spec.node_name)
        return [obj, node or core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=obj.spec.node_name))]

    def _get(self, kind: str, namespace: str, name: str) -> ApiObject:
        return require(self._encryption.view(self._store.view()), KINDS[kind], namespace, name)


def certificate_attributes(request: access_pb2.IssueCertificateRequest) -> Attributes:
    """Return the request in Kubernetes' terms."""
    return Attributes.of_kind("create", KINDS["User"], "", request.user, "certificate")


def token_attributes(request: access_pb2.CreateTokenRequest) -> Attributes:
    """Return the request in Kubernetes' terms."""
    kind = KINDS["ServiceAccount" if request.namespace else "User"]
    return Attributes.of_kind("create", kind, request.namespace, request.name, "token")


def _account_of(pod: core_pb2.Pod) -> str:
    return pod.spec.service_account_name or "default"


def _lifetime(seconds: int, default: int, most: int) -> int:
    """Return the requested lifetime, or `default` if `seconds` is 0. Raises InvalidError if it is too short
    or too long."""
    if seconds and seconds < MIN_SECONDS:
        raise _invalid("spec.expirationSeconds", "may not specify a duration less than 10 minutes")
    if seconds > most:
        raise _invalid("spec.expirationSeconds", f"may not specify a duration of more than {most} seconds")
    return seconds or default


def _invalid(path: str, message: str) -> InvalidError:
    error = FieldError(path, message)
    return InvalidError(str(error), field_errors=[error])
