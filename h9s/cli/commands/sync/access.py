"""A sync's keys, from the user's files."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click

from h9s.api.stacks import syncs
from h9s.errors import FieldCode, UsageError
from h9s.programs.command_line import combined
from h9s.programs.runner import run_blocking
from h9s.restic.credentials import read_key_file
from h9s.stacks.sync_setup import keys

#: By option: the key in the Secret.
_FILES = {
    "key_file": syncs.SSH_KEY,
    "known_hosts": syncs.KNOWN_HOSTS,
    "token_file": syncs.TOKEN,
    "ca_file": syncs.CA,
    "age_key_file": syncs.AGE_KEY,
}
#: By the key that is missing.
_MISSING = {
    syncs.TOKEN: "--username needs --token-file",
    syncs.SSH_KEY: (
        "an SSH URL needs --key-file: create a key with `ssh-keygen -t ed25519 -N '' -f deploy-key`, and "
        "give deploy-key.pub read access to the repository"
    ),
}
_MISPLACED = (
    "--key-file and --known-hosts are for SSH URLs, and --token-file, --username and --ca-file for HTTPS"
)

key_options = combined(
    *(
        click.option(f"--{name.replace('_', '-')}", metavar="FILE", help=f"A file with {keys.FORMS[key][1]}.")
        for name, key in _FILES.items()
    ),
    click.option("--username", help="The user for --token-file. Default: git."),
)


def read_keys(options: dict[str, Any]) -> dict[str, bytes]:
    """Return the data for the sync's Secret from the options that are given, and remove these from `options`.
    Raises H9sError."""
    given = {}
    if user := options.pop("username"):
        given[syncs.USERNAME] = keys.stored_form(syncs.USERNAME, user)
    for name, key in _FILES.items():
        if (path := options.pop(name)) is not None:
            try:
                given[key] = keys.stored_form(key, read_key_file(path))
            except keys.UnfitKeyError as error:
                raise UsageError(f"{path} {error.problem.message}") from None
    return given


def complete_keys(url: str, given: Mapping[str, bytes], stored: Mapping[str, bytes]) -> dict[str, bytes]:
    """Merge the given keys into the stored ones, and return those that this URL needs. If an SSH URL has no
    host key, take the one that the user's ssh trusts. Raises H9sError."""
    try:
        return keys.merge(url, given, stored)
    except keys.UnfitKeyError as error:
        problem = error.problem
    if problem.code == FieldCode.FORBIDDEN:
        raise UsageError(_MISPLACED)
    if problem.path != syncs.KNOWN_HOSTS:
        raise UsageError(_MISSING[problem.path])
    return keys.merge(url, {**given, syncs.KNOWN_HOSTS: _trusted_host_key(syncs.remote_of(url))}, stored)


def _trusted_host_key(remote: syncs.Remote) -> bytes:
    if shutil.which("ssh-keygen"):
        for file in (Path.home() / ".ssh/known_hosts", "/etc/ssh/ssh_known_hosts"):
            command = ["ssh-keygen", "-F", remote.known_host, "-f", str(file)]
            if lines := run_blocking(command, seconds=30, error=UsageError).output:
                return lines.encode()
    raise UsageError(
        f"the host key of {remote.host} is not in ~/.ssh/known_hosts: save it with `ssh-keyscan -p"
        f" {remote.port} {remote.host} > known-hosts`, compare `ssh-keygen -lf known-hosts` with the"
        " server's fingerprints, and add --known-hosts known-hosts"
    )
