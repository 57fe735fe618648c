"""A target's password and keys: from the user's files into its Secret, and from there to restic."""

from __future__ import annotations

import io
import re
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, TypeVar

import click

from h9s._pb.cluster_backups_pb2 import BackupTargetSpec, ResticRepository
from h9s.api.manifests.text_encoding import decode
from h9s.errors import UsageError, usage_error_from_os
from h9s.syntax import quantity

F = TypeVar("F", bound=Callable[..., Any])

#: Keys of the Secret. It may also have keys that match `VARIABLES`, which go into restic's environment.
PASSWORD, SSH_KEY, KNOWN_HOSTS, CA = "password", "ssh-key", "known-hosts", "ca.crt"
#: A target has several repositories below its URL. The one of this name has the cluster's objects and keys.
CLUSTER = "cluster"
#: The only environment variables that a Secret may set. Other variables could make restic run a program, as
#: root on every node.
VARIABLES = re.compile(
    r"AWS_(ACCESS_KEY_ID|SECRET_ACCESS_KEY|SESSION_TOKEN|DEFAULT_REGION)|"
    r"RESTIC_(REST_USERNAME|REST_PASSWORD|COMPRESSION|PACK_SIZE)|(HTTPS?|NO)_PROXY"
)
S3_KEYS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_LARGEST_FILE_BYTES = 512 * 1024
_OPTIONS = {
    "password_file": "The file with the password that encrypts the backups. Default: a prompt.",
    "env_file": (
        "A file with NAME=VALUE lines: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for S3, "
        "RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD for a REST server."
    ),
    "ssh_key": "For SFTP, a private key without a passphrase. Default: root's key on each machine.",
    "known_hosts": (
        "For SFTP, the server's host key, as ssh-keyscan prints it. Default: root's known hosts on each "
        "machine."
    ),
    "ca_file": "The CA certificate, if the target does not use a public certificate authority.",
}


def credential_options(command: F) -> F:
    """Add the options that `read_files` takes."""
    for name, text in reversed(_OPTIONS.items()):
        command = click.option(f"--{name.replace('_', '-')}", metavar="FILE", help=text)(command)
    return command


def read_files(options: dict[str, Any]) -> dict[str, bytes]:
    """Return the Secret's data from the files that are given, and remove their options from `options`. Raises
    H9sError."""
    paths = {name: path for name in _OPTIONS if (path := options.pop(name)) is not None}
    found = _variables(paths.pop("env_file")) if "env_file" in paths else {}
    if (path := paths.pop("password_file", None)) is not None:
        # restic strips such a file in the same way.
        found[PASSWORD] = read_key_file(path).strip()
        if not found[PASSWORD] or "\n" in found[PASSWORD]:
            raise UsageError(f"{path} must have one line, with the password")
    keys = {"ssh_key": SSH_KEY, "known_hosts": KNOWN_HOSTS, "ca_file": CA}
    found |= {keys[name]: read_key_file(path).strip() + "\n" for name, path in paths.items()}
    return {key: value.encode() for key, value in found.items()}


def ask_for_missing(url: str, data: dict[str, bytes], *, is_new: bool) -> None:
    """Ask on the terminal for the password and the S3 keys that `data` lacks, and add them to it. With
    `is_new`, the password is asked for twice. Raises UsageError if there is no terminal."""
    for key in (PASSWORD, *(S3_KEYS if url.startswith("s3:") else ())):
        while not data.get(key):
            if not sys.stdin.isatty():
                option = "--password-file" if key == PASSWORD else "--env-file"
                raise UsageError(f"the target needs its {key}: provide it with {option} FILE")
            repeats = is_new and key == PASSWORD
            answer = click.prompt(
                f"The target's {key}", hide_input=True, confirmation_prompt=repeats, err=True
            )
            data[key] = answer.strip().encode()


def access_to(spec: BackupTargetSpec, data: Mapping[str, bytes], name: str = CLUSTER) -> ResticRepository:
    """Return the URL and the credentials of the target's repository `name`. `data` is that of the target's
    Secret. Raises UsageError."""
    texts = {key: value.decode(errors="replace").replace("\0", "").strip() for key, value in data.items()}
    for key in (PASSWORD, *(S3_KEYS if spec.url.startswith("s3:") else ())):
        if not texts.get(key):
            raise UsageError(f"the target's Secret has no {key}: see `howbectl backup target set --help`")
    return ResticRepository(
        url=f"{spec.url.rstrip('/')}/{name}",
        password=texts[PASSWORD],
        environment={key: value for key, value in texts.items() if VARIABLES.fullmatch(key)},
        ssh_key=data.get(SSH_KEY, b""),
        known_hosts=data.get(KNOWN_HOSTS, b""),
        ca_certificate=data.get(CA, b""),
        upload_bytes_per_second=quantity.byte_count(spec.upload_limit or "0"),
        timeout_seconds=spec.timeout_seconds,
    )


def read_key_file(path: str) -> str:
    """Return the text of a small file, with Unix line ends. Raises H9sError."""
    with usage_error_from_os(f"cannot read {path}"), Path(path).open("rb") as file:
        content = file.read(_LARGEST_FILE_BYTES + 1)
    if len(content) > _LARGEST_FILE_BYTES:
        raise UsageError(f"{path} is larger than {quantity.format_bytes(_LARGEST_FILE_BYTES)}")
    if "\0" in (text := decode(content, path)):
        raise UsageError(f"{path} is no text")
    return re.sub("\r\n?", "\n", text)


def _variables(path: str) -> dict[str, str]:
    """Read the variables of an environment file. No error quotes a line, because it may be a key."""
    from dotenv.parser import parse_stream

    found = {}
    for binding in parse_stream(io.StringIO(read_key_file(path))):
        name, text = (binding.key or "").upper(), binding.original.string
        if binding.value is not None and VARIABLES.fullmatch(name):
            found[name] = binding.value
        elif name or binding.error:
            # The parser counts the blank lines before an entry as part of it.
            line = binding.original.line + text.removesuffix(text.lstrip()).count("\n")
            raise UsageError(
                f"{path}:{line}: expected NAME=VALUE with a name that matches {VARIABLES.pattern}"
            )
    return found
