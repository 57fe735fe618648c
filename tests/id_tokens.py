"""What an OpenID Connect provider publishes and signs."""

from __future__ import annotations

from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.algorithms import ECAlgorithm


class Issuer:
    """Has one key at a time. Its tokens are for alice and the client `h9s`."""

    def __init__(self, url: str) -> None:
        self.url = url
        self._generation = 0
        self.rotate()

    def rotate(self) -> None:
        self._generation += 1
        self.key, self.key_id = ec.generate_private_key(ec.SECP256R1()), f"key-{self._generation}"

    def document(self, url: str) -> dict[str, Any]:
        """The key set, or the discovery document."""
        if url.endswith("/keys"):
            return {"keys": [{"kid": self.key_id, **ECAlgorithm.to_jwk(self.key.public_key(), as_dict=True)}]}
        endpoints = {"jwks_uri": "keys", "authorization_endpoint": "auth", "token_endpoint": "token"}
        return {"issuer": self.url} | {name: f"{self.url}/{path}" for name, path in endpoints.items()}

    def claims(self, now: float, **changes: Any) -> dict[str, Any]:
        """A change to None removes a claim."""
        usual = {"iss": self.url, "aud": "h9s", "sub": "1", "iat": int(now), "exp": int(now) + 300}
        usual |= {"email": "alice@example.com", "email_verified": True, "groups": ["shop"]}
        return {name: value for name, value in (usual | changes).items() if value is not None}

    def sign(self, now: float, **changes: Any) -> str:
        key = jwt.Key.load(self.key, "ES256")
        return jwt.encode(self.claims(now, **changes), key, "ES256", {"kid": self.key_id})
