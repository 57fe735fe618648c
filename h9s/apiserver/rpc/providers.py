"""The IdentityProviders service: trying a setting, and signing in at the cluster's provider.

The provider is an OpenID Connect server. A sign-in takes several calls of `AskProvider`, called *steps*:

- With a browser: "begin", then "redeem". The web page uses "begin-page" and "redeem-page".
- With the device flow: "begin-device", then "poll".

The step "refresh" gets new tokens, and "describe" names the issuer. Depending on the step, `request.code` is
the authorization code, the device code or the refresh token.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import access_pb2, access_pb2_grpc
from h9s._pb.access_pb2 import AskProviderRequest, AskProviderResponse
from h9s._pb.services_pb2 import EndpointSlice
from h9s.api.cluster.gateways import API_NAMESPACE, gateways_in
from h9s.apiserver.auth.attributes import OWN_GROUP, Attributes
from h9s.apiserver.auth.authorization import authorize_browser_call, authorize_provider_trial
from h9s.apiserver.auth.credentials import Credentials
from h9s.apiserver.auth.failed_sign_ins import network_of
from h9s.apiserver.auth.sessions import Sessions
from h9s.apiserver.auth.users import Users
from h9s.apiserver.errors import not_leader
from h9s.apiserver.oidc import flows
from h9s.apiserver.oidc.http import Https
from h9s.apiserver.oidc.provider import Provider
from h9s.apiserver.oidc.setting import CurrentProvider
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.rpc.sessions import behind
from h9s.apiserver.stored_objects import DecodedObjects
from h9s.errors import InvalidError, RefusedError, UnauthenticatedError
from h9s.pki import Identity
from h9s.settings.table import Oidc
from h9s.syntax.addresses import format_address

#: What the audit log calls a sign-in at the provider, and a refresh.
_LOGIN = Attributes("create", OWN_GROUP, "logins")
#: How many steps the clients of one network may have in progress. Anybody can begin a step, and one network
#: must not use up all connections to the provider (`provider.MAX_REQUESTS`).
MAX_STEPS_OF_A_NETWORK = 4


@dataclass(kw_only=True, eq=False)
class IdentityProvidersService(Service, access_pb2_grpc.IdentityProvidersServicer):
    """Signs people in at the cluster's provider, and tries settings for one. Any replica answers, but only
    the leader starts a session of the web page."""

    provider: CurrentProvider
    sessions: Sessions
    users: Users
    credentials: Credentials
    rng: random.Random

    def __post_init__(self) -> None:
        #: The EndpointSlices that name the gateways.
        self._slices = DecodedObjects(EndpointSlice, API_NAMESPACE)
        #: How many steps are in progress, by the client's network.
        self._pending = Counter[str]()

    @grpc_method
    async def TryProvider(
        self, request: access_pb2.TryProviderRequest, caller: Identity, context: ServicerContext
    ) -> access_pb2.TryProviderResponse:
        """Try a setting at its provider, and return the warnings and the scopes. Raises InvalidError, or
        RefusedError with what is wrong at the provider."""
        authorize_provider_trial(caller)
        setting = Oidc.from_data(request.setting)
        await self.current_view(context)
        provider = Provider(setting, uid="", http=Https(setting.ca), clock=self.clock)
        try:
            warnings = await flows.try_client(provider)
            scopes = await flows.scopes_of(provider, offline=True)
        finally:
            provider.close()
        return access_pb2.TryProviderResponse(warnings=warnings, scopes=scopes)

    @grpc_method
    async def AskProvider(
        self, request: AskProviderRequest, caller: Identity, context: ServicerContext
    ) -> AskProviderResponse:
        """Carry out one step of signing in. Raises RefusedError if there is no provider, or it cannot be
        reached."""
        authorize_browser_call(caller)
        try:
            if request.step == "describe":
                # This skips `current_view`, which needs a leader. The web page must also open without one.
                found = self.provider.get()
                return AskProviderResponse(issuer=found.setting.issuer if found else "")
            await self.current_view(context)
            with self._counted(network_of(request.request.source_address)):
                return await self._step(request, caller, context)
        except UnauthenticatedError as error:
            answer = self.failed_sign_ins.count(request.request.source_address, error)
            # Beyond the rate limit, `count` returns another error. Those failures stay out of the audit log.
            if answer is error:
                self.audit.record(behind(caller, request.request, Identity(name="", role="")), _LOGIN, error)
            return AskProviderResponse(error=answer.message, fault=answer.fault)

    @contextmanager
    def _counted(self, network: str) -> Iterator[None]:
        if self._pending[network] >= MAX_STEPS_OF_A_NETWORK:
            raise RefusedError(
                f"{MAX_STEPS_OF_A_NETWORK} sign-ins from your address are waiting: try again later"
            )
        self._pending[network] += 1
        try:
            yield
        finally:
            self._pending[network] -= 1
            if not self._pending[network]:
                del self._pending[network]

    async def _step(
        self, request: AskProviderRequest, gateway: Identity, context: ServicerContext
    ) -> AskProviderResponse:
        provider, step, uri = self.provider.get(), request.step, request.redirect_uri
        if provider is None:
            raise RefusedError(
                "the cluster has no OpenID Connect provider: use `howbectl oidc set` to add one"
            )
        # Steps that end in "-page" are for the web page, which gets a session in place of tokens.
        if step in ("begin-page", "begin"):
            return await flows.authorize(provider, uri, offline=step == "begin", rng=self.rng)
        if step == "begin-device":
            return await flows.begin_device(provider, rng=self.rng)
        if step == "redeem-page" and not (leadership := self.store.leadership()).ready:
            # Only the leader can start the session. Fail now, before the authorization code is used up.
            raise not_leader(leadership)
        grant: flows.Grant | str
        if step in ("redeem-page", "redeem"):
            grant = await flows.redeem(provider, request.code, verifier=request.verifier, redirect_uri=uri)
        elif step == "poll":
            grant = await flows.poll(provider, request.code, request.verifier)
        elif step == "refresh":
            grant = await flows.refresh(provider, request.code)
        else:
            raise InvalidError(f"there is no step {step[:32]!r}")
        if isinstance(grant, str):
            return AskProviderResponse(waiting=grant)
        user = await self.users.admit(grant.verified.user)
        self.audit.record(behind(gateway, request.request, user), _LOGIN, step=step)
        if step == "redeem-page":
            link = await self.sessions.create_provider_link(user, provider.uid, timeout=self.timeout(context))
            return AskProviderResponse(code=link.secret)
        grant = grant._replace(id_token=await self.provider.bearer_token(provider, grant))
        return self._login(grant, request.certificate_signing_request.encode())

    def _login(self, grant: flows.Grant, signing_request: bytes) -> AskProviderResponse:
        response = AskProviderResponse(
            id_token=grant.id_token,
            refresh_token=grant.refresh_token,
            expires_at=Timestamp(seconds=int(grant.verified.expires_at)),
            username=grant.verified.user.name,
            groups=grant.verified.user.groups,
        )
        if signing_request:
            issued = self.credentials.bearer_certificate(signing_request)
            response.certificate = issued.certificate_pem.decode()
            response.ca = issued.trusted_ca_pem.decode()
            response.servers.extend(filter(None, (each.api_address for each in self.store.status().replicas)))
            gateways = gateways_in(self._slices.at(self.store.view()))
            response.gateways.extend(format_address(each.address, each.port) for each in gateways)
        return response
