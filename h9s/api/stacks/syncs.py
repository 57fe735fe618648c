"""The names and addresses that the apiservers, howbectl and the coordinator agree on for Syncs. Pure.

An *entry* is a SyncObject: an item of a Sync's status that names one object or one stack.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncFolder, SyncObject, SyncRequest, SyncStatus
from h9s.errors import InvalidError

#: The namespace of the Leases, and of service accounts for the whole cluster.
NAMESPACE = "h9s-system"
#: The name of the coordinator's Lease.
LEASE = "syncs"
#: On what `howbectl sync add` has created for a sync.
LABEL = "h9s.io/sync"
#: On the workloads that a sync has deployed: the result of `origin`.
ORIGIN = "h9s.io/synced-from"
#: On a Sync that exists only to test new keys: the name of the Sync that they are for.
TESTS_KEYS_OF = "h9s.io/tests-keys-of"
OPTIONS_FILE = ".h9s.yaml"
#: Each value that sops has encrypted begins with it.
SOPS_MARK = "ENC[AES256_GCM,"

#: The states of a folder.
PENDING, SYNCED, FAILED, SKIPPED = "Pending", "Synced", "Failed", "Skipped"
DIFFERS, ORPHANED, PLANNED = "Differs", "Orphaned", "Planned"

#: The keys of a sync's Secret.
SSH_KEY, KNOWN_HOSTS, AGE_KEY = "ssh-key", "known-hosts", "age-key"
USERNAME, TOKEN, CA = "username", "token", "ca.crt"

_MAX_URL_LENGTH = 1000
_HOST = r"(?P<host>[a-zA-Z0-9][\w.-]*|\[[0-9a-fA-F:.]+\])"
_USER, _PORT, _PATH = r"\w[\w.+-]*@", r"(?::(?P<port>[0-9]{1,5}))?", r"[\w~./][\w~./%+@-]*"
_URLS = (f"https://{_HOST}{_PORT}/{_PATH}", f"ssh://{_USER}{_HOST}{_PORT}/{_PATH}", f"{_USER}{_HOST}:{_PATH}")


class Remote(NamedTuple):
    """The server of a repository."""

    host: str
    port: int
    is_ssh: bool

    @property
    def known_host(self) -> str:
        """The name of an SSH server in a file of known hosts."""
        host = self.host.lower()
        return host if self.port == 22 else f"[{host}]:{self.port}"


def remote_of(url: str) -> Remote:
    """Return the server in a repository's URL.

    Raises InvalidError, whose message does not repeat the URL, because that may have a password.
    """
    is_ssh = not url.startswith("https:")
    default_port = 22 if is_ssh else 443
    if len(url) <= _MAX_URL_LENGTH:
        for pattern in _URLS:
            if match := re.fullmatch(pattern, url, re.ASCII):
                port = match.groupdict().get("port") or default_port
                return Remote(match["host"].strip("[]"), int(port), is_ssh)
    if re.match(r"https://[^/]*@", url):
        raise InvalidError(
            "must not contain a user or password: provide them with --username and --token-file"
        )
    raise InvalidError("must be https://HOST/PATH, ssh://USER@HOST[:PORT]/PATH or USER@HOST:PATH")


def account_of(sync: Sync) -> tuple[str, str]:
    """Return the namespace and the name of the Sync's service account."""
    namespace, _, name = sync.spec.service_account.partition(":")
    return namespace, name


def own_name(sync: Sync) -> str:
    """Return the name of the Sync's Secret, and of the account and binding that `sync add` creates."""
    return f"sync-{sync.metadata.name}"


def own_metadata(sync: Sync, namespace: str) -> ObjectMeta:
    """Return the metadata of an object that is created for the Sync."""
    return ObjectMeta(name=own_name(sync), namespace=namespace, labels={LABEL: sync.metadata.name})


def keys_tested_by(sync: Sync) -> str:
    """Return the name of the Sync for which this one tests new keys, or ""."""
    return sync.metadata.annotations.get(TESTS_KEYS_OF, "") if sync.spec.plan_only else ""


def is_paused(sync: Sync) -> bool:
    """Return whether a person or a restore has paused the Sync."""
    return sync.spec.paused or sync.spec.awaits_volumes


def open_request(sync: Sync) -> SyncRequest:
    """Return the request that is not answered yet, or an empty one.

    Only a higher number counts as new, because an undo can bring an old request back.
    """
    return sync.spec.request if sync.spec.request.number > sync.status.answered_request else SyncRequest()


def is_retried(folder: SyncFolder) -> bool:
    """Return whether the folder has failed, and is tried again without a request."""
    return folder.state == FAILED and not folder.awaits_request


def short(commit: str) -> str:
    """Return a commit's id as messages show it."""
    return commit[:10]


def origin(sync: Sync, commit: str) -> str:
    """Return the Sync's name with a short commit id, such as `home@3f9c2d1a7b`."""
    return origin_text(sync.metadata.name, commit)


def origin_text(sync_name: str, commit: str) -> str:
    """Return the same as `origin`, from the Sync's name."""
    return f"{sync_name}@{short(commit)}"


def stack_entry(namespace: str, name: str) -> SyncObject:
    """Return the entry that stands for a whole stack in a status."""
    return SyncObject(group="h9s.io", kind="Stack", namespace=namespace, name=name)


def is_stack(entry: SyncObject) -> bool:
    """Return whether the entry stands for a whole stack."""
    return (entry.group, entry.kind) == ("h9s.io", "Stack")


def identity(entry: SyncObject) -> tuple[str, str, str, str]:
    """Return the values that tell an entry from all others."""
    return entry.group, entry.kind, entry.namespace, entry.name


def title(entry: SyncObject, *, with_namespace: bool = False) -> str:
    """Return what messages call an entry: `deployment/web`, or `deployment/web in namespace shop`."""
    place = f" in namespace {entry.namespace}" if with_namespace and entry.namespace else ""
    return f"{entry.kind.lower()}/{entry.name}{place}"


def newly_pruned(before: SyncStatus, after: SyncStatus) -> list[str]:
    """Return what was removed between two statuses.

    `pruned` starts anew with each commit. So if the commit has changed, that is everything in `after.pruned`.
    Otherwise it is only the new entries.
    """
    return [each for each in after.pruned if before.commit != after.commit or each not in before.pruned]
