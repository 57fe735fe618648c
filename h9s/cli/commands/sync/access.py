"""A sync's keys, from the user's files, and the service account that `sync add` can create."""

from __future__ import annotations

import re
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click

from h9s._pb.config_pb2 import Secret, ServiceAccount
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.rbac_pb2 import ClusterRoleBinding, RoleBinding
from h9s._pb.sync_pb2 import Sync
from h9s.api.kinds import RBAC_GROUP, ApiObject
from h9s.api.stacks import syncs
from h9s.errors import UsageError
from h9s.programs.command_line import combined
from h9s.programs.runner import run_blocking
from h9s.restic.credentials import read_key_file

#: By option: the key in the Secret, a pattern that the file must have, and what it is.
_FILES = {
    "key_file": (syncs.SSH_KEY, r"PRIVATE KEY-----", "a private SSH key without a passphrase"),
    "known_hosts": (
        syncs.KNOWN_HOSTS,
        r"(?m)^[^#\s].* (ssh|ecdsa|sk)-\S+ AAAA",
        "the SSH server's host key, as ssh-keyscan prints it",
    ),
    "token_file": (syncs.TOKEN, r"\A.+\Z", "one line, the token or password for HTTPS"),
    "ca_file": (syncs.CA, r"BEGIN CERTIFICATE", "the certificate of a private authority for HTTPS, as PEM"),
    "age_key_file": (
        syncs.AGE_KEY,
        r"(?m)^AGE-SECRET-KEY-",
        "the private age key for sops, as age-keygen writes it",
    ),
}
_SSH_KEYS = {syncs.SSH_KEY, syncs.KNOWN_HOSTS}
_HTTPS_KEYS = {syncs.USERNAME, syncs.TOKEN, syncs.CA}
#: How an OpenSSH private key without a passphrase begins, in base64. It names the cipher `none`.
_UNENCRYPTED = "b3BlbnNzaC1rZXktdjEAAAAABG5vbmU"

key_options = combined(
    *(
        click.option(f"--{name.replace('_', '-')}", metavar="FILE", help=f"A file with {what}.")
        for name, (_, _, what) in _FILES.items()
    ),
    click.option("--username", help="The user for --token-file. Default: git."),
)


def read_keys(options: dict[str, Any]) -> dict[str, bytes]:
    """Return the data for the sync's Secret from the options that are given, and remove these from `options`.
    Raises H9sError."""
    keys = {}
    if user := options.pop("username"):
        keys[syncs.USERNAME] = user.encode()
    for name, (key, pattern, what) in _FILES.items():
        if (path := options.pop(name)) is not None:
            text = read_key_file(path).strip()
            is_locked = key == syncs.SSH_KEY and _has_passphrase(text)
            if is_locked or not re.search(pattern, text):
                raise UsageError(f"{path} must have {what}")
            keys[key] = f"{text}\n".encode()
    return keys


def _has_passphrase(private_key: str) -> bool:
    if "ENCRYPTED" in private_key:
        return True
    return "OPENSSH" in private_key and _UNENCRYPTED not in private_key


def complete_keys(url: str, given: Mapping[str, bytes], stored: Mapping[str, bytes]) -> dict[str, bytes]:
    """Merge the given keys into the stored ones, and return those that this URL needs. If an SSH URL has no
    host key, take the one that the user's ssh trusts. Raises H9sError."""
    remote = syncs.remote_of(url)
    useless = _HTTPS_KEYS if remote.is_ssh else _SSH_KEYS
    if useless & given.keys():
        raise UsageError(
            "--key-file and --known-hosts are for SSH URLs, and --token-file, --username and --ca-file for"
            " HTTPS"
        )
    keys = {key: value for key, value in {**stored, **given}.items() if key not in useless}
    if syncs.USERNAME in keys and syncs.TOKEN not in keys:
        raise UsageError("--username needs --token-file")
    if remote.is_ssh and syncs.SSH_KEY not in keys:
        raise UsageError(
            "an SSH URL needs --key-file: create a key with `ssh-keygen -t ed25519 -N '' -f deploy-key`, and "
            "give deploy-key.pub read access to the repository"
        )
    if remote.is_ssh and syncs.KNOWN_HOSTS not in keys:
        keys[syncs.KNOWN_HOSTS] = _trusted_host_key(remote)
    return keys


def _trusted_host_key(remote: syncs.Remote) -> bytes:
    host = remote.host if remote.port == 22 else f"[{remote.host}]:{remote.port}"
    if shutil.which("ssh-keygen"):
        for file in (Path.home() / ".ssh/known_hosts", "/etc/ssh/ssh_known_hosts"):
            command = ["ssh-keygen", "-F", host.lower(), "-f", str(file)]
            if lines := run_blocking(command, seconds=30, error=UsageError).output:
                return lines.encode()
    raise UsageError(
        f"the host key of {remote.host} is not in ~/.ssh/known_hosts: save it with `ssh-keyscan -p"
        f" {remote.port} {remote.host} > known-hosts`, compare `ssh-keygen -lf known-hosts` with the"
        " server's fingerprints, and add --known-hosts known-hosts"
    )


def secret_of(sync: Sync, keys: Mapping[str, bytes]) -> Secret:
    """Return the Secret with these keys."""
    return Secret(metadata=_metadata(sync, syncs.account_of(sync)[0]), data=keys)


def account_objects(sync: Sync) -> list[ApiObject]:
    """Return the sync's service account and its binding. An account in `syncs.NAMESPACE` administers the
    whole cluster. Any other account administers only its own namespace."""
    namespace = syncs.account_of(sync)[0]
    is_cluster_wide = namespace == syncs.NAMESPACE
    binding = (
        ClusterRoleBinding(metadata=_metadata(sync, ""))
        if is_cluster_wide
        else RoleBinding(metadata=_metadata(sync, namespace))
    )
    role = binding.role_ref
    role.api_group = RBAC_GROUP
    role.kind = "ClusterRole"
    role.name = "cluster-admin" if is_cluster_wide else "admin"
    binding.subjects.add(kind="ServiceAccount", namespace=namespace, name=syncs.own_name(sync))
    return [ServiceAccount(metadata=_metadata(sync, namespace)), binding]


def powers(sync: Sync, *, is_created: bool) -> str:
    """Describe what somebody who can push to the repository may do in the cluster. `is_created` is true
    if `sync add` creates the account, and false if the user has named an account."""
    account, namespace = sync.spec.service_account, syncs.account_of(sync)[0]
    if not is_created:
        can = (
            "do everything that this account is allowed to do, which `howbectl auth can-i --list --as "
            f"system:serviceaccount:{account}` shows"
        )
    elif namespace == syncs.NAMESPACE:
        can = (
            "do anything in the cluster (the role cluster-admin): read all Secrets, delete data, and become"
            " root on every machine"
        )
    else:
        can = (
            f"do anything in namespace {namespace} (the role admin), including reading its Secrets and this"
            " sync's keys. Unless the namespace is confined, a privileged pod also makes them root on the"
            " machines"
        )
    return f"The sync acts as the service account {account}. Whoever can push to the branch can {can}."


def _metadata(sync: Sync, namespace: str) -> ObjectMeta:
    return ObjectMeta(
        name=syncs.own_name(sync), namespace=namespace, labels={syncs.LABEL: sync.metadata.name}
    )
