"""The Access service: credentials, and reviews of tokens and permissions."""

from __future__ import annotations

from dataclasses import dataclass

from h9s._pb import access_pb2, access_pb2_grpc
from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.access.tokens import ISSUER
from h9s.apiserver.auth.attributes import OWN_GROUP, Attributes
from h9s.apiserver.auth.authentication import verify_token
from h9s.apiserver.auth.authorization import forbidden
from h9s.apiserver.auth.credentials import Credentials, certificate_attributes, token_attributes
from h9s.apiserver.auth.impersonation import user_of
from h9s.apiserver.auth.node_metrics import authorize_serving
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.auth.user_info import user_info
from h9s.apiserver.auth.users import Users
from h9s.apiserver.oidc.setting import CurrentProvider
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.turn_budget import TurnBudget
from h9s.errors import (
    InvalidError,
    UnauthenticatedError,
)
from h9s.pki import FRONT_PROXY_NAME, ROLE_ADMIN, ROLE_USER, Identity

_AUTHENTICATION, _AUTHORIZATION = "authentication.k8s.io", "authorization.k8s.io"
#: The size of a review is limited, because each of its items takes some microseconds and is quoted in
#: refusals.
_MAX_REVIEW_BYTES = 16 * 1024
#: Describing so many definitions without their schemas takes a few milliseconds.
_DESCRIPTIONS_PER_TURN = 100


@dataclass(kw_only=True, eq=False)
class AccessService(Service, access_pb2_grpc.AccessServicer):
    """Issues credentials, and reviews tokens and permissions, on this replica. Many calls first wait at a
    read barrier, so that they see a User or a binding that was written a moment ago."""

    credentials: Credentials
    tokens: Tokens
    provider: CurrentProvider
    users: Users

    def __post_init__(self) -> None:
        self._descriptions = TurnBudget(_DESCRIPTIONS_PER_TURN)

    @grpc_method
    async def Identify(
        self, _request: access_pb2.IdentifyRequest, caller: Identity, _context: ServicerContext
    ) -> access_pb2.UserInfo:
        """Return the caller. `grpc_method` has authorized its REST request."""
        return user_info(caller)

    @grpc_method
    async def IssueCertificate(
        self, request: access_pb2.IssueCertificateRequest, caller: Identity, context: ServicerContext
    ) -> access_pb2.IssueCertificateResponse:
        """Return a certificate for a User."""
        # The certificate has the User's uid, and a User of this name may have been replaced a moment ago.
        await self.store.read_barrier(timeout=self.timeout(context))
        response = self.credentials.certificate(caller, request)
        self.audit.record(caller, certificate_attributes(request), expires=response.expires_at.ToJsonString())
        return response

    @grpc_method
    async def IssueFrontProxyCertificate(
        self,
        request: access_pb2.IssueFrontProxyCertificateRequest,
        caller: Identity,
        _context: ServicerContext,
    ) -> access_pb2.IssueCertificateResponse:
        """Return the certificate with which a gateway calls the services of APIServices."""
        response = self.credentials.front_proxy_certificate(caller, request.certificate_signing_request_pem)
        issued = Attributes("create", OWN_GROUP, "certificates", name=FRONT_PROXY_NAME)
        self.audit.record(caller, issued, method="IssueFrontProxyCertificate")
        return response

    @grpc_method
    async def CreateToken(
        self, request: access_pb2.CreateTokenRequest, caller: Identity, context: ServicerContext
    ) -> access_pb2.CreateTokenResponse:
        """Return a token for a ServiceAccount or a User."""
        _require_short(request.ByteSize())
        await self.store.read_barrier(timeout=self.timeout(context))
        response = self.credentials.token(caller, request)
        self.audit.record(
            caller,
            token_attributes(request),
            expires=response.expires_at.ToJsonString(),
            audiences=",".join(response.audiences),
        )
        return response

    @grpc_method
    async def ReviewToken(
        self, request: access_pb2.ReviewTokenRequest, caller: Identity, context: ServicerContext
    ) -> access_pb2.ReviewTokenResponse:
        """Return the user of a token, or why it has none."""
        await self._authorize(caller, Attributes("create", _AUTHENTICATION, "tokenreviews"), context)
        _require_short(sum(map(len, request.audiences)) + len(request.audiences))
        wanted = list(request.audiences) or [ISSUER]
        try:
            token = await verify_token(request.token, self.tokens, self.provider, wanted)
            user = await self.users.admit(token.user)
        except UnauthenticatedError as error:
            return access_pb2.ReviewTokenResponse(error=error.message)
        audiences = [audience for audience in wanted if audience in token.audiences]
        return access_pb2.ReviewTokenResponse(user=user_info(user), audiences=audiences)

    @grpc_method
    async def ReviewScrape(
        self, request: access_pb2.ReviewScrapeRequest, caller: Identity, context: ServicerContext
    ) -> access_pb2.ReviewScrapeResponse:
        """Return whether a token's holder may read the metrics of the calling node."""
        authorize_serving(caller)
        await self.store.read_barrier(timeout=self.timeout(context))
        try:
            token = await verify_token(request.token, self.tokens, self.provider)
            user = await self.users.admit(token.user)
        except UnauthenticatedError as error:
            return access_pb2.ReviewScrapeResponse(reason=error.message)
        denial = self.authorizer.denial(user, Attributes("get", "", "nodes", "metrics", "", caller.name))
        return access_pb2.ReviewScrapeResponse(authenticated=True, allowed=not denial, reason=denial)

    @grpc_method
    async def IssueMetricsCertificate(
        self, request: access_pb2.IssueMetricsCertificateRequest, caller: Identity, _context: ServicerContext
    ) -> access_pb2.IssueCertificateResponse:
        """Return the certificate with which a node serves its metrics."""
        response = self.credentials.metrics_certificate(caller, request.certificate_signing_request_pem)
        issued = Attributes("create", OWN_GROUP, "certificates", name=caller.name)
        self.audit.record(caller, issued, method="IssueMetricsCertificate")
        return response

    @grpc_method
    async def TokenKeys(
        self, _request: access_pb2.TokenKeysRequest, _caller: Identity, _context: ServicerContext
    ) -> access_pb2.TokenKeysResponse:
        """Return the public keys of the trusted CAs, which every caller has anyway."""
        return access_pb2.TokenKeysResponse(key_set_json=self.tokens.key_set())

    @grpc_method
    async def ReviewAccess(
        self, request: access_pb2.ReviewAccessRequest, caller: Identity, context: ServicerContext
    ) -> access_pb2.ReviewAccessResponse:
        """Return whether the caller, or the user of the request, has a permission."""
        _require_short(request.ByteSize())
        user = caller
        if request.HasField("user"):
            needed = Attributes("create", _AUTHORIZATION, "subjectaccessreviews")
            if request.local:
                namespace = request.access.namespace
                needed = needed._replace(resource="localsubjectaccessreviews", namespace=namespace)
            await self._authorize(caller, needed, context)
            user = user_of(request.user)
        if user.role == ROLE_USER:
            await self.store.read_barrier(timeout=self.timeout(context))
        attributes = Attributes.of_request(request.access)
        denial = self.authorizer.denial(user, attributes)
        answer = access_pb2.ReviewAccessResponse(allowed=not denial, reason=denial, short_reason=denial)
        if denial and user.role == ROLE_USER:
            answer.short_reason = self.authorizer.missing_roles(user, attributes.namespace)
        return answer

    @grpc_method
    async def ReviewRules(
        self, request: access_pb2.ReviewRulesRequest, caller: Identity, context: ServicerContext
    ) -> access_pb2.ReviewRulesResponse:
        """Return the caller's rules in a namespace."""
        _require_short(request.ByteSize())
        if caller.role == ROLE_USER:
            await self.store.read_barrier(timeout=self.timeout(context))
        return access_pb2.ReviewRulesResponse(
            rules=self.authorizer.rules_of(caller, request.namespace),
            # The rights of nodes and components also depend on the objects.
            incomplete=caller.role not in (ROLE_ADMIN, ROLE_USER),
        )

    @grpc_method
    async def Discover(
        self, request: access_pb2.DiscoverRequest, _caller: Identity, context: ServicerContext
    ) -> access_pb2.DiscoverResponse:
        """Return what discovery and OpenAPI show of the custom kinds."""
        _require_short(request.ByteSize())
        await self.store.read_barrier(timeout=self.timeout(context))
        response = access_pb2.DiscoverResponse()
        wanted = set(request.with_schemas)
        for kind in self.authorizer.definitions.custom_kinds():
            assert kind.definition is not None
            with_schemas = kind.definition.metadata.name in wanted
            # A definition with its schemas uses up a whole turn of the event loop.
            await self._descriptions.take(_DESCRIPTIONS_PER_TURN if with_schemas else 1)
            _describe(response.definitions.add(), kind.definition, with_schemas)
        return response

    async def _authorize(self, caller: Identity, needed: Attributes, context: ServicerContext) -> None:
        """Raise ForbiddenError unless the caller is an admin, or a user with the permission."""
        if caller.role == ROLE_USER:
            await self.authorize(caller, needed, context)
        elif caller.role != ROLE_ADMIN:
            raise forbidden(caller, f"create {needed.resource}")


def _describe(public: CustomResourceDefinition, stored: CustomResourceDefinition, with_schemas: bool) -> None:
    public.metadata.name = stored.metadata.name
    public.status.CopyFrom(stored.status)
    spec = public.spec
    spec.group, spec.scope = stored.spec.group, stored.spec.scope
    spec.names.CopyFrom(stored.spec.names)
    spec.conversion.strategy = stored.spec.conversion.strategy
    for version in stored.spec.versions:
        # Field by field: a copy of the whole would copy the schema too.
        fields = version.ListFields()
        spec.versions.add(
            **{field.name: value for field, value in fields if with_schemas or field.name != "schema"}
        )


def _require_short(size: int) -> None:
    if size > _MAX_REVIEW_BYTES:
        raise InvalidError(f"the request has {size} bytes; at most {_MAX_REVIEW_BYTES} are allowed")
