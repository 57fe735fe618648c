"""Tells a restored cluster from those before it, which have the same certificate authority. Pure.

Its *generation* is the time of the restore in milliseconds; a cluster that was never restored has 0. It is
the end of the cluster's id, and a DNS name in the certificates of its machines. So a machine keeps it across
restarts, shows it in every handshake, and cannot make one up.
"""

from __future__ import annotations

import re
from functools import lru_cache

from h9s.api.details import Fault

#: The faults with which an apiserver refuses a call because a restore has replaced a cluster.
RESTORE_FAULTS = (Fault.SERVER_REPLACED, Fault.CALLER_OUTDATED)
#: An apiserver's refusal begins with this text if a restored cluster has replaced its own. Clients of 0.4.0
#: look for the text.
REPLACED = "this server's cluster was replaced by one that was restored from a backup"
#: The refusal begins with this text if the caller is of an earlier generation.
OUTDATED = "the caller's certificate is from before this cluster was restored"

_GENERATION = re.compile(r"h9s(?:-[0-9a-f]{16})?-restored-([0-9]+)")


def restored_id(new_id: str, *, former_id: str, now_ms: int) -> str:
    """Return the id of a cluster that is restored from a backup of `former_id`. Its generation is higher
    than the former one even if the clock is wrong."""
    return f"{new_id}-restored-{max(now_ms, of_cluster(former_id) + 1)}"


def of_cluster(cluster_id: str) -> int:
    """Return the generation of the cluster with this id."""
    match = _GENERATION.fullmatch(cluster_id)
    return int(match[1]) if match else 0


def certificate_names(cluster_id: str) -> list[str]:
    """Return the DNS names that this cluster adds to the certificates of its machines."""
    generation = of_cluster(cluster_id)
    return [f"h9s-restored-{generation}"] if generation else []


@lru_cache(maxsize=4096)
def of_certificate(certificate: bytes) -> int:
    """Return the last generation that the holder of a certificate (PEM) has been in."""
    # This is imported here, so that commands which do not need it start faster.
    from h9s.pki import dns_names_of

    # `of_cluster` also reads the names that `certificate_names` makes, and gives 0 for any other name.
    return max(map(of_cluster, dns_names_of(certificate)), default=0)
