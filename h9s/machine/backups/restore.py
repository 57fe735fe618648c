"""Founds a new cluster on this machine from a state snapshot, with the old objects, keys and join tokens.

The other machines then join it, as they joined the old one. It has an id of its own, so that replicas of the
old cluster cannot take part.
"""

from __future__ import annotations

import logging
import random
from pathlib import Path

from h9s._pb import backup_pb2
from h9s.api.backups.generations import restored_id
from h9s.apiserver.commands.restore import read_state_snapshot
from h9s.apiserver.commands.verify import described
from h9s.apiserver.rpc.join_token_file import format_tokens
from h9s.apiserver.secret_encryption import format_keys, load_keys
from h9s.client.machines.join_tokens import JoinTokens, require_valid_pair
from h9s.clock import Clock, wall_ms
from h9s.errors import DamagedError, RefusedError, UsageError, usage_error_from_os
from h9s.files.state_snapshot import read_keys
from h9s.machine.backups.restored_settings import write_restored_server
from h9s.machine.identity import MachineIdentity
from h9s.machine.joining.server_files import Cluster, new_cluster_id, save_identity
from h9s.machine.joining.tokens import with_random_ones
from h9s.machine.state_snapshots.keys import decrypt_keys
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.pki import Credential, read_pem

logger = logging.getLogger(__name__)


def restore(
    file: Path,
    *,
    settings: MachineSettings,
    layout: Layout,
    tokens: JoinTokens,
    clock: Clock,
    rng: random.Random,
) -> MachineIdentity:
    """Found a cluster from the state snapshot `file`. Blocks: in an event loop, call it in a thread.

    `tokens.server` is the token that the old cluster had when the file was made. The new one has it too.

    A file of `howbectl cluster state-snapshot` has no keys: ca.crt, ca.key and secret-keys.yaml have to lie
    beside it, and the new cluster gets `tokens`, and random ones for those that are empty.

    Raises RefusedError if this machine belongs to a cluster already, UnauthenticatedError for another token,
    UsageError, DamagedError, UnsupportedError. Nothing was changed then.
    """
    require_new(layout)
    encrypted = _read_encrypted_keys(file)
    if encrypted is None:
        keys = _read_keys_beside(file)
        tokens = with_random_ones(tokens, rng=rng)
        require_valid_pair(tokens)
    else:
        if not tokens.server:
            raise UsageError(
                f"the keys in {file} are encrypted: provide the cluster's join token for servers"
            )
        keys = decrypt_keys(encrypted, tokens.server, name=str(file))
        tokens = JoinTokens(server=tokens.server, worker=keys.worker_token)
    state, summary = read_state_snapshot(file)
    if encrypted is not None and keys.state_sha256 != summary.sha256:
        raise DamagedError(f"{file}: the keys belong to another state: the file was changed")
    cluster = Cluster(
        id=restored_id(new_cluster_id(rng), former_id=summary.header.cluster_id, now_ms=wall_ms(clock)),
        ca=Credential(certificate=keys.ca_certificate_pem, key=keys.ca_key_pem),
        secret_keys=keys.secret_keys,
        join_tokens=format_tokens(tokens),
    )
    # The new cluster begins with exactly the saved state.
    write_restored_server(cluster, settings, layout, saved=state, state=state, clock=clock, rng=rng)
    identity = save_identity(layout)
    logger.info("cluster %s was restored from %s: %s", identity.cluster_id, file, described(summary))
    return identity


def require_new(layout: Layout) -> None:
    """Raise RefusedError if this machine belongs to a cluster already."""
    identity = MachineIdentity.load(layout.identity)
    if identity is not None:
        raise RefusedError(
            f"this machine is already a {identity.role}. Restore on another one, or copy the state snapshot "
            f"out of {layout.state}, run `h9s uninstall`, which deletes its volumes, and restore here"
        )
    if layout.server.exists():
        raise RefusedError(
            f"{layout.server} is left over from a server whose setup never finished: remove it, and restore "
            "again"
        )


def _read_encrypted_keys(file: Path) -> backup_pb2.EncryptedKeys | None:
    with usage_error_from_os(f"cannot read {file}"), file.open("rb") as opened:
        return read_keys(opened, name=str(file))


def _read_keys_beside(file: Path) -> backup_pb2.ClusterKeys:
    ca, ca_key, secret_keys = (file.with_name(name) for name in ("ca.crt", "ca.key", "secret-keys.yaml"))
    missing = [path.name for path in (ca, ca_key, secret_keys) if not path.exists()]
    if missing:
        raise UsageError(
            f"{file} has no keys, so ca.crt, ca.key and secret-keys.yaml of its cluster must be in the same "
            f"folder; missing: {', '.join(missing)}"
        )
    return backup_pb2.ClusterKeys(
        ca_certificate_pem=read_pem(ca),
        ca_key_pem=read_pem(ca_key),
        secret_keys=format_keys(load_keys(secret_keys)),
    )
