"""`howbectl create configmap`, `secret`, `serviceaccount` and `quota`."""

from __future__ import annotations

import base64
import json
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

import click

from h9s._pb import config_pb2
from h9s.api.kinds import ApiObject
from h9s.cli.commands.create.common import creates
from h9s.cli.options import command, group
from h9s.cli.resources.files import decode_text
from h9s.errors import InvalidError, UsageError, usage_error_from_os
from h9s.pki import is_pair
from h9s.programs.command_line import combined

KeyValues = dict[str, bytes]
_VARIABLE = re.compile(r"[A-Za-z_.-][A-Za-z0-9_.-]*")
_KEY = re.compile(r"[-._a-zA-Z0-9]+")


#: Where the data comes from.
_data_options = combined(
    click.option(
        "--from-env-file",
        "env_files",
        multiple=True,
        metavar="PATH",
        help="Read KEY=VALUE lines from a file.",
    ),
    click.option(
        "--from-file",
        "files",
        multiple=True,
        metavar="[KEY=]PATH",
        help="Add a file, with its name or KEY as the key, or all files in a folder; may be repeated.",
    ),
    click.option(
        "--from-literal",
        "literals",
        multiple=True,
        metavar="KEY=VALUE",
        help="Add a key with a literal value; may be repeated.",
    ),
)


@command("configmap")
@click.argument("name")
@_data_options
@click.option("--immutable", is_flag=True, help="Prevent later changes to the data.")
@creates
def config_map_command(
    literals: tuple[str, ...], files: tuple[str, ...], env_files: tuple[str, ...], immutable: bool
) -> ApiObject:
    """Create a ConfigMap from values, files and folders.

    \b
    howbectl create configmap web --from-literal=color=blue --from-file=web.conf
    howbectl create cm web --from-env-file=web.env
    """
    config_map = config_pb2.ConfigMap()
    for key, value in read_key_values(literals, files, env_files).items():
        try:
            config_map.data[key] = value.decode()
        except UnicodeDecodeError:
            config_map.binary_data[key] = value
    if immutable:
        config_map.immutable = True
    return config_map


@group("secret")
def secret_command() -> None:
    """Create a Secret: generic, tls or docker-registry."""


@secret_command.command("generic")
@click.argument("name")
@_data_options
@click.option("--type", "kind", default="", help="The type of the Secret; default: Opaque.")
@click.option("--immutable", is_flag=True, help="Prevent later changes to the data.")
@creates
def _generic(
    literals: tuple[str, ...], files: tuple[str, ...], env_files: tuple[str, ...], kind: str, immutable: bool
) -> ApiObject:
    """Create a Secret from values, files and folders.

    \b
    howbectl create secret generic db --from-literal=password=s3cr3t
    howbectl create secret generic ssh --type=kubernetes.io/ssh-auth --from-file=ssh-privatekey=id
    """
    secret = config_pb2.Secret(type=kind, data=read_key_values(literals, files, env_files))
    if immutable:
        secret.immutable = True
    return secret


@secret_command.command("tls")
@click.argument("name")
@click.option("--cert", required=True, metavar="PATH", help="The path to the PEM-encoded certificate.")
@click.option(
    "--key", required=True, metavar="PATH", help="The path to the certificate's PEM-encoded private key."
)
@creates
def _tls(cert: str, key: str) -> ApiObject:
    """Create a Secret with a certificate and its key."""
    data = {"tls.crt": read_file(Path(cert)), "tls.key": read_file(Path(key))}
    try:
        belongs = is_pair(data["tls.crt"], data["tls.key"])
    except InvalidError as error:
        raise UsageError(
            f"{cert} and {key} must be a PEM-encoded certificate and its key, without a password"
        ) from error
    if not belongs:
        raise UsageError(f"{key} does not match the certificate {cert}")
    return config_pb2.Secret(type="kubernetes.io/tls", data=data)


@secret_command.command("docker-registry")
@click.argument("name")
@click.option("--docker-server", default="https://index.docker.io/v1/", help="The address of the registry.")
@click.option("--docker-username", help="The user name for the registry.")
@click.option("--docker-password", help="The password for the registry.")
@click.option("--docker-email", default="", help="The user's email address. Registries ignore it.")
@click.option(
    "--from-file",
    "path",
    metavar="PATH",
    help="Read the credentials from a Docker configuration file instead.",
)
@creates
def _docker_registry(
    docker_server: str,
    docker_username: str | None,
    docker_password: str | None,
    docker_email: str,
    path: str | None,
) -> ApiObject:
    """Create a Secret for pulling images from a registry."""
    if path is not None:
        # The option may also be written as `--from-file=.dockerconfigjson=PATH`, as for kubectl.
        config = read_file(Path(path.removeprefix(".dockerconfigjson=")))
    elif docker_username and docker_password:
        config = _docker_config(docker_server, docker_username, docker_password, docker_email)
    else:
        raise UsageError("specify --docker-username and --docker-password, or --from-file")
    return config_pb2.Secret(type="kubernetes.io/dockerconfigjson", data={".dockerconfigjson": config})


@command("serviceaccount")
@click.argument("name")
@creates
def service_account_command() -> ApiObject:
    """Create a ServiceAccount for pods to run under."""
    return config_pb2.ServiceAccount()


@command("quota")
@click.argument("name")
@click.option("--hard", required=True, metavar="NAME=AMOUNT,...", help="The limits, such as pods=10,cpu=4.")
@click.option(
    "--scopes",
    default="",
    metavar="SCOPE,...",
    help="Count only pods in these scopes, such as BestEffort or Terminating.",
)
@creates
def quota_command(hard: str, scopes: str) -> ApiObject:
    """Create a ResourceQuota, which sets limits for a whole namespace.

    \b
    howbectl create quota small --hard=pods=10,requests.cpu=4,requests.memory=8Gi
    """
    quota = config_pb2.ResourceQuota()
    for entry in hard.split(","):
        resource, sign, amount = entry.partition("=")
        if not (resource and sign and amount):
            raise UsageError(f"--hard: expected NAME=AMOUNT, got {entry!r}")
        quota.spec.hard[resource] = amount
    quota.spec.scopes.extend(scope for scope in scopes.split(",") if scope)
    return quota


def _docker_config(server: str, username: str, password: str, email: str) -> bytes:
    auth = base64.b64encode(f"{username}:{password}".encode()).decode()
    entry = {"username": username, "password": password, "auth": auth}
    if email:
        entry["email"] = email
    return json.dumps({"auths": {server: entry}}, separators=(",", ":")).encode()


def read_key_values(literals: Iterable[str], files: Iterable[str], env_files: Iterable[str]) -> KeyValues:
    """Read all entries. Raises UsageError, also if a key is given twice."""
    entries: KeyValues = {}
    literals = tuple(literals)
    files = tuple(files)
    env_files = tuple(env_files)
    if env_files and (literals or files):
        raise UsageError("--from-env-file cannot be used with --from-file or --from-literal")
    sources = (
        *((key, value.encode()) for key, value in map(_literal, literals)),
        *(entry for file in files for entry in _file(file)),
        *(entry for file in env_files for entry in _variables(Path(file))),
    )
    for key, value in sources:
        if key in entries:
            raise UsageError(f"the key {key!r} is given twice")
        entries[key] = value
    return entries


def read_file(path: Path) -> bytes:
    """Read a file. Raises UsageError."""
    with usage_error_from_os(f"cannot read {path}"):
        return path.read_bytes()


def _literal(text: str) -> tuple[str, str]:
    key, sign, value = text.partition("=")
    if not key or not sign:
        raise UsageError(f"--from-literal: expected KEY=VALUE, got {text!r}")
    return key, value


def _file(text: str) -> Iterator[tuple[str, bytes]]:
    key, sign, place = text.rpartition("=")
    path = Path(place)
    if sign and not key:
        raise UsageError(f"--from-file: expected [KEY=]PATH, got {text!r}")
    if not path.is_dir():
        yield key or path.name, read_file(path)
        return
    if key:
        raise UsageError(f"--from-file: {place} is a folder: its files are stored under their own names")
    for entry in sorted(path.iterdir()):
        # As in kubectl: skip entries that are no files, or whose names are no valid keys.
        if entry.is_file() and _KEY.fullmatch(entry.name):
            yield entry.name, read_file(entry)


def _variables(path: Path) -> Iterator[tuple[str, bytes]]:
    for number, line in enumerate(decode_text(read_file(path), str(path)).splitlines(), start=1):
        text = line.lstrip()
        if not text or text.startswith("#"):
            continue
        key, sign, value = text.partition("=")
        if not _VARIABLE.fullmatch(key):
            raise UsageError(f"{path}:{number}: {key!r} is not a valid name for a variable")
        if sign:
            yield key, value.encode()
        # A line without `=` takes its value from the environment, and is skipped if there is none.
        elif key in os.environ:
            yield key, os.environ[key].encode()
