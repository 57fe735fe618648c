"""The cluster's OpenID Connect provider, and which tokens are for it to verify.

The *setting* is the Secret that configures the provider.
"""

from __future__ import annotations

from h9s._pb.config_pb2 import Secret
from h9s.api.access.oidc import NAMESPACE, SECRET_NAME
from h9s.api.access.tokens import ISSUER
from h9s.api.kinds import kind_of
from h9s.api.objects import object_key
from h9s.apiserver.auth.tokens import LOGIN_ISSUER, Tokens
from h9s.apiserver.oidc import id_tokens
from h9s.apiserver.oidc.flows import Grant
from h9s.apiserver.oidc.http import Https
from h9s.apiserver.oidc.provider import Provider
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.apiserver.stored_objects import require
from h9s.clock import Clock
from h9s.errors import InvalidError, UnauthenticatedError
from h9s.pki import Identity
from h9s.settings.table import Oidc
from h9s.store.protocol import Store

_KEY = object_key(kind_of(Secret), NAMESPACE, SECRET_NAME)
_BARRIER_SECONDS = 5.0


class CurrentProvider:
    """The provider that the setting names, in the state that one replica has applied."""

    def __init__(self, store: Store, *, encryption: SecretEncryption, tokens: Tokens, clock: Clock) -> None:
        self._tokens = tokens
        self._store = store
        self._encryption = encryption
        self._clock = clock
        #: The last provider, with the revision of the setting that it was made from.
        self._known: tuple[int, Provider] | None = None

    def get(self) -> Provider | None:
        """Return the provider, or None if the cluster has none. Raises UnauthenticatedError if the setting is
        not valid."""
        view = self._store.view()
        stored = view.get(_KEY)
        if stored is None:
            return None
        if self._known is None or self._known[0] != stored.mod_revision:
            secret = require(self._encryption.view(view), Secret, NAMESPACE, SECRET_NAME)
            try:
                setting = Oidc.from_data(secret.data)
            except InvalidError as error:
                raise UnauthenticatedError(f"the Secret {SECRET_NAME} is invalid: {error.message}") from error
            provider = Provider(setting, uid=secret.metadata.uid, http=Https(setting.ca), clock=self._clock)
            self._known = stored.mod_revision, provider
        return self._known[1]

    async def user_of(self, token: str) -> Identity | None:
        """Return the user of an ID token; None if the token does not claim to be from the provider. Raises
        UnauthenticatedError, and UnavailableError or TimeoutExpiredError without a leader."""
        # `ISSUER` is the cluster's own issuer. `LOGIN_ISSUER` marks the tokens that `bearer_token` signs.
        issuer: object
        if self._known is not None and self._known[1].has_verified(token):
            issuer = self._known[1].setting.issuer
        elif (issuer := id_tokens.issuer_of(token)) in (None, ISSUER):
            return None
        elif issuer == LOGIN_ISSUER:
            return self._tokens.verify_login(token)
        provider = self.get()
        if provider is None or provider.setting.issuer != issuer:
            # The setting may be so new that this replica has not applied it.
            await self._store.read_barrier(timeout=_BARRIER_SECONDS)
            provider = self.get()
        if provider is None or provider.setting.issuer != issuer:
            return None
        return (await provider.verify(token)).user

    async def bearer_token(self, provider: Provider, grant: Grant) -> str:
        """Return a token for this sign-in that every replica can check without asking the provider. Raises
        UnauthenticatedError."""
        verified = grant.verified
        # If the provider's UserInfo has added to the user, the ID token alone does not prove that user. The
        # cluster then signs a token of its own.
        if not verified.has_user_info:
            return grant.id_token
        try:
            issuer = provider.setting.issuer
            return self._tokens.sign_login(verified.user, issuer, provider.uid, verified.expires_at)
        except InvalidError as error:
            raise UnauthenticatedError("UserInfo has too many groups: let the provider send fewer") from error

    def close(self) -> None:
        """Stop fetching keys."""
        if self._known is not None:
            self._known[1].close()
