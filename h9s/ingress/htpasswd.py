"""The users and password hashes for basic authentication: reads them from Secrets, and checks passwords."""

from __future__ import annotations

import asyncio
import base64
import codecs
import ctypes
import ctypes.util
import hashlib
import hmac
import re
from collections.abc import Callable, Collection, Mapping
from functools import cache
from typing import NamedTuple, TypeAlias

from passlib.handlers.md5_crypt import apr_md5_crypt

from h9s._pb import config_pb2
from h9s.client.caches.object_watches import ObjectReader
from h9s.errors import H9sError

#: Hashes by user name.
Users: TypeAlias = Mapping[bytes, bytes]

#: The hashes that are accepted. bcrypt's cost and the rounds are limited, so that a check takes about a
#: second at most.
_HASH = re.compile(
    rb"""\$(apr1|1)\$[!-\#%-~]{0,8}\$[./\w]{22}
    |\$2[aby]\$(0[4-9]|1[0-4])\$[./\w]{53}
    |\$[56]\$(rounds=\d{4,6}\$)?[./\w+-]{0,16}\$[./\w]{43,86}
    |\{S?SHA\}[\w+/=]{28,128}
    |\{PLAIN\}.{1,256}
    |[./A-Za-z0-9]{13}""",
    re.VERBOSE,
)
#: More than `struct crypt_data` has in any C library.
_CRYPT_DATA_BYTES = 256 * 1024
_SHA1_BYTES = 20


class PasswordSource(NamedTuple):
    """A Secret with passwords. With `is_map`, each key is a user. Otherwise the key `auth` is an htpasswd
    file."""

    namespace: str
    name: str
    is_map: bool


def users_of(secret: config_pb2.Secret, *, is_map: bool) -> tuple[Users, str]:
    """Return the users that can sign in, and what is wrong with the Secret, or ""."""
    if is_map:
        entries = [(f"key {key!r}", key.encode(), text.strip()) for key, text in sorted(secret.data.items())]
    elif "auth" not in secret.data:
        return {}, "it has no key 'auth'"
    else:
        # A line is `user:hash`, and further fields are ignored. The added colon gives a line without one an
        # empty hash.
        entries = [
            (f"line {number}", *(line.strip() + b":").split(b":")[:2])  # type: ignore[misc]
            for number, line in enumerate(_as_utf8(secret.data["auth"]).splitlines(), 1)
            if line.strip() and not line.lstrip().startswith(b"#")
        ]
    users: dict[bytes, bytes] = {}
    bad = []
    for place, name, hashed in entries:
        if name and _HASH.fullmatch(hashed):
            users.setdefault(name, hashed)
        else:
            bad.append(place)
    if bad:
        return users, (
            f"{', '.join(bad[:5])}: expected a user and a hash from htpasswd: apr1, bcrypt up to cost 14, "
            "SHA-1, SHA-256 or SHA-512 with less than a million rounds, or crypt"
        )
    return users, "" if users else "it has no users"


def _as_utf8(content: bytes) -> bytes:
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return content.decode("utf-16", errors="replace").encode()
    return content.removeprefix(codecs.BOM_UTF8)


def is_password(password: bytes, hashed: bytes) -> bool:
    """Return whether a password has this hash. This may take a second. Raises OSError if there is no
    crypt(3)."""
    if b"\0" in password or not _HASH.fullmatch(hashed):
        return False
    if hashed.startswith(b"{PLAIN}"):
        return hmac.compare_digest(b"{PLAIN}" + password, hashed)
    if hashed.startswith(b"{"):
        try:
            stored = base64.b64decode(hashed.partition(b"}")[2])
        except ValueError:
            return False
        digest = stored[:_SHA1_BYTES]
        salt = stored[_SHA1_BYTES:]
        return hmac.compare_digest(hashlib.sha1(password + salt).digest(), digest)
    if hashed.startswith(b"$apr1$"):
        try:
            return bool(_Apr1.verify(password, hashed))
        except ValueError:
            # A password of more than 4096 bytes, or a hash that no password has.
            return False
    computed = _crypt_r()(password, hashed, ctypes.create_string_buffer(_CRYPT_DATA_BYTES))
    return hmac.compare_digest(computed or b"", hashed)


class _Apr1(apr_md5_crypt):  # type: ignore[misc]
    """Apache's variant of MD5-crypt, which crypt(3) does not know."""

    #: `openssl passwd` takes any salt.
    salt_chars = None


@cache
def _crypt_r() -> Callable[[bytes, bytes, object], bytes | None]:
    # Python 3.13 has no module for crypt(3). With musl there is no libcrypt, and the function is in the C
    # library.
    library = ctypes.CDLL(ctypes.util.find_library("crypt"))
    if not hasattr(library, "crypt_r"):
        raise OSError("this machine has no libcrypt")
    library.crypt_r.restype = ctypes.c_char_p
    return library.crypt_r


class PasswordReader:
    """Reads the Secrets with passwords that Ingresses refer to."""

    def __init__(self, secrets: ObjectReader) -> None:
        self._secrets = secrets
        #: The resourceVersion of each Secret that was read, and its error or "".
        self._versions: dict[PasswordSource, tuple[str, str]] = {}
        #: The Secrets that the last call of `read` asked for.
        self._named: set[PasswordSource] = set()
        self.users: dict[PasswordSource, Users] = {}

    async def read(self, named: Collection[PasswordSource]) -> dict[PasswordSource, str]:
        """Update `users` to these Secrets, and return their errors."""
        for source in self._named - set(named):
            self._secrets.release(repr(source))
            self._remove(source)
        self._named = set(named)
        errors = await asyncio.gather(*(self._read(source) for source in named))
        return {source: error for source, error in zip(named, errors, strict=True) if error}

    async def _read(self, source: PasswordSource) -> str:
        try:
            secret = await self._secrets.get(
                config_pb2.Secret, source.namespace, source.name, user=repr(source)
            )
        except H9sError as error:
            self._remove(source)
            return error.message
        if secret is None:
            self._remove(source)
            return "there is no such secret"
        version = secret.metadata.resource_version
        if source not in self._versions or self._versions[source][0] != version:
            self.users[source], problem = users_of(secret, is_map=source.is_map)
            self._versions[source] = version, problem
        return self._versions[source][1]

    def _remove(self, source: PasswordSource) -> None:
        self._versions.pop(source, None)
        self.users.pop(source, None)
