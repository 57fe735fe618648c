"""The identity of a data folder: `identity.yaml`, written by `init` and checked at every start.

A replica that starts on an empty folder by mistake would forget its votes and acknowledged entries; one that
starts on the data of another replica would count twice. Both are refused.
"""

from __future__ import annotations

import fcntl
import os
import random
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import yaml

from h9s.errors import UsageError, usage_error_from_os
from h9s.files import presence
from h9s.files.durable import ORDINARY, replacing, sync_paths

FILE_NAME = "identity.yaml"
#: The folder for replaced data, one subfolder for each time. h9s never reads or deletes it.
SET_ASIDE = "set-aside"
#: How the name of such a subfolder ends if the disk was rolled back.
ROLLED_BACK = "-rolled-back"
#: The folder of the audit log, unless the configuration names another.
AUDIT = "audit"


class DataIdentity(NamedTuple):
    """The cluster and the replica that the data belongs to."""

    cluster_id: str
    replica_id: str
    #: Tells this data from earlier data of the same replica. It is 0 for a founding member that never lost
    #: its data. A replica gets a new number each time that it loses its data.
    incarnation: int = 0
    #: Whether the replica was removed from its cluster, and so must not start again.
    removed: bool = False


def new_incarnation(rng: random.Random) -> int:
    """Return a random number that no incarnation of a replica had before."""
    return rng.getrandbits(62) + 1


def initialize(data_dir: Path, *, cluster_id: str, replica_id: str, incarnation: int = 0) -> None:
    """Mark an empty or missing folder as this replica's. Raises UsageError if it is used already.

    `incarnation` is 0 for a founding member. One that joins, or comes back without its data, needs a new one.
    """
    require_empty(data_dir)
    create(data_dir)
    write(data_dir, DataIdentity(cluster_id, replica_id, incarnation))


def require_empty(data_dir: Path) -> None:
    """Raise UsageError if the folder is used already."""
    if presence.is_dir(data_dir) and any(data_dir.iterdir()):
        if presence.exists(data_dir / FILE_NAME):
            raise UsageError(f"{data_dir} is already initialized: remove it to start over with an empty one")
        raise UsageError(f"{data_dir} is not empty, and does not contain a replica's data")


def create(data_dir: Path) -> None:
    """Create the folder if it is missing, for this user only. Raises UsageError."""
    with usage_error_from_os(f"cannot initialize {data_dir}"):
        data_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
        sync_paths(data_dir.parent)


def write(data_dir: Path, identity: DataIdentity) -> None:
    """Write the identity durably, also over another. Raises UsageError."""
    document: dict[str, object] = {"clusterId": identity.cluster_id, "replicaId": identity.replica_id}
    if identity.incarnation:
        document["incarnation"] = identity.incarnation
    if identity.removed:
        document["removed"] = True
    with (
        usage_error_from_os(f"cannot initialize {data_dir}"),
        replacing(data_dir / FILE_NAME, sync="all", mode=ORDINARY) as file,
    ):
        file.write(yaml.safe_dump(document, sort_keys=False).encode())


def read(data_dir: Path) -> DataIdentity:
    """Return the identity of the folder. Raises UsageError if there is none."""
    path = data_dir / FILE_NAME
    try:
        document = yaml.safe_load(path.read_text(encoding="utf-8"))
        identity = DataIdentity(
            str(document["clusterId"]),
            str(document["replicaId"]),
            int(document.get("incarnation", 0)),
            bool(document.get("removed", False)),
        )
    except FileNotFoundError as error:
        raise UsageError(
            f"{data_dir} is not initialized: run `howbe-apiserver init` for a founding member of a new "
            "cluster, `howbe-apiserver init --join` for a replica that is added, or that has lost its data"
        ) from error
    except (OSError, UnicodeDecodeError, yaml.YAMLError) as error:
        raise UsageError(f"cannot read {path}: {error}") from error
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise UsageError(f"{path} has no identity: clusterId and replicaId are missing") from error
    return identity


def require(data_dir: Path, *, cluster_id: str, replica_id: str) -> DataIdentity:
    """Return the folder's identity. Raises UsageError if the folder is another replica's, or if this
    replica was removed from its cluster."""
    identity = read(data_dir)
    if (identity.cluster_id, identity.replica_id) != (cluster_id, replica_id):
        raise UsageError(
            f"{data_dir / FILE_NAME} says cluster {identity.cluster_id!r}, replica {identity.replica_id!r}; "
            f"the configuration says {cluster_id!r}, {replica_id!r}: the data belongs to another replica"
        )
    if identity.removed:
        raise UsageError(
            f"replica {replica_id} was removed from its cluster. To add it again, remove {data_dir}, and "
            "run `howbe-apiserver init --join` and `howbectl cluster add`"
        )
    return identity


def mark_removed(data_dir: Path) -> None:
    """Record that this replica was removed from its cluster. Raises UsageError."""
    write(data_dir, read(data_dir)._replace(removed=True))


@contextmanager
def locked(data_dir: Path) -> Iterator[None]:
    """Lock the folder. Raises UsageError if another process has locked it."""
    with usage_error_from_os(f"cannot open {data_dir}"):
        descriptor = os.open(data_dir, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    except BlockingIOError as error:
        raise UsageError(f"{data_dir} is in use by another process: stop that replica first") from error
    finally:
        os.close(descriptor)


def set_aside(data_dir: Path, *, name: str, but: str = "") -> Path:
    """Move the folder's content to `set-aside/<name>`, and return that path. The identity, the audit log and
    the entry named `but` stay where they are. Raises UsageError."""
    subfolder = data_dir / SET_ASIDE / name
    with usage_error_from_os(f"cannot set the content of {data_dir} aside"):
        subfolder.mkdir(parents=True, exist_ok=True)
        for path in sorted(data_dir.iterdir()):
            if path.name not in (FILE_NAME, SET_ASIDE, AUDIT, but):
                path.rename(subfolder / path.name)
        sync_paths(subfolder, subfolder.parent, data_dir)
    return subfolder
