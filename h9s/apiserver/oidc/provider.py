"""One provider: its endpoints, its keys, and the tokens that they have signed.

Whatever tokens arrive, a replica has one request for keys under way, and pauses between two. While the
provider is down, the last keys stay.
"""

from __future__ import annotations

import asyncio
import base64
import logging
import math
from collections.abc import Mapping
from typing import Any, NamedTuple
from urllib.parse import quote

from h9s.apiserver.oidc import id_tokens
from h9s.apiserver.oidc.http import Answer, Http, ProviderError
from h9s.clock import Clock
from h9s.conventions.oidc import is_https
from h9s.errors import UnauthenticatedError
from h9s.monitoring.certificates import date_of
from h9s.pki import BACKDATE_SECONDS, Identity
from h9s.settings.table import Oidc

logger = logging.getLogger(__name__)

#: After this time, a key that the provider has withdrawn no longer counts.
MAX_AGE_SECONDS = 600.0
PAUSE_SECONDS = 5.0
#: Anybody can begin to sign in, and each step holds a connection.
MAX_REQUESTS = 32
_MAX_CACHED = 4096
DEVICE_ENDPOINT = "device_authorization_endpoint"


class IdToken(NamedTuple):
    """What a verified ID token says. `Users.admit` tells whether it has expired."""

    user: Identity
    not_before: float
    expires_at: float
    nonce: object


class Provider:
    """`uid`: of the setting's Secret."""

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
        self._requests = 0

    def has_verified(self, text: str) -> bool:
        """Whether the token is known to be this provider's."""
        return text in self._verified

    async def verify(self, text: str, *, is_new: bool = False) -> IdToken:
        """`is_new`: the provider has just sent the token, so an unknown key is fetched without a pause.
        Raises UnauthenticatedError."""
        await self._keep_current()
        try:
            token = self._verified.get(text) or self._decode(text)
        except id_tokens.UnknownKeyError:
            if is_new or self._age() >= PAUSE_SECONDS:
                await asyncio.shield(self._fetching())
            if self._problem:
                raise UnauthenticatedError(f"the ID token cannot be checked: {self._problem}") from None
            token = self._decode(text)
        if token.not_before > self._clock.wall() + BACKDATE_SECONDS:
            raise UnauthenticatedError(
                f"the ID token is not valid before {date_of(token.not_before)}: are the clocks right?"
            )
        return token

    async def metadata(self) -> Mapping[str, Any]:
        """The provider's discovery document. Its endpoints are https:// URLs. Raises ProviderError."""
        await self._keep_current()
        if not self._metadata and self._age() >= PAUSE_SECONDS:
            await asyncio.shield(self._fetching())
        if not self._metadata:
            raise ProviderError(self._problem)
        return self._metadata

    async def post(self, endpoint: str, form: Mapping[str, str]) -> Answer:
        """Send a form, as the cluster's client, to an endpoint of `metadata`. Raises ProviderError."""
        metadata, setting, authorization = await self.metadata(), self.setting, ""
        form = {**form, "client_id": setting.client_id}
        methods = metadata.get("token_endpoint_auth_methods_supported")
        if setting.client_secret and isinstance(methods, list) and "client_secret_basic" not in methods:
            form["client_secret"] = setting.client_secret
        elif setting.client_secret:
            pair = f"{quote(setting.client_id, safe='')}:{quote(setting.client_secret, safe='')}"
            authorization = f"Basic {base64.b64encode(pair.encode()).decode()}"
        if self._requests >= MAX_REQUESTS:
            raise ProviderError(f"{MAX_REQUESTS} sign-ins are waiting for the provider: try again later")
        self._requests += 1
        try:
            return await self._http.request(metadata[endpoint], form, authorization=authorization)
        finally:
            self._requests -= 1

    def close(self) -> None:
        """Stop fetching keys."""
        if self._fetch is not None:
            self._fetch.cancel()

    def _decode(self, text: str) -> IdToken:
        claims = id_tokens.verified_claims(text, self._keys, self.setting)
        user = id_tokens.user_of(claims, self.setting, uid=self.uid)
        if len(self._verified) >= _MAX_CACHED:
            del self._verified[next(iter(self._verified))]
        self._verified[text] = IdToken(user, claims.get("nbf", 0), claims["exp"], claims.get("nonce"))
        return self._verified[text]

    def _age(self) -> float:
        return self._clock.monotonic() - self._fetched_at

    async def _keep_current(self) -> None:
        if not self._problem and self._age() >= MAX_AGE_SECONDS:
            await asyncio.shield(self._fetching())
        elif self._problem and self._age() >= PAUSE_SECONDS:
            # Nobody whose key is known waits for a provider that was down.
            self._fetching()

    def _fetching(self) -> asyncio.Task[None]:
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

    async def _get(self, url: str) -> dict[str, Any]:
        answer = await self._http.request(url)
        if answer.status != 200 or not answer.document:
            raise ProviderError(f"{url} answers with the status {answer.status}, and not with its document")
        return answer.document


def _check_metadata(metadata: Mapping[str, Any], issuer: str) -> None:
    if metadata.get("issuer") != issuer:
        raise ProviderError(
            f"the provider calls itself {str(metadata.get('issuer'))[:256]!r}, not {issuer!r}"
        )
    needed = ("jwks_uri", "authorization_endpoint", "token_endpoint")
    for name in (*needed, DEVICE_ENDPOINT) if metadata.get(DEVICE_ENDPOINT) else needed:
        if not is_https(metadata.get(name)):
            raise ProviderError(f"the provider's {name} is no https:// URL")
