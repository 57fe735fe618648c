"""The steps of signing in: with an authorization code, with a device code, and with a refresh token.

No replica remembers a sign-in. The client keeps `state` and the verifier of PKCE. The nonce is a hash of that
verifier, so a stolen code is useless even at a provider that ignores PKCE.

All functions raise ProviderError; those that return tokens also UnauthenticatedError.
"""

from __future__ import annotations

import base64
import hashlib
import random
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import urlencode

from h9s._pb.access_pb2 import AskProviderResponse
from h9s.api.access.oidc import SCOPE_ADVICE, is_https
from h9s.apiserver.oidc.http import Answer, ProviderError
from h9s.apiserver.oidc.provider import DEVICE_ENDPOINT, IdToken, Provider
from h9s.errors import UnauthenticatedError

_TOKEN_ENDPOINT = "token_endpoint"
_OFFLINE = "offline_access"
_USUAL_SCOPES = ("email", "profile", "groups", _OFFLINE)
#: RFC 8628's answers while the person has not decided.
_WAITING = ("authorization_pending", "slow_down")
_MAX_QUOTE_LENGTH = 200
_DEVICE_ADVICE = (
    ". Sign in without --device, or enable the device flow for the client. Entra ID allows it only to public "
    "clients, and Google not to web applications"
)


class Grant(NamedTuple):
    """What the provider has given. The refresh token may be empty."""

    id_token: str
    refresh_token: str
    verified: IdToken


async def authorize(
    provider: Provider, redirect_uri: str, *, offline: bool, rng: random.Random
) -> AskProviderResponse:
    """Return where to send the browser. With `offline`, ask for a refresh token."""
    state = _base64url(rng.randbytes(16))
    verifier = _base64url(rng.randbytes(32))
    scopes = await scopes_of(provider, offline=offline)
    query = {
        "response_type": "code",
        "client_id": provider.setting.client_id,
        "redirect_uri": redirect_uri,
        "scope": " ".join(scopes),
        "state": state,
        "nonce": _nonce(verifier),
        **_challenge(verifier),
    }
    metadata = await provider.metadata()
    # Entra ID needs no prompt, and would answer one with "Need admin approval" where users may not consent.
    if offline and not _is_entra(metadata):
        # The standard wants consent for offline_access. Google has a parameter in place of that scope.
        query["prompt"] = "consent"
        if _OFFLINE not in scopes:
            query["access_type"] = "offline"
    endpoint = metadata["authorization_endpoint"]
    url = f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(query)}"
    return AskProviderResponse(url=url, state=state, verifier=verifier)


async def redeem(provider: Provider, code: str, *, verifier: str, redirect_uri: str) -> Grant:
    """Return the tokens for the code that the browser has brought back."""
    form = {"code": code, "code_verifier": verifier, "redirect_uri": redirect_uri}
    answer = await provider.post(_TOKEN_ENDPOINT, {"grant_type": "authorization_code", **form})
    grant = await _grant(provider, answer)
    if grant.verified.nonce != _nonce(verifier):
        raise UnauthenticatedError("the ID token belongs to another sign-in: its nonce is wrong")
    return grant


async def begin_device(provider: Provider, *, rng: random.Random) -> AskProviderResponse:
    """Return a code for the person to enter on another machine, and one for `poll`."""
    if problem := await _device_problem(provider):
        raise ProviderError(problem)
    form, verifier = {"scope": " ".join(await scopes_of(provider, offline=True))}, ""
    answer = await provider.post(DEVICE_ENDPOINT, form)
    if "code_challenge" in _refusal(answer):
        # PKCE is no part of this flow's standard, but Keycloak can require it.
        verifier = _base64url(rng.randbytes(32))
        answer = await provider.post(DEVICE_ENDPOINT, form | _challenge(verifier))
    if answer.status != 200:
        is_scope = answer.document.get("error") == "invalid_scope"
        raise ProviderError(_refusal(answer) + (SCOPE_ADVICE if is_scope else _DEVICE_ADVICE))
    document = answer.document
    # Google calls the field `verification_url`.
    names = ("verification_uri_complete", "verification_uri", "verification_url")
    url = next((document[name] for name in names if is_https(document.get(name))), "")
    code = document.get("device_code")
    user_code = document.get("user_code")
    interval = document.get("interval")
    if not (url and isinstance(code, str) and isinstance(user_code, str)):
        raise ProviderError("the provider's response has no code or no https:// URL")
    seconds = interval if isinstance(interval, int) and 0 < interval <= 60 else 5
    return AskProviderResponse(
        url=url, code=code, user_code=user_code, interval_seconds=seconds, verifier=verifier
    )


async def poll(provider: Provider, device_code: str, verifier: str = "") -> Grant | str:
    """Return the tokens, or why there are none yet: "authorization_pending" or "slow_down"."""
    form = {"grant_type": "urn:ietf:params:oauth:grant-type:device_code", "device_code": device_code}
    answer = await provider.post(_TOKEN_ENDPOINT, form | ({"code_verifier": verifier} if verifier else {}))
    if answer.refuses_client:
        raise UnauthenticatedError(_refusal(answer) + _DEVICE_ADVICE)
    error = answer.document.get("error")
    return str(error) if error in _WAITING else await _grant(provider, answer)


async def refresh(provider: Provider, refresh_token: str) -> Grant:
    """Return new tokens. The refresh token stays unless the provider replaces it."""
    form = {"grant_type": "refresh_token", "refresh_token": refresh_token}
    grant = await _grant(provider, await provider.post(_TOKEN_ENDPOINT, form))
    return grant._replace(refresh_token=grant.refresh_token or refresh_token)


async def try_client(provider: Provider) -> list[str]:
    """Check keys, endpoints, client and secret, as far as that goes without a person. Return the warnings."""
    # Redeem a made-up code. A provider checks the client before the code, so its error tells whether it
    # accepts the client.
    form = {"grant_type": "authorization_code", "code": "trial", "redirect_uri": "http://localhost:8000"}
    answer = await provider.post(_TOKEN_ENDPOINT, form | {"code_verifier": _hash("trial")})
    if answer.refuses_client or answer.status == 401 or not answer.document.get("error"):
        # Authentik gives the same answer for a redirect that it does not know.
        raise ProviderError(
            f"the client's id or secret is not accepted, or it lacks the redirect {form['redirect_uri']}: "
            + _refusal(answer)
        )
    warnings = []
    if problem := await _device_problem(provider):
        warnings.append(problem)
    if provider.setting.username_claim == "email" and _is_entra(await provider.metadata()):
        warnings.append("Entra ID verifies no email addresses: run `howbectl oidc set --username-claim oid`")
    if _OFFLINE not in await scopes_of(provider, offline=True):
        warnings.append(f"without the scope {_OFFLINE}, `howbectl login` may last only for one ID token")
    return warnings


async def scopes_of(provider: Provider, *, offline: bool) -> list[str]:
    """Return the scopes to ask for: those of the setting, or else those of `_USUAL_SCOPES` that the provider
    supports. Some providers refuse a scope that they do not have."""
    supported = (await provider.metadata()).get("scopes_supported")
    supported = supported if isinstance(supported, list) else ["email", "profile", _OFFLINE]
    wanted = provider.setting.scopes or [each for each in _USUAL_SCOPES if each in supported]
    return [each for each in dict.fromkeys(("openid", *wanted)) if offline or each != _OFFLINE]


async def _device_problem(provider: Provider) -> str:
    metadata = await provider.metadata()
    issuer = provider.setting.issuer.removesuffix("/")
    if not metadata.get(DEVICE_ENDPOINT):
        return "the provider has no device flow, so `howbectl login` needs a browser"
    is_dex = (metadata[DEVICE_ENDPOINT], metadata["jwks_uri"]) == (f"{issuer}/device/code", f"{issuer}/keys")
    if is_dex and provider.setting.client_secret:
        # Dex reads the secret only from the form, and then puts it into a URL for the person's browser.
        return (
            "Dex's device flow would show the client's secret to anybody. For --device, make the client "
            "public and run `howbectl oidc set --client-secret-file /dev/null`"
        )
    return ""


def _is_entra(metadata: Mapping[str, object]) -> bool:
    """Return whether the provider is Microsoft Entra. Only its discovery document has `cloud_instance_name`,
    whichever of Microsoft's clouds it is in."""
    return "cloud_instance_name" in metadata


def _challenge(verifier: str) -> dict[str, str]:
    return {"code_challenge": _hash(verifier), "code_challenge_method": "S256"}


async def _grant(provider: Provider, answer: Answer) -> Grant:
    if answer.status != 200:
        # A status from 429 (too many requests) upwards is a problem of the provider, and says nothing about
        # the user.
        is_refusal = answer.status in range(400, 429) and "error" in answer.document
        raise (UnauthenticatedError if is_refusal else ProviderError)(_refusal(answer))
    id_token, refresh_token = (_string(answer.document, name) for name in ("id_token", "refresh_token"))
    if not id_token:
        raise UnauthenticatedError("the provider has sent no ID token")
    verified = await provider.verify_new(id_token, _string(answer.document, "access_token"))
    return Grant(id_token, refresh_token, verified)


def _refusal(answer: Answer) -> str:
    said = ": ".join(
        filter(None, (_string(answer.document, name) for name in ("error", "error_description")))
    )
    return f"the provider answers {' '.join(said.split())[:_MAX_QUOTE_LENGTH] or answer.status}"


def _string(document: Mapping[str, object], name: str) -> str:
    value = document.get(name)
    return value if isinstance(value, str) else ""


def _nonce(verifier: str) -> str:
    return _hash(f"nonce {verifier}")


def _hash(text: str) -> str:
    return _base64url(hashlib.sha256(text.encode()).digest())


def _base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")
