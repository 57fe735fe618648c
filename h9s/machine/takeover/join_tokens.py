"""The join tokens of a cluster that was taken over. Pure."""

from __future__ import annotations

import hmac

from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from h9s.client.machines.join_tokens import SERVER, WORKER, JoinTokens

#: The same length as that of the random tokens.
_LENGTH = 40


def derive_tokens(ca_key: bytes, *, cluster_id: str) -> JoinTokens:
    """Derive the join tokens from the key of the cluster's CA. All servers have that key, so all get the same
    tokens, in whatever order they are taken over, without asking each other. A token says nothing about the
    key."""
    key = load_pem_private_key(ca_key, password=None).private_bytes(
        Encoding.DER, PrivateFormat.PKCS8, NoEncryption()
    )

    def derive(role: str) -> str:
        return hmac.digest(key, f"h9s join token/{cluster_id}/{role}".encode(), "sha256").hex()[:_LENGTH]

    return JoinTokens(server=derive(SERVER), worker=derive(WORKER))
