"""The cluster's keys in a state snapshot: encrypted with a key derived from the join token for servers.

Whoever has that token can get the keys by joining as a server too, so there is no further secret to keep.
Format 1 of EncryptedKeys:

- scrypt with N = 32768, r = 8, p = 3 derives 40 bytes from the token and a salt: a key of 32 bytes, and the
  token's fingerprint. People may choose the token, so guessing it from a snapshot has to be expensive.
- AES-256-GCM encrypts the serialized ClusterKeys with that key.

The state that follows in the file is not encrypted again. Its Secrets are encrypted already, with one of the
cluster's keys, and `howbe-apiserver verify` and `restore` can read it without a token. The state's hash is a
field of the encrypted ClusterKeys, so nobody without the token can replace the state.
"""

from __future__ import annotations

import hmac
import random

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt
from google.protobuf.message import DecodeError

from h9s._pb import backup_pb2
from h9s.errors import DamagedError, UnauthenticatedError
from h9s.files.state_snapshot import KEYS_FORMAT_VERSION

_SALT_BYTES = 16
_KEY_BYTES = 32
_FINGERPRINT_BYTES = 8
_NONCE_BYTES = 12


class KeyEncryption:
    """Encrypts the keys of one snapshot."""

    def __init__(self, token: str, *, rng: random.Random) -> None:
        """Derive the key from the token, which blocks for about 0.2 s. `rng` must be the system's."""
        self._rng = rng
        self._salt = rng.randbytes(_SALT_BYTES)
        self._key, self._fingerprint = _derive(token, self._salt)

    def encrypt(self, keys: backup_pb2.ClusterKeys) -> backup_pb2.EncryptedKeys:
        """Return the encrypted keys. Their length depends only on the length of the serialized `keys`."""
        nonce = self._rng.randbytes(_NONCE_BYTES)
        return backup_pb2.EncryptedKeys(
            format_version=KEYS_FORMAT_VERSION,
            salt=self._salt,
            token_fingerprint=self._fingerprint,
            nonce=nonce,
            ciphertext=AESGCM(self._key).encrypt(nonce, keys.SerializeToString(), None),
        )


def decrypt_keys(encrypted: backup_pb2.EncryptedKeys, token: str, *, name: str) -> backup_pb2.ClusterKeys:
    """Return the keys of the snapshot `name`. The call blocks for about 0.2 s.

    Raises UnauthenticatedError if they were encrypted with another token, and DamagedError.
    """
    key, fingerprint = _derive(token, encrypted.salt)
    if not hmac.compare_digest(fingerprint, encrypted.token_fingerprint):
        raise UnauthenticatedError(
            f"the keys in {name} are encrypted with another token: provide the join token for servers that "
            "the cluster had when the state snapshot was made, even if it was changed later"
        )
    try:
        plain = AESGCM(key).decrypt(encrypted.nonce, encrypted.ciphertext, None)
        return backup_pb2.ClusterKeys.FromString(plain)
    except (InvalidTag, ValueError, DecodeError) as error:
        raise DamagedError(f"the keys in {name} are damaged: restore another state snapshot") from error


def _derive(token: str, salt: bytes) -> tuple[bytes, bytes]:
    """Return the key, and the fingerprint by which the token is recognized."""
    derived = Scrypt(salt=salt, length=_KEY_BYTES + _FINGERPRINT_BYTES, n=2**15, r=8, p=3).derive(
        token.encode()
    )
    return derived[:_KEY_BYTES], derived[_KEY_BYTES:]
