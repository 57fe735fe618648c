"""Join tokens that people may choose beforehand: one for servers, one for workers.

Such a token contains no CA, so a machine that has only an address and the token must learn which CA to trust.
It connects without checking the server's certificate, sends a random nonce, and gets the cluster's CA with an
HMAC over both. The HMAC's key is derived from the token. From then on the machine trusts only this CA.

- A man in the middle can relay the answer, but cannot change it without the token. The machine sends the
  token only after it has pinned the true CA, so the attacker never sees the token.
- The nonce prevents the replay of an old answer.
- Anybody can get an answer from a server, and test guesses of the token against it offline. So a guess has
  to be expensive (scrypt, salted with the cluster's id), and tokens have at least 16 characters.

Pure.
"""

from __future__ import annotations

import hashlib
import hmac
from dataclasses import dataclass, field

from h9s.errors import UsageError

SERVER = "server"
WORKER = "worker"
ROLES = (SERVER, WORKER)

SHORTEST = 16
LONGEST = 1024
#: The prefix of the tokens that `howbectl worker join` prints. Those tokens contain a CA.
WITH_CA_PREFIX = "h9s1."
NONCE_BYTES = 32


@dataclass(frozen=True)
class JoinTokens:
    """A cluster's join tokens.

    Nobody joins with an empty one. The token for servers lets workers join too.
    """

    server: str = field(default="", repr=False)
    worker: str = field(default="", repr=False)

    def of(self, role: str) -> str:
        """Return the token for a role."""
        return {SERVER: self.server, WORKER: self.worker}.get(role, "")


def require_valid(token: str) -> None:
    """Raise UsageError unless this can be a cluster's token. The message does not contain it."""
    if len(token) < SHORTEST:
        raise UsageError(f"a join token needs at least {SHORTEST} characters, this one has {len(token)}")
    if len(token) > LONGEST:
        raise UsageError(f"a join token has at most {LONGEST} characters, this one has {len(token)}")
    if not (token.isascii() and token.isprintable()) or token != token.strip():
        raise UsageError("a join token consists of letters, digits and other printable ASCII characters")
    if token.startswith(WITH_CA_PREFIX):
        raise UsageError(
            f"a cluster's own join token cannot begin with {WITH_CA_PREFIX}: "
            "the tokens of `howbectl worker join` do"
        )


def require_valid_pair(tokens: JoinTokens) -> None:
    """Raise UsageError unless each token that is given is valid and they differ."""
    for token in (tokens.server, tokens.worker):
        if token:
            require_valid(token)
    if tokens.server and tokens.server == tokens.worker:
        raise UsageError("the join tokens for servers and for workers are equal: choose two different ones")


def is_equal(given: str, expected: str) -> bool:
    """Compare secrets in constant time. An empty one equals nothing."""
    given_hash, expected_hash = (hashlib.sha256(text.encode()).digest() for text in (given, expected))
    return hmac.compare_digest(given_hash, expected_hash) and bool(expected)


def derive_key(token: str, *, cluster_id: str) -> bytes:
    """Return the key that proves knowledge of the token.

    This takes 32 MiB of memory and some 0.1 s, on purpose.
    """
    return hashlib.scrypt(
        token.encode(), salt=cluster_id.encode(), n=1 << 15, r=8, p=1, maxmem=64 << 20, dklen=32
    )


def prove(key: bytes, *, role: str, nonce: bytes, cluster_id: str, ca: bytes) -> bytes:
    """Return the HMAC with which a server proves that `ca` is the cluster's."""
    # Each part is hashed to a fixed length, so that different parts cannot be joined to the same bytes.
    parts = (role.encode(), nonce, cluster_id.encode(), ca)
    return hmac.digest(key, b"".join(hashlib.sha256(part).digest() for part in parts), "sha256")
