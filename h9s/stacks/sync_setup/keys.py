"""Checks the keys in a sync's Secret. No message repeats a key. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping

from h9s._pb.config_pb2 import Secret
from h9s._pb.sync_pb2 import Sync
from h9s.api.stacks import syncs
from h9s.errors import FieldCode, FieldError, InvalidError

#: By the key in the Secret: a pattern that its text must have, and what it is.
FORMS = {
    syncs.SSH_KEY: (r"PRIVATE KEY-----", "a private SSH key without a passphrase"),
    syncs.KNOWN_HOSTS: (
        r"(?m)^[^#\s].* (ssh|ecdsa|sk)-\S+ AAAA",
        "the SSH server's host key, as ssh-keyscan prints it",
    ),
    syncs.TOKEN: (r"\A.+\Z", "one line, the token or password for HTTPS"),
    syncs.CA: (r"BEGIN CERTIFICATE", "the certificate of a private authority for HTTPS, as PEM"),
    syncs.AGE_KEY: (r"(?m)^AGE-SECRET-KEY-", "the private age key for sops, as age-keygen writes it"),
}
_SSH_KEYS = {syncs.SSH_KEY, syncs.KNOWN_HOSTS}
_HTTPS_KEYS = {syncs.USERNAME, syncs.TOKEN, syncs.CA}
#: How an OpenSSH private key without a passphrase begins, in base64. It names the cipher `none`.
_UNENCRYPTED = "b3BlbnNzaC1rZXktdjEAAAAABG5vbmU"


class UnfitKeyError(InvalidError):
    """One key is malformed, is missing, or is of no use for the URL. The path of `problem` is its name in
    the Secret."""

    def __init__(self, key: str, message: str, code: FieldCode = FieldCode.INVALID) -> None:
        self.problem = FieldError(key, message, code)
        super().__init__(str(self.problem))


def stored_form(key: str, text: str) -> bytes:
    """Return what the Secret gets for a text that a user has saved or pasted. Raises UnfitKeyError."""
    text = re.sub("\r\n?", "\n", text).removeprefix("\ufeff").strip()
    if key == syncs.USERNAME:
        return text.encode()
    pattern, what = FORMS[key]
    is_locked = key == syncs.SSH_KEY and _has_passphrase(text)
    if is_locked or not re.search(pattern, text):
        raise UnfitKeyError(key, f"must have {what}")
    return f"{text}\n".encode()


def _has_passphrase(private_key: str) -> bool:
    if "ENCRYPTED" in private_key:
        return True
    return "OPENSSH" in private_key and _UNENCRYPTED not in private_key


def merge(url: str, given: Mapping[str, bytes], stored: Mapping[str, bytes]) -> dict[str, bytes]:
    """Merge the given keys into the stored ones, and return those that this URL needs. Raises
    UnfitKeyError."""
    is_ssh = syncs.remote_of(url).is_ssh
    useless = _HTTPS_KEYS if is_ssh else _SSH_KEYS
    if misplaced := sorted(useless & given.keys()):
        protocol = "HTTPS" if is_ssh else "SSH"
        raise UnfitKeyError(misplaced[0], f"is only for an {protocol} URL", FieldCode.FORBIDDEN)
    keys = {key: value for key, value in {**stored, **given}.items() if key not in useless}
    if syncs.USERNAME in keys and syncs.TOKEN not in keys:
        raise UnfitKeyError(syncs.TOKEN, "is required with a user name", FieldCode.REQUIRED)
    for key in (syncs.SSH_KEY, syncs.KNOWN_HOSTS):
        if is_ssh and key not in keys:
            raise UnfitKeyError(key, "is required for an SSH URL", FieldCode.REQUIRED)
    return keys


def secret_of(sync: Sync, keys: Mapping[str, bytes]) -> Secret:
    """Return the sync's Secret with these keys."""
    return Secret(metadata=syncs.own_metadata(sync, syncs.account_of(sync)[0]), data=keys)
