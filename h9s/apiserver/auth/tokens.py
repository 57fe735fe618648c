"""Tokens: JWTs with Kubernetes' claims, signed with the key of the cluster's CA.

Every replica has that key, so tokens need not be stored. All trusted CAs verify them, so they outlive the
change to another CA until the old one is removed.

The *provider* is the OpenID Connect provider through which users may log in. Its *setting* is the Secret that
configures it.
"""

from __future__ import annotations

import json
import math
import random
import uuid
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from h9s.api.access.tokens import ISSUER, MAX_TOKEN_BYTES
from h9s.api.kinds import ApiObject, kind_of
from h9s.apiserver.oidc.id_tokens import identity, setting_object
from h9s.clock import Clock
from h9s.errors import InvalidError, UnauthenticatedError
from h9s.monitoring.certificates import date_of
from h9s.pki import BACKDATE_SECONDS, ROLE_USER, Credential, Identity, Validity
from h9s.syntax.caches import cached_property

SERVICE_ACCOUNT_PREFIX = "system:serviceaccount:"

_ALGORITHM = "ES256"
#: The claims that name the objects of a ServiceAccount's token, and of a User's token.
_ACCOUNT_CLAIM, _OWN_CLAIM = "kubernetes.io", "h9s.io"
_SESSION_CLAIM, _SYNC_CLAIM = "h9s.io/session", "h9s.io/sync"
#: Signed links have an issuer of their own, so that `verify` never accepts one as a token.
_LINK_ISSUER = "h9s.io/sign-in-link"
#: The issuer of tokens that stand in for a provider's ID token.
LOGIN_ISSUER = "h9s.io/login"
_EXTRA = "authentication.kubernetes.io/"
#: The kinds that a token can be bound to. The first one in its claims counts. Pod comes before Node, because
#: the token of a pod also names its node without being bound to it.
_BOUND_KINDS = ("Pod", "Secret", "Node")
_MAX_CACHED = 16_384
#: Times and audiences are checked at each use, the signature only once.
_ONLY_SIGNATURE = {"verify_exp": False, "verify_nbf": False, "verify_iat": False, "verify_aud": False}


class Token(NamedTuple):
    """What a token says. `Users.require_valid` tells whether it still holds."""

    user: Identity
    audiences: tuple[str, ...]
    not_before: float


class Link(NamedTuple):
    """What is signed about a sign-in link. Times are in seconds since 1970."""

    owner: Identity
    lease_name: str
    expires_at: int
    session_expires_at: int
    #: For a provider's user: the uid of the setting. The session then has the owner's groups.
    provider: str = ""


class Tokens:
    """Signs and verifies tokens. `ca` returns the trusted CAs, and the key of the first one."""

    def __init__(self, ca: Callable[[], Credential], *, clock: Clock, rng: random.Random) -> None:
        self._ca = ca
        self._rng = rng
        self._clock = clock
        self._keys = _Keys(ca())

    def snapshot(self) -> Tokens:
        """Return a copy with the present CAs, for another thread."""
        ca = self._ca()
        return Tokens(lambda: ca, clock=self._clock, rng=random.Random(self._rng.getrandbits(256)))

    def sign(
        self, owner: ApiObject, others: Sequence[ApiObject], *, audiences: Sequence[str], seconds: int
    ) -> tuple[str, int]:
        """Return a token for a User or ServiceAccount, and when it expires. `others` are the object that it
        is bound to, and a pod's node. Raises InvalidError if it would be too long."""
        now = int(self._clock.wall())
        claims = {**_subject_claims(owner, others), "aud": list(audiences), "exp": now + seconds}
        return self._sign(claims, now), now + seconds

    def sign_for_secret(self, account: ApiObject, secret: ApiObject) -> str:
        """Return a token for the API that does not expire: it ends only with the account or the Secret."""
        return self._sign({**_subject_claims(account, [secret]), "aud": [ISSUER]}, int(self._clock.wall()))

    def sign_for_sync(self, account: ApiObject, lease: ApiObject, origin: str, *, seconds: int) -> str:
        """Return a token with which a sync deploys one commit. It ends with the Lease."""
        now, metadata = int(self._clock.wall()), lease.metadata
        own = {"origin": origin, "lease": [metadata.namespace, metadata.name, metadata.uid]}
        claims = {**_subject_claims(account, ()), _SYNC_CLAIM: own, "aud": [ISSUER], "exp": now + seconds}
        return self._sign(claims, now)

    def sign_session(self, link: Link, lease: ApiObject) -> str:
        """Return a token for the API with the rights of the link's owner. It ends with the Lease."""
        metadata = lease.metadata
        bound = {"namespace": metadata.namespace, "name": metadata.name, "uid": metadata.uid}
        session = {**_owner_claims(link), "lease": bound}
        claims = {
            "sub": link.owner.name,
            _SESSION_CLAIM: session,
            "aud": [ISSUER],
            "exp": link.session_expires_at,
        }
        return self._sign(claims, int(self._clock.wall()))

    def sign_link(self, link: Link) -> str:
        """Return the proof that an apiserver has made the link. It is no secret, and no token."""
        claims = {
            "iss": _LINK_ISSUER,
            "sub": link.owner.name,
            "exp": link.expires_at,
            _SESSION_CLAIM: {**_owner_claims(link), "lease": link.lease_name, "exp": link.session_expires_at},
        }
        return self._sign(claims, int(self._clock.wall()))

    def verify_link(self, text: str) -> Link:
        """Return what `sign_link` has signed, expired or not. Raises UnauthenticatedError."""
        claims = _verified_claims(text, self._current_keys().public, _LINK_ISSUER)
        session = claims[_SESSION_CLAIM]
        owner = Identity(claims["sub"], session["role"], session["uid"], tuple(session.get("groups", ())))
        return Link(owner, session["lease"], claims["exp"], session["exp"], session.get("provider", ""))

    def sign_login(self, user: Identity, issuer: str, uid: str, expires_at: float) -> str:
        """Return a token that replaces an ID token which lacks the user's name or groups. It ends with the
        provider's setting, which has this uid. Raises InvalidError if it would be too long."""
        own = {"groups": user.groups, "issuer": issuer, "uid": uid}
        claims = {"iss": LOGIN_ISSUER, "sub": user.name, "exp": expires_at, _OWN_CLAIM: own}
        return self._sign(claims, int(self._clock.wall()))

    def verify_login(self, text: str) -> Identity:
        """Return the user that `sign_login` has signed, expired or not. Raises UnauthenticatedError."""
        claims = _verified_claims(text, self._current_keys().public, LOGIN_ISSUER)
        return identity(claims["sub"], **claims[_OWN_CLAIM], expires_at=claims["exp"])

    @property
    def authorities(self) -> bytes:
        """The certificates of the trusted CAs (PEM)."""
        return self._ca().certificate

    def _sign(self, own_claims: Mapping[str, Any], now: int) -> str:
        # This is imported late, so that a cluster without tokens starts faster.
        import jwt

        keys = self._current_keys()
        claims = {
            "iss": ISSUER,
            **own_claims,
            "iat": now,
            "jti": str(uuid.UUID(int=self._rng.getrandbits(128), version=4)),
            "nbf": now,
        }
        key = jwt.Key.load(keys.private, _ALGORITHM)
        token = jwt.encode(claims, key, _ALGORITHM, {"kid": _key_id(keys.private.public_key())})
        if len(token) > MAX_TOKEN_BYTES:
            raise InvalidError(
                f"the token would have more than {MAX_TOKEN_BYTES} bytes: give fewer audiences or groups"
            )
        return token

    def verify(self, text: str, audiences: Sequence[str] = (ISSUER,)) -> Token:
        """Return the content of a token of this cluster for one of the audiences, expired or not.

        Raises UnauthenticatedError, whose message has no part of the token.
        """
        keys = self._current_keys()
        token = keys.verified.get(text)
        if token is None:
            token = _token_of(_verified_claims(text, keys.public, ISSUER))
            if len(keys.verified) >= _MAX_CACHED:
                del keys.verified[next(iter(keys.verified))]
            keys.verified[text] = token
        if token.not_before > self._clock.wall() + BACKDATE_SECONDS:
            raise UnauthenticatedError(
                f"the token is not valid before {date_of(token.not_before)}: are the clocks of the "
                "apiservers in sync?"
            )
        if not any(audience in token.audiences for audience in audiences):
            raise UnauthenticatedError(
                f"the token is for the audiences {list(token.audiences)}, not for {list(audiences)}"
            )
        return token

    def key_set(self) -> bytes:
        """Return the keys that verify tokens, as a JSON Web Key Set."""
        from jwt.algorithms import ECAlgorithm

        keys = [
            {"use": "sig", "kid": key_id, "alg": _ALGORITHM, **ECAlgorithm.to_jwk(key, as_dict=True)}
            for key_id, key in self._current_keys().public.items()
        ]
        return json.dumps({"keys": keys}).encode()

    def _current_keys(self) -> _Keys:
        if self._ca() is not self._keys.ca:
            self._keys = _Keys(self._ca())
        return self._keys


class _Keys:
    """The keys of one state of the CAs, and the tokens that they have verified."""

    def __init__(self, ca: Credential) -> None:
        self.ca = ca
        self.verified: dict[str, Token] = {}

    @cached_property
    def private(self) -> ec.EllipticCurvePrivateKey:
        key = serialization.load_pem_private_key(self.ca.key, password=None)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise InvalidError("the CA's key is not an ECDSA key")
        return key

    @cached_property
    def public(self) -> dict[str, ec.EllipticCurvePublicKey]:
        keys = (each.public_key() for each in x509.load_pem_x509_certificates(self.ca.certificate))
        return {_key_id(key): key for key in keys if isinstance(key, ec.EllipticCurvePublicKey)}


def service_account_groups(namespace: str) -> tuple[str, ...]:
    """Return the groups of every ServiceAccount in a namespace."""
    return "system:serviceaccounts", f"system:serviceaccounts:{namespace}"


def _key_id(key: ec.EllipticCurvePublicKey) -> str:
    return x509.SubjectKeyIdentifier.from_public_key(key).digest.hex()


def _owner_claims(link: Link) -> dict[str, Any]:
    """Return the claims that describe a link's owner. A provider's user has no User object, so its groups are
    among them."""
    claims: dict[str, Any] = {"role": link.owner.role, "uid": link.owner.uid}
    if link.provider:
        claims |= {"provider": link.provider, "groups": link.owner.groups}
    return claims


def _subject_claims(owner: ApiObject, others: Sequence[ApiObject]) -> dict[str, Any]:
    objects = {
        kind_of(each).kind.lower(): {"name": each.metadata.name, "uid": each.metadata.uid}
        for each in (owner, *others)
    }
    # An owner without a namespace is a User, and any other is a ServiceAccount.
    namespace, name = owner.metadata.namespace, owner.metadata.name
    if not namespace:
        return {"sub": name, _OWN_CLAIM: objects}
    return {
        "sub": f"{SERVICE_ACCOUNT_PREFIX}{namespace}:{name}",
        _ACCOUNT_CLAIM: {"namespace": namespace, **objects},
    }


def _verified_claims(text: str, keys: Mapping[str, ec.EllipticCurvePublicKey], issuer: str) -> dict[str, Any]:
    import jwt

    if len(text) > MAX_TOKEN_BYTES:
        raise UnauthenticatedError(f"the token is longer than {MAX_TOKEN_BYTES} bytes")
    try:
        key = keys.get(jwt.get_unverified_header(text).get("kid", ""))
        if key is None:
            raise UnauthenticatedError(
                "the token is from another cluster, or from a CA that has been removed"
            )
        public = jwt.Key.load(key, _ALGORITHM)
        return jwt.decode(text, public, [_ALGORITHM], _ONLY_SIGNATURE, issuer=issuer)  # type: ignore[arg-type]
    except (jwt.InvalidSignatureError, jwt.InvalidAlgorithmError):
        raise UnauthenticatedError("the token's signature is invalid") from None
    except (jwt.InvalidTokenError, ValueError, RecursionError):
        raise UnauthenticatedError("the token is malformed: make sure that you copied all of it") from None


def _token_of(claims: Mapping[str, Any]) -> Token:
    """Return the token with these verified claims. It is that of a session, of a User, or of a
    ServiceAccount.

    The token holds only while certain objects exist. `objects` has their kind, namespace, name and uid.
    """
    extra = {"credential-id": f"JTI={claims['jti']}"}
    groups: tuple[str, ...] = ()
    role = ROLE_USER
    if _SESSION_CLAIM in claims:
        owner = claims[_SESSION_CLAIM]
        role = owner["role"]
        lease = owner["lease"]
        # An administrator has no User, and a provider's user has the provider's setting instead.
        objects = [("User", "", claims["sub"], owner["uid"])] if role == ROLE_USER else []
        if "provider" in owner:
            objects = [setting_object(owner["provider"])]
            groups = tuple(owner["groups"])
        objects.append(("Lease", lease["namespace"], lease["name"], lease["uid"]))
    elif _OWN_CLAIM in claims:
        owner = claims[_OWN_CLAIM]["user"]
        objects = [("User", "", owner["name"], owner["uid"])]
    else:
        own = claims[_ACCOUNT_CLAIM]
        namespace = own["namespace"]
        owner = own["serviceaccount"]
        groups = service_account_groups(namespace)
        objects = [("ServiceAccount", namespace, owner["name"], owner["uid"])]
        if kind := next((kind for kind in _BOUND_KINDS if kind.lower() in own), ""):
            bound = own[kind.lower()]
            objects.append((kind, "" if kind == "Node" else namespace, bound["name"], bound["uid"]))
        for name in ("node", "pod"):
            extra |= {f"{name}-{key}": value for key, value in own.get(name, {}).items() if value}
    if sync := claims.get(_SYNC_CLAIM, {}):
        lease_namespace, lease_name, lease_uid = sync["lease"]
        objects.append(("Lease", lease_namespace, lease_name, lease_uid))
    user = Identity(
        sync=sync.get("origin", ""),
        name=claims["sub"],
        role=role,
        uid=owner["uid"],
        groups=groups,
        extra=tuple((_EXTRA + key, (value,)) for key, value in extra.items()),
        validity=Validity(expires_at=claims.get("exp", math.inf), objects=tuple(objects)),
    )
    return Token(user, tuple(claims["aud"]), claims["nbf"])
