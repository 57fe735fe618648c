"""The file `joinTokens` of an apiserver: the tokens with which servers and workers join.

It is read again when it changes, so that tokens can be replaced while the apiserver runs.
"""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path

import yaml

from h9s.client.machines import join_tokens
from h9s.client.machines.join_tokens import ROLES, JoinTokens
from h9s.errors import RefusedError, UnauthenticatedError, UsageError
from h9s.files.yaml_files import read_yaml

logger = logging.getLogger(__name__)


def load_tokens(path: Path) -> JoinTokens:
    """Read the file. Raises UsageError; no message contains a token."""
    document = read_yaml(path, what="the join tokens")
    if not isinstance(document, dict) or not document or not document.keys() <= {*ROLES}:
        raise UsageError(f"{path}: expected the texts `server` and `worker`, and nothing else")
    for name, token in document.items():
        if not isinstance(token, str):
            raise UsageError(f"{path}: {name}: expected text: put the token in quotes")
    tokens = JoinTokens(**document)
    try:
        join_tokens.require_valid_pair(tokens)
    except UsageError as error:
        raise UsageError(f"{path}: {error.message}") from error
    return tokens


def format_tokens(tokens: JoinTokens) -> bytes:
    """Return the content of the file."""
    return yaml.safe_dump(vars(tokens), sort_keys=False).encode()


class JoinTokenFile:
    """The current tokens, and the keys derived from them."""

    def __init__(self, path: Path, *, cluster_id: str) -> None:
        self.path = path
        self._cluster_id = cluster_id
        #: The modification time, size and inode of the file when it was last read.
        self._version: tuple[int, ...] = ()
        self._tokens = JoinTokens()
        #: The derived key of each token. It is cached because deriving it takes long.
        self._keys: dict[str, bytes] = {}
        self._lock = asyncio.Lock()

    def load(self) -> JoinTokens:
        """Return the tokens that the file contains now.

        Raises RefusedError if the file cannot be read. The tokens that were read before are not used then,
        since they may have been replaced because somebody else knows them.
        """
        try:
            found = self.path.stat()
            version = (found.st_mtime_ns, found.st_size, found.st_ino)
            if version != self._version:
                self._tokens = load_tokens(self.path)
                self._version = version
        except (OSError, UsageError) as error:
            logger.error("nobody can join with the cluster's tokens: %s", error)
            raise RefusedError(
                "this apiserver cannot read its join tokens: see its log for the reason"
            ) from error
        return self._tokens

    async def prove(self, role: str, *, nonce: bytes, ca: bytes) -> bytes:
        """Return an HMAC that proves to a holder of this role's token that `ca` is the cluster's. The result
        is empty if the role has no token."""
        token = self.load().of(role)
        if not token:
            return b""
        async with self._lock:
            if token not in self._keys:
                current = (self._tokens.server, self._tokens.worker)
                self._keys = {known: key for known, key in self._keys.items() if known in current}
                self._keys[token] = await asyncio.to_thread(
                    join_tokens.derive_key, token, cluster_id=self._cluster_id
                )
            key = self._keys[token]
        return join_tokens.prove(key, role=role, nonce=nonce, cluster_id=self._cluster_id, ca=ca)

    def require(self, role: str, secret: str) -> None:
        """Raise UnauthenticatedError unless `secret` is the token of the role."""
        if not join_tokens.is_equal(secret, self.load().of(role)):
            raise UnauthenticatedError(f"this is not the cluster's join token for {role}s")
