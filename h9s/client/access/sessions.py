"""Sign-in links and sessions of the web page, and signing in at an OpenID Connect provider."""

from __future__ import annotations

from collections.abc import Mapping

from h9s._pb import access_pb2
from h9s.client import previous_release
from h9s.client.connection import transport as methods
from h9s.client.connection.calls import Calls

#: The length of the nonce that identifies one sign-in across its retries.
_ATTEMPT_BYTES = 16


class Sessions:
    """The calls about sessions. The leader answers them, except for most calls to the provider."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def create_link(self, *, timeout: float | None = None) -> access_pb2.CreateSignInLinkResponse:
        """Return the code of a new link for this client's user; see `h9s.api.access.sessions.sign_in_link`.
        Raises ForbiddenError unless the client has the certificate of an administrator or a user."""
        return await self._call(methods.CREATE_SIGN_IN_LINK, access_pb2.CreateSignInLinkRequest(), timeout)

    async def sign_in(self, code: str, request: access_pb2.RequestInfo) -> access_pb2.SignInResponse:
        """Exchange the code of a sign-in link for a session. Only gateways may call this.

        A link works only once. All retries of this call carry the same nonce, so a retry still succeeds if
        the leader has accepted the code and was lost before it answered.
        """
        attempt = self._calls.rng.randbytes(_ATTEMPT_BYTES)
        message = access_pb2.SignInRequest(code=code, attempt=attempt, request=request)
        answer = await self._call(methods.SIGN_IN, message)
        # The previous release sends no `fault`, so it is derived from the error's text.
        answer.fault = answer.fault or previous_release.fault_of_sign_in(answer.error)
        return answer

    async def sign_out(self, token: str, request: access_pb2.RequestInfo) -> None:
        """End the token's session, if it has one. Only gateways may call this."""
        await self._call(methods.SIGN_OUT, access_pb2.SignOutRequest(token=token, request=request))

    async def try_provider(self, setting: Mapping[str, bytes]) -> access_pb2.TryProviderResponse:
        """Test an OpenID Connect setting (see `h9s.api.access.oidc`) against its provider.

        Raises InvalidError, or RefusedError with what is wrong at the provider.
        """
        return await self._call_provider(methods.TRY_PROVIDER, access_pb2.TryProviderRequest(setting=setting))

    async def ask_provider(self, request: access_pb2.AskProviderRequest) -> access_pb2.AskProviderResponse:
        """Carry out one step of signing in at the provider. Only gateways may call this.

        Raises RefusedError if the provider does not answer.
        """
        # This step of the web page's sign-in creates a sign-in link, so it goes to the leader.
        answer = await self._call_provider(
            methods.ASK_PROVIDER, request, at_leader=request.step == "redeem-page"
        )
        answer.fault = answer.fault or previous_release.fault_of_sign_in(answer.error)
        return answer

    async def _call_provider(
        self, method: methods.Method[methods.Q, methods.R], request: methods.Q, *, at_leader: bool = False
    ) -> methods.R:
        call = self._calls.call_leader if at_leader else self._calls.call_any
        # An authorization code works only once, so a slow answer must not cause a retry (`patient`).
        return await call(method, request, patient=True)

    async def _call(
        self, method: methods.Method[methods.Q, methods.R], request: methods.Q, timeout: float | None = None
    ) -> methods.R:
        return await self._calls.call_leader(method, request, timeout=timeout)
