"""One OpenID Connect provider: its endpoints, its keys, and the tokens that these keys have signed.

Anybody can send tokens with unknown keys. So a replica has at most one request for keys under way, and pauses
between two of them. While the provider is down, the last keys stay in use.
"""

from __future__ import annotations

import asyncio
import base64
import logging
import math
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, NamedTuple
from urllib.parse import quote

from h9s.api.access.oidc import is_https
from h9s.apiserver.oidc import id_tokens
from h9s.apiserver.oidc.http import Answer, Http, ProviderError
from h9s.clock import Clock
from h9s.errors import UnauthenticatedError
from h9s.monitoring.certificates import date_of
from h9s.pki import BACKDATE_SECONDS, Identity
from h9s.settings.table import Oidc

logger = logging.getLogger(__name__)

#: Keys of this age are fetched again, so that one that the provider has withdrawn no longer counts.
MAX_AGE_SECONDS = 600.0
#: The shortest pause between two fetches of the keys, except for a token that the provider has just sent.
PAUSE_SECONDS = 5.0
#: How many requests of sign-ins may wait for the provider at once. There is a limit because anybody can begin
#: to sign in, and each request holds a connection.
MAX_REQUESTS = 32
_MAX_CACHED = 4096
DEVICE_ENDPOINT = "device_authorization_endpoint"


class IdToken(NamedTuple):
    """What a verified ID token says. `Users.admit` tells whether it has expired."""

    user: Identity
    expires_at: float
    nonce: object
    #: Whether UserInfo has added to `user`, so that the token alone does not prove that user.
    has_user_info: bool = False


class Provider:
    """One OpenID Connect provider, with its keys and the tokens that they have verified. `uid` is that of the
    setting's Secret."""

    def __init__(self, setting: Oidc, *, uid: str, http: Http, clock: Clock) -> None:
        self.setting = setting
        self.uid = uid
        self._http = http
        self._clock = clock
        self._metadata: dict[str, Any] = {}
        self._keys: list[id_tokens.Key] = []
        self._verified: dict[str, IdToken] = {}
        self._fetch: asyncio.Task[None] | None = None
        #: When the last fetch ended (monotonic), and why it failed.
        self._fetched_at, self._problem = -math.inf, ""
        #: How many requests of sign-ins are waiting for the provider.
        self._requests = 0

    def has_verified(self, text: str) -> bool:
        """Return whether the token is known to be this provider's."""
        return text in self._verified

    async def verify(self, text: str) -> IdToken:
        """Check a token that a caller has sent. Raises UnauthenticatedError."""
        await self._keep_current()
        if (token := self._verified.get(text)) is None:
            token = self._token_of(await self._claims(text, pause=PAUSE_SECONDS))
            if len(self._verified) >= _MAX_CACHED:
                del self._verified[next(iter(self._verified))]
            self._verified[text] = token
        return token

    async def verify_new(self, text: str, access_token: str) -> IdToken:
        """Check a token that the provider has just sent, and take the claims that it lacks from UserInfo.
        Raises UnauthenticatedError and ProviderError."""
        claims = await self._claims(text, pause=0)
        missing = id_tokens.missing_claims(claims, self.setting)
        url = self._metadata.get("userinfo_endpoint")
        if not (missing and access_token and is_https(url)):
            return self._token_of(claims)
        try:
            with self._counted():
                info = await self._get(str(url), f"Bearer {access_token}")
        except ProviderError as error:
            if self.setting.username_claim in missing:
                raise
            # Many providers have no groups at all, and their users must not depend on this endpoint.
            logger.warning("a user signs in without groups, because UserInfo has failed: %s", error.message)
            return self._token_of(claims)
        if info.get("sub") != claims["sub"]:
            raise UnauthenticatedError("the provider's UserInfo is about another user than its ID token")
        added = {name: info.get(name) for name in missing}
        return self._token_of(claims | added)._replace(has_user_info=any(added.values()))

    async def metadata(self) -> Mapping[str, Any]:
        """Return the provider's discovery document. Its endpoints are https:// URLs. Raises ProviderError."""
        await self._keep_current()
        if not self._metadata and self._age() >= PAUSE_SECONDS:
            await asyncio.shield(self._fetching())
        if not self._metadata:
            raise ProviderError(self._problem)
        return self._metadata

    async def post(self, endpoint: str, form: Mapping[str, str]) -> Answer:
        """Send a form, as the cluster's client, to an endpoint of `metadata`. Raises ProviderError."""
        metadata = await self.metadata()
        setting = self.setting
        url = metadata[endpoint]
        form = {**form, "client_id": setting.client_id}
        methods = metadata.get("token_endpoint_auth_methods_supported")
        methods = methods if isinstance(methods, list) else ["client_secret_basic", "client_secret_post"]
        with_secret = {**form, "client_secret": setting.client_secret} if setting.client_secret else form
        with self._counted():
            if not setting.client_secret or "client_secret_basic" not in methods:
                return await self._http.request(url, with_secret)
            pair = f"{quote(setting.client_id, safe='')}:{quote(setting.client_secret, safe='')}"
            basic = f"Basic {base64.b64encode(pair.encode()).decode()}"
            first = await self._http.request(url, form, authorization=basic)
            if not (first.refuses_client and "client_secret_post" in methods):
                return first
            # Try again with the secret in the form. The discovery document does not say which method this
            # client must use, and the provider Pocket ID ignores the Basic header if the form has client_id.
            second = await self._http.request(url, with_secret)
        # If sending the secret in the form does not work either, the first answer says best what is wrong.
        return first if second.refuses_client or second.document.get("error") == "invalid_request" else second

    def close(self) -> None:
        """Stop fetching keys."""
        if self._fetch is not None:
            self._fetch.cancel()

    @contextmanager
    def _counted(self) -> Iterator[None]:
        if self._requests >= MAX_REQUESTS:
            raise ProviderError(f"{MAX_REQUESTS} sign-ins are waiting for the provider: try again later")
        self._requests += 1
        try:
            yield
        finally:
            self._requests -= 1

    async def _claims(self, text: str, *, pause: float) -> dict[str, Any]:
        """Return the verified claims of a token. For an unknown key, fetch the keys again if they are at
        least `pause` seconds old."""
        try:
            return id_tokens.verified_claims(text, self._keys, self.setting)
        except id_tokens.UnknownKeyError:
            if self._age() >= pause:
                await asyncio.shield(self._fetching())
            if self._problem:
                raise UnauthenticatedError(f"the ID token cannot be checked: {self._problem}") from None
            return id_tokens.verified_claims(text, self._keys, self.setting)

    def _token_of(self, claims: Mapping[str, Any]) -> IdToken:
        if claims.get("nbf", 0) > self._clock.wall() + BACKDATE_SECONDS:
            raise UnauthenticatedError(
                f"the ID token is not valid before {date_of(claims['nbf'])}: are the clocks in sync?"
            )
        user = id_tokens.user_of(claims, self.setting, uid=self.uid)
        return IdToken(user, claims["exp"], claims.get("nonce"))

    def _age(self) -> float:
        return self._clock.monotonic() - self._fetched_at

    async def _keep_current(self) -> None:
        """Fetch the keys again if they are too old, or if the last fetch has failed."""
        if not self._problem and self._age() >= MAX_AGE_SECONDS:
            await asyncio.shield(self._fetching())
        elif self._problem and self._age() >= PAUSE_SECONDS:
            # The provider was down, so fetch in the background: tokens with known keys need not wait for it.
            self._fetching()

    def _fetching(self) -> asyncio.Task[None]:
        """Return the task that fetches the keys, and start one if none is running."""
        if self._fetch is None or self._fetch.done():
            self._fetch = asyncio.create_task(self._fetch_keys(), name="provider-keys")
        return self._fetch

    async def _fetch_keys(self) -> None:
        issuer = self.setting.issuer
        try:
            metadata = await self._get(f"{issuer.removesuffix('/')}/.well-known/openid-configuration")
            _check_metadata(metadata, issuer)
            keys = id_tokens.keys_in(await self._get(metadata["jwks_uri"]))
            if not keys:
                raise ProviderError(f"{metadata['jwks_uri']} has no public key that can sign ID tokens")
        except ProviderError as error:
            if error.message != self._problem:
                logger.warning("cannot fetch the keys of the OpenID Connect provider: %s", error.message)
            self._problem = error.message
        else:
            self._metadata, self._keys, self._verified, self._problem = metadata, keys, {}, ""
        finally:
            self._fetched_at = self._clock.monotonic()

    async def _get(self, url: str, authorization: str = "") -> dict[str, Any]:
        answer = await self._http.request(url, authorization=authorization)
        if answer.status != 200 or not answer.document:
            raise ProviderError(f"{url} returned status {answer.status} instead of its document")
        return answer.document


def _check_metadata(metadata: Mapping[str, Any], issuer: str) -> None:
    if metadata.get("issuer") != issuer:
        raise ProviderError(
            f"the provider calls itself {str(metadata.get('issuer'))[:256]!r}, not {issuer!r}"
        )
    needed = ["jwks_uri", "authorization_endpoint", "token_endpoint"]
    if metadata.get(DEVICE_ENDPOINT):
        needed.append(DEVICE_ENDPOINT)
    for name in needed:
        if not is_https(metadata.get(name)):
            raise ProviderError(f"the provider's {name} is not an https:// URL")
