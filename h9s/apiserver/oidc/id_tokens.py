"""What an ID token says, and who that is in the cluster. Pure. No error has a part of a token.

The *setting* is the Secret that configures the cluster's OpenID Connect provider.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from h9s.api.access.oidc import NAMESPACE, RESERVED, SECRET_NAME
from h9s.api.access.sessions import SESSION_SECONDS
from h9s.api.access.tokens import MAX_TOKEN_BYTES
from h9s.errors import UnauthenticatedError
from h9s.pki import ROLE_USER, Identity, Validity
from h9s.settings.table import Oidc

#: The accepted algorithms, by the type of key. Those with a shared secret are left out, because whoever knows
#: the client's secret could sign tokens with them.
_ALGORITHMS = {
    "RSA": ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"],
    "P-256": ["ES256"],
    "P-384": ["ES384"],
    "P-521": ["ES512"],
    "Ed25519": ["EdDSA"],
}
_MAX_KEYS = 100
_RSA_BITS = range(2048, 8193)
#: The types of tokens that are no ID tokens, but are signed with the same keys and may have the same
#: audience.
_OTHER_TYPES = ("at+jwt", "logout+jwt")
#: The caller compares the times with its own clock.
_OPTIONS = {"require": ["exp", "iat", "sub"], "verify_exp": False, "verify_nbf": False, "verify_iat": False}
_MAX_NAME_LENGTH = 256
_ISSUER_EXTRA = "h9s.io/issuer"
_VERIFIED = "email_verified"


class UnknownKeyError(UnauthenticatedError):
    """The token is not signed by any of the known keys. The provider may have new ones."""


class Key(NamedTuple):
    """A public key of the provider."""

    id: object
    algorithms: list[str]
    public: Any


def keys_in(key_set: Mapping[str, Any]) -> list[Key]:
    """Return the keys of a JSON Web Key Set that can sign ID tokens. Providers also publish others."""
    import jwt

    listed = key_set.get("keys")
    if not isinstance(listed, list):
        return []
    keys = []
    for each in listed[:_MAX_KEYS]:
        # A key with "d" has its private part published, so anybody could sign with it.
        if not isinstance(each, dict) or each.get("use", "sig") != "sig" or "d" in each:
            continue
        known = _ALGORITHMS.get(str(each.get("crv", each.get("kty"))), [])
        if algorithms := [name for name in known if each.get("alg", name) == name]:
            try:
                public = jwt.PyJWK(each, algorithms[0]).key
            except (jwt.PyJWTError, KeyError, TypeError, ValueError):
                continue
            if each["kty"] != "RSA" or public.key_size in _RSA_BITS:
                keys.append(Key(each.get("kid"), algorithms, public))
    return keys


def issuer_of(text: str) -> object:
    """Return the issuer that the token claims to have, or None if it is no JWT."""
    import jwt

    if len(text) > MAX_TOKEN_BYTES:
        return None
    try:
        return jwt.decode(text, options={"verify_signature": False}).get("iss")
    except (jwt.InvalidTokenError, ValueError, RecursionError):
        return None


def verified_claims(text: str, keys: Sequence[Key], setting: Oidc) -> dict[str, Any]:
    """Return the claims of an ID token that one of the keys has signed for the cluster, expired or not.
    Raises UnauthenticatedError."""
    import jwt

    if len(text) > MAX_TOKEN_BYTES:
        raise UnauthenticatedError(
            f"the ID token is longer than {MAX_TOKEN_BYTES} bytes: let the provider send fewer groups"
        )
    try:
        header = jwt.get_unverified_header(text)
        if str(header.get("typ")).lower().removeprefix("application/") in _OTHER_TYPES:
            raise UnauthenticatedError("the provider's token is not an ID token")
        for key in keys:
            if header.get("kid", key.id) == key.id and header.get("alg") in key.algorithms:
                try:
                    claims: dict[str, Any] = jwt.decode(
                        text,
                        jwt.Key.load(key.public, header["alg"]),
                        key.algorithms,
                        dict(_OPTIONS),  # type: ignore[arg-type]
                        audience=setting.client_id,
                    )
                except jwt.InvalidSignatureError:
                    continue
                return _checked(claims, setting)
    except jwt.InvalidAudienceError:
        raise UnauthenticatedError(f"the ID token is not for the client {setting.client_id!r}") from None
    except jwt.MissingRequiredClaimError as error:
        raise UnauthenticatedError(f"the ID token is missing the claim {error.claim!r}") from None
    except (jwt.PyJWTError, ValueError, RecursionError):
        raise UnauthenticatedError("the ID token is malformed") from None
    raise UnknownKeyError(f"no public key of {setting.issuer} has signed the ID token")


def _checked(claims: dict[str, Any], setting: Oidc) -> dict[str, Any]:
    if claims.get("iss") != setting.issuer:
        raise UnauthenticatedError(f"the ID token is not from {setting.issuer}")
    times = (claims["exp"], claims["iat"], claims.get("nbf", 0))
    if not all(type(time) in (int, float) and 0 <= time < 2**33 for time in times):
        raise UnauthenticatedError("the ID token is malformed")
    return claims


def user_of(claims: Mapping[str, Any], setting: Oidc, *, uid: str) -> Identity:
    """Return the user of verified claims. `uid` is that of the setting's Secret. Raises
    UnauthenticatedError."""
    name = claims.get(setting.username_claim)
    if not _is_name(name):
        raise UnauthenticatedError(
            f"the ID token has no name in the claim {setting.username_claim!r}: let the provider put it "
            f"there, or into UserInfo for the web page and `howbectl login`. {_claim_advice(claims)}"
        )
    # Some providers send the word as text.
    is_verified = claims.get(_VERIFIED) is True or claims.get(_VERIFIED) == "true"
    if setting.username_claim == "email" and not is_verified:
        raise UnauthenticatedError(
            f"the provider has not verified the email address (claim {_VERIFIED}): have it verified there. "
            + _claim_advice(claims)
        )
    listed = claims.get(setting.groups_claim) if setting.groups_claim else None
    if listed is None:
        listed = []
    elif not isinstance(listed, list):
        listed = [listed]
    if not all(map(_is_name, listed)):
        raise UnauthenticatedError(
            f"the claim {setting.groups_claim!r} of the ID token is not a list of names"
        )
    groups = dict.fromkeys(setting.groups_prefix + group for group in listed)
    # Groups with the reserved prefix are dropped, so that a provider cannot make anybody a member of the
    # system's groups.
    own_groups = [group for group in groups if not group.startswith(RESERVED)]
    return identity(f"{setting.username_prefix}{name}", own_groups, setting.issuer, uid, claims["exp"])


def identity(name: str, groups: Sequence[str], issuer: str, uid: str, expires_at: float) -> Identity:
    """Return a user of the provider whose setting has this uid."""
    return Identity(
        name=name,
        role=ROLE_USER,
        groups=tuple(groups),
        extra=((_ISSUER_EXTRA, (issuer,)),),
        # Many providers' tokens last five minutes, which must not be the end of an `exec`.
        validity=Validity(expires_at, (setting_object(uid),), grace_seconds=SESSION_SECONDS),
    )


def _claim_advice(claims: Mapping[str, Any]) -> str:
    # Entra ID shows its administrators `oid`, but never `sub`.
    claim = "oid" if {"oid", "tid"} <= claims.keys() else "sub"
    return (
        "Or an administrator can name all users by an id that they cannot choose: "
        f"`howbectl oidc set --username-claim {claim}`"
    )


def missing_claims(claims: Mapping[str, Any], setting: Oidc) -> set[str]:
    """Return the claims that the setting reads and the token lacks. An address and its verification count
    only together, so that the verification of one address never vouches for another."""
    name_claims = {"email", _VERIFIED} if setting.username_claim == "email" else {setting.username_claim}
    missing = {each for each in (*name_claims, setting.groups_claim) if each and claims.get(each) is None}
    if missing & name_claims:
        missing |= name_claims
    return missing


def setting_object(uid: str) -> tuple[str, str, str, str]:
    """Return the setting, as one of `Validity.objects`."""
    return "Secret", NAMESPACE, SECRET_NAME, uid


def _is_name(value: object) -> bool:
    return isinstance(value, str) and 0 < len(value) <= _MAX_NAME_LENGTH and value.isprintable()
