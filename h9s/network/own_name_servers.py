"""Lets a howbelet tell the cluster's DNS on its machine that a pod has name servers of its own.

The API would be too slow for this: a pod's first query may come before its address is in its status. So
the howbelet writes the servers to a file in the pod's folder, and makes a symbolic link to it that is
named after the pod's address. The file is deleted with the pod.
"""

from __future__ import annotations

import os
from functools import cache
from pathlib import Path

FOLDER = Path("/run/h9s-name-servers")


def announce(pod_ip: str, file: Path | None) -> None:
    """Tell the DNS which name servers the pod with this address has. Raises OSError.

    `file` has the servers' addresses, one per line. None means that the pod has none, and removes the link
    that an earlier pod with this address may have left.
    """
    link = _link(pod_ip)
    if file is None:
        link.unlink(missing_ok=True)
    elif link.resolve() != file.resolve():
        FOLDER.mkdir(mode=0o755, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(file.absolute())


def servers_of(pod_ip: str) -> tuple[str, ...]:
    """Return the addresses of the pod's own servers; for most pods, none."""
    try:
        return tuple(_link(pod_ip).read_text(encoding="ascii").split())
    except FileNotFoundError:
        return ()


def _link(pod_ip: str) -> Path:
    return FOLDER / f"{_network()}-{pod_ip}"


@cache
def _network() -> int:
    """Return the id of this network namespace.

    It is part of each link's name, because clusters in different network namespaces may share /run and
    have the same pod addresses.
    """
    return os.stat("/proc/self/ns/net").st_ino
