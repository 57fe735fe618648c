"""The Sessions service: sign-in links, signing in and signing out."""

from __future__ import annotations

from dataclasses import dataclass, replace

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import access_pb2, access_pb2_grpc
from h9s.apiserver.auth.attributes import OWN_GROUP, Attributes
from h9s.apiserver.auth.authentication import certificate_of
from h9s.apiserver.auth.authorization import authorize_browser_call
from h9s.apiserver.auth.sessions import Sessions
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.errors import InvalidError, UnauthenticatedError
from h9s.monitoring.certificates import CertificateInfo
from h9s.pki import Identity

#: The least number of bytes of an attempt id. The id is random, and the same in each retry of a sign-in. It
#: must not be guessed, because a retry succeeds like the first call. See `auth.session_leases`.
_SHORTEST_ATTEMPT = 16
#: What the audit log calls the making of a link, a sign-in and a sign-out.
_LINK = Attributes("create", OWN_GROUP, "signinlinks")
_SIGN_IN = Attributes("create", OWN_GROUP, "sessions")
_SIGN_OUT = Attributes("delete", OWN_GROUP, "sessions")


@dataclass(kw_only=True, eq=False)
class SessionsService(Service, access_pb2_grpc.SessionsServicer):
    """Makes sign-in links, and starts and ends sessions, on the leader. The audit log names a link and its
    session by their Lease."""

    sessions: Sessions

    @grpc_method
    async def CreateSignInLink(
        self, _request: access_pb2.CreateSignInLinkRequest, caller: Identity, context: ServicerContext
    ) -> access_pb2.CreateSignInLinkResponse:
        """Return a link for the owner of the call's certificate. No gateway passes this on, so no token gets
        one."""
        valid_until = CertificateInfo.of(certificate_of(context)).not_after
        link = await self.sessions.create_link(caller, valid_until=valid_until, timeout=self.timeout(context))
        expires_at = Timestamp(seconds=link.expires_at)
        self.audit.record(caller, _LINK._replace(name=link.lease_name), expires=expires_at.ToJsonString())
        return access_pb2.CreateSignInLinkResponse(code=link.secret, expires_at=expires_at)

    @grpc_method
    async def SignIn(
        self, request: access_pb2.SignInRequest, caller: Identity, context: ServicerContext
    ) -> access_pb2.SignInResponse:
        """Return the token of a link's session, or why there is none."""
        authorize_browser_call(caller)
        if len(request.attempt) < _SHORTEST_ATTEMPT:
            raise InvalidError(f"attempt: expected at least {_SHORTEST_ATTEMPT} bytes")
        try:
            session = await self.sessions.sign_in(
                request.code, request.attempt, timeout=self.timeout(context)
            )
        except UnauthenticatedError as error:
            answer = self.failed_sign_ins.count(request.request.source_address, error)
            # Beyond the rate limit, `count` returns another error. Such failures stay out of the audit log.
            if answer is error:
                self.audit.record(
                    behind(caller, request.request, Identity(name="", role="")), _SIGN_IN, error
                )
            return access_pb2.SignInResponse(error=answer.message, fault=answer.fault)
        expires_at = Timestamp(seconds=session.expires_at)
        self.audit.record(
            behind(caller, request.request, session.owner),
            _SIGN_IN._replace(name=session.lease_name),
            expires=expires_at.ToJsonString(),
        )
        return access_pb2.SignInResponse(token=session.secret, expires_at=expires_at)

    @grpc_method
    async def SignOut(
        self, request: access_pb2.SignOutRequest, caller: Identity, context: ServicerContext
    ) -> access_pb2.SignOutResponse:
        """End the token's session, if it has one."""
        authorize_browser_call(caller)
        if ended := await self.sessions.sign_out(request.token, timeout=self.timeout(context)):
            owner, lease_name = ended
            self.audit.record(behind(caller, request.request, owner), _SIGN_OUT._replace(name=lease_name))
        return access_pb2.SignOutResponse()


def behind(gateway: Identity, request: access_pb2.RequestInfo, user: Identity) -> Identity:
    """Return the user behind a gateway, with the request, its source address and the gateway's name."""
    return replace(user, request=request, source=request.source_address, gateway=gateway.name)
