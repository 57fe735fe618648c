"""A node's WireGuard key: the node generates it, stores it only on its own disk, and renews it automatically.

A new key is stored first, then published in the Node, and used only when the Node shows it. So a node that
cannot reach a majority of the servers keeps the key that the others know.
"""

from __future__ import annotations

import logging
from base64 import b64decode, b64encode
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from h9s.clock import Clock
from h9s.files.checkpoint import json_checkpoint

logger = logging.getLogger(__name__)

LIFETIME_SECONDS = 30 * 24 * 3600.0


@dataclass(frozen=True)
class _Keys:
    """The node's private keys. `since` is the wall-clock time from which `current` is used. `coming` is its
    successor while that waits to be published, or ""."""

    current: str = field(default="", repr=False)
    coming: str = field(default="", repr=False)
    since: float = 0.0
    version: int = 1


class TunnelKeys:
    """The keys in one file. All methods may block."""

    def __init__(self, path: Path, *, clock: Clock) -> None:
        self._file = json_checkpoint(path, _parse)
        self._clock = clock
        self._keys = self._file.load() or _Keys()

    def private_key(self) -> str:
        """Return the key to use now."""
        return self._keys.current or self._ensure_coming_key()

    def follow(self, published: str) -> str:
        """Return the public key that the Node should have, given the one that it has ("" if none). That is a
        new one if the current key is too old, or if somebody has removed or changed the published key. Once
        the Node shows the new key, this call makes it the current one."""
        keys, now = self._keys, self._clock.wall()
        if keys.coming and published == public_key(keys.coming):
            logger.info("this node's WireGuard key is %s now", published)
            self._store(_Keys(current=keys.coming, since=now))
            return published
        is_valid = keys.current and published == public_key(keys.current)
        if is_valid and not keys.coming and now - keys.since < LIFETIME_SECONDS:
            return published
        return public_key(self._ensure_coming_key())

    def _ensure_coming_key(self) -> str:
        if not self._keys.coming:
            self._store(replace(self._keys, coming=new_key()))
        return self._keys.coming

    def _store(self, keys: _Keys) -> None:
        self._keys = keys
        # If saving fails, the key in memory is still used, and the next start makes a new key.
        self._file.try_save(asdict(keys), "this node's WireGuard key")


def new_key() -> str:
    """Return a new private key. It is clamped as in RFC 7748, because WireGuard does that too, and would
    otherwise show another key."""
    key = bytearray(X25519PrivateKey.generate().private_bytes_raw())
    key[0] &= 248
    key[31] = key[31] & 127 | 64
    return b64encode(key).decode()


def public_key(private_key: str) -> str:
    """Return the public key of a private one. Both are in base64. Raises ValueError."""
    key = X25519PrivateKey.from_private_bytes(b64decode(private_key))
    return b64encode(key.public_key().public_bytes_raw()).decode()


def _parse(stored: Any) -> _Keys:
    keys = _Keys(stored["current"], stored["coming"], float(stored["since"]))
    for key in filter(None, (keys.current, keys.coming)):
        # This raises ValueError for a damaged key.
        public_key(key)
    return keys
