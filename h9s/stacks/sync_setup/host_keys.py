"""Helps a user without a terminal to the host key of an SSH server. Nothing here trusts a key."""

from __future__ import annotations

import base64
import hashlib
import re
import shutil
from typing import NamedTuple

from h9s.api.stacks import syncs
from h9s.errors import RefusedError
from h9s.programs.runner import run_program

_SCAN_SECONDS = 10
_KEY = r"(?P<type>(?:ssh|ecdsa|sk)-[\w@.-]+) (?P<blob>AAAA(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/=]{4}))"


class HostKey(NamedTuple):
    """A key that a server has shown. `line` is for known_hosts, and `fingerprint` is as ssh prints it."""

    type: str
    fingerprint: str
    line: str


def with_host(text: str, remote: syncs.Remote) -> str:
    """Put the server's name before each key that has none, as in a file `ssh_host_ed25519_key.pub`."""
    lines = map(str.strip, text.removeprefix("\ufeff").splitlines())
    return "\n".join(f"{remote.known_host} {line}" if re.match(_KEY, line) else line for line in lines)


async def scan(remote: syncs.Remote) -> list[HostKey]:
    """Return the keys that the server shows. Raises RefusedError if there are none."""
    if not shutil.which("ssh-keyscan"):
        raise RefusedError("the server of this page cannot fetch host keys: install openssh-client there")
    command = ["ssh-keyscan", "-T", str(_SCAN_SECONDS), "-p", str(remote.port), remote.host]
    finished = await run_program(command, seconds=2 * _SCAN_SECONDS, error=RefusedError)
    found = []
    for match in re.finditer(rf"(?m)^[^#\s]\S* {_KEY}$", finished.output):
        digest = hashlib.sha256(base64.b64decode(match["blob"])).digest()
        fingerprint = f"SHA256:{base64.b64encode(digest).decode().rstrip('=')}"
        found.append(
            HostKey(match["type"], fingerprint, f"{remote.known_host} {match['type']} {match['blob']}")
        )
    if not found:
        raise RefusedError(f"no SSH server answers at {remote.host}, port {remote.port}: check the URL")
    return sorted(found)
