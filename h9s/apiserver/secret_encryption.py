"""Encryption at rest: Secrets are encrypted in the store.

They are encrypted when they are written and decrypted when they are read. So the log, snapshots, the history
on disk and backups hold them encrypted. The names of the objects, and when they change, are not encrypted.
The cipher is AES-256-GCM. An encrypted value begins with a header that names the encryption key. The object's
store key (its path in the store) is authenticated data, so a value that is copied to another object cannot be
decrypted. Values without the header are read as they are.

Every replica has the same file of keys, and no store holds them:

    keys:
    - id: 20261120-4f2c9a
      key: <32 random bytes in base64>

The first key encrypts, all of them decrypt. To rotate keys, add a new one at the end on every replica; when
all replicas have it, move it to the front; update every Secret, also without a change; remove the old key.
"""

from __future__ import annotations

import base64
import binascii
import random
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import yaml
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from h9s._pb import config_pb2, log_pb2
from h9s.api.details import Fault
from h9s.api.kinds import kind_of
from h9s.api.objects import collection_prefix
from h9s.clock import Clock
from h9s.errors import InternalError, RefusedError, UnavailableError, UsageError
from h9s.files.durable import replace_file
from h9s.store.model import Change, KeyValue
from h9s.store.protocol import View

KEY_BYTES = 32
_KEY_ID = re.compile(r"[A-Za-z0-9._-]{1,64}")

_PREFIX = collection_prefix(kind_of(config_pb2.Secret))
#: Begins every encrypted value. No serialized Secret begins like this: to protobuf, the first byte would mean
#: field 13, which a Secret does not have.
_MAGIC = b"h9s:sealed:1:"
_NONCE_BYTES = 12


@dataclass(frozen=True)
class SecretKey:
    """One key, and the id that encrypted values name it by."""

    id: str
    key: bytes


def load_keys(path: Path) -> tuple[SecretKey, ...]:
    """Return the keys in the file. Raises UsageError; the message never contains a key."""
    try:
        document = yaml.safe_load(path.read_bytes())
    except OSError as error:
        raise UsageError(f"cannot read the keys for Secrets {path}: {error.strerror}") from error
    except (yaml.YAMLError, UnicodeDecodeError) as error:
        raise UsageError(f"the keys for Secrets {path} are not YAML") from error
    listed = document.get("keys") if isinstance(document, Mapping) else None
    if not isinstance(listed, list) or not listed:
        raise UsageError(f"{path}: expected a list `keys` with at least one id and key")
    keys = tuple(_parse_key(item, f"{path}: keys[{index}]") for index, item in enumerate(listed))
    if len({key.id for key in keys}) != len(keys):
        raise UsageError(f"{path}: an id is given twice")
    return keys


def add_key(path: Path, *, clock: Clock, rng: random.Random) -> SecretKey:
    """Add a new key at the end of the file, or create the file. Raises UsageError.

    `rng` must be the system's.
    """
    keys = load_keys(path) if path.exists() else ()
    key = new_key(clock=clock, rng=rng)
    save_keys(path, (*keys, key))
    return key


def new_key(*, clock: Clock, rng: random.Random) -> SecretKey:
    """Return a new key. `rng` must be the system's."""
    day = datetime.fromtimestamp(clock.wall(), UTC).strftime("%Y%m%d")
    return SecretKey(f"{day}-{rng.getrandbits(32):08x}", rng.randbytes(KEY_BYTES))


def save_keys(path: Path, keys: Sequence[SecretKey]) -> None:
    """Write the file in one step, so that a power loss leaves the old keys. A new one is private."""
    replace_file(path, format_keys(keys))


def format_keys(keys: Sequence[SecretKey]) -> bytes:
    """Return the content of a file of keys."""
    document = {"keys": [{"id": key.id, "key": base64.b64encode(key.key).decode()} for key in keys]}
    return yaml.safe_dump(document, sort_keys=False).encode()


def _parse_key(item: Any, where: str) -> SecretKey:
    if not isinstance(item, Mapping) or item.keys() != {"id", "key"}:
        raise UsageError(f"{where}: expected an id and a key, and nothing else")
    name = item["id"]
    text = item["key"]
    if not isinstance(name, str) or not _KEY_ID.fullmatch(name):
        raise UsageError(f"{where}.id: expected up to 64 letters, digits, dots, dashes or underscores")
    try:
        key = base64.b64decode(str(text), validate=True)
    except (binascii.Error, ValueError) as error:
        raise UsageError(f"{where}.key: expected base64") from error
    if len(key) != KEY_BYTES:
        raise UsageError(f"{where}.key: expected {KEY_BYTES} bytes, found {len(key)}")
    return SecretKey(name, key)


class SecretEncryption:
    """Encrypts and decrypts with a set of keys. Without keys, Secrets cannot be written."""

    def __init__(self, keys: Sequence[SecretKey] = (), *, rng: random.Random | None = None) -> None:
        """Use the first key to encrypt, and all keys to decrypt. `rng` generates the nonces, and must never
        repeat one."""
        self._ciphers = {key.id: AESGCM(key.key) for key in keys}
        #: The id of the key that encrypts, or "" if there are no keys.
        self._current = keys[0].id if keys else ""
        self._rng = rng

    def encrypt_transaction(self, transaction: log_pb2.Transaction) -> None:
        """Encrypt the Secrets that the transaction writes, in place. Raises RefusedError without a key."""
        for mutation in transaction.mutations:
            if mutation.key.startswith(_PREFIX) and mutation.HasField("value"):
                mutation.value = self._encrypt_value(mutation.key, mutation.value)

    def decrypt(self, found: KeyValue) -> KeyValue:
        """Return the decrypted value. Raises UnavailableError if this replica does not have the key."""
        if not found.key.startswith(_PREFIX) or not found.value.startswith(_MAGIC):
            return found
        return found._replace(value=self._decrypt_value(found.key, found.value))

    def decrypt_change(self, change: Change) -> Change:
        """Return the change with both values decrypted."""
        if not change.key.startswith(_PREFIX):
            return change
        current, previous = change.current, change.previous
        return change._replace(
            current=current and self.decrypt(current), previous=previous and self.decrypt(previous)
        )

    def is_outdated(self, view: View, key: str) -> bool:
        """Return whether the Secret at this store key is not encrypted with the current encryption key."""
        if not self._current or not key.startswith(_PREFIX):
            return False
        found = view.get(key)
        return found is not None and not found.value.startswith(self._header())

    def view(self, view: View) -> View:
        """Return the same view, whose values are decrypted when they are read."""
        return _DecryptingView(view, self)

    def _encrypt_value(self, key: str, value: bytes) -> bytes:
        if not self._current or self._rng is None:
            raise RefusedError(
                "Secrets are only stored encrypted, and this apiserver has no key: set the same "
                "`secretKeys` in the configuration of every apiserver (howbe-apiserver new-secret-key)"
            ).with_details(fault=Fault.NO_SECRET_KEY)
        header = self._header()
        nonce = self._rng.randbytes(_NONCE_BYTES)
        encrypted = self._ciphers[self._current].encrypt(nonce, value, header + key.encode())
        return header + nonce + encrypted

    def _header(self) -> bytes:
        return _MAGIC + self._current.encode() + b"\0"

    def _decrypt_value(self, key: str, value: bytes) -> bytes:
        end = value.index(b"\0", len(_MAGIC)) + 1
        header = value[:end]
        nonce = value[end : end + _NONCE_BYTES]
        encrypted = value[end + _NONCE_BYTES :]
        key_id = header[len(_MAGIC) : -1].decode()
        cipher = self._ciphers.get(key_id)
        if cipher is None:
            raise UnavailableError(
                f'{key} is encrypted with the key "{key_id}", which this replica does not have: add it '
                "to the file that `secretKeys` in its configuration names"
            )
        try:
            return cipher.decrypt(nonce, encrypted, header + key.encode())
        except InvalidTag:
            raise InternalError(
                f'{key} cannot be decrypted: this replica has another key with the id "{key_id}", '
                "or the value was changed"
            ) from None


#: For clusters without Secrets.
NO_ENCRYPTION = SecretEncryption()


class _DecryptingView:
    """A view whose values are decrypted when they are read."""

    __slots__ = ("_encryption", "_view")

    def __init__(self, view: View, encryption: SecretEncryption) -> None:
        self._view = view
        self._encryption = encryption

    @property
    def revision(self) -> int:
        return self._view.revision

    def get(self, key: str) -> KeyValue | None:
        found = self._view.get(key)
        return found if found is None else self._encryption.decrypt(found)

    def scan(self, prefix: str, *, after: str = "", limit: int = 0) -> list[KeyValue]:
        found = self._view.scan(prefix, after=after, limit=limit)
        if prefix.startswith(_PREFIX) or _PREFIX.startswith(prefix):
            return [self._encryption.decrypt(each) for each in found]
        return found

    def siblings(self, prefix: str) -> Iterable[KeyValue]:
        found = self._view.siblings(prefix)
        return map(self._encryption.decrypt, found) if prefix.startswith(_PREFIX) else found

    def group(self, prefix: str) -> Mapping[str, KeyValue]:
        if prefix.startswith(_PREFIX):
            return {found.key: found for found in self.siblings(prefix)}
        return self._view.group(prefix)
