"""The pools that a Compose file chooses for its volumes. Docker Compose ignores keys that begin with x-."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from h9s.api.volumes.pools import POOL
from h9s.compose.conversion.context import Service, Stack
from h9s.compose.conversion.volume_sizes import places_of_claims
from h9s.syntax.names import dns_label_problem

_KEY = "x-h9s-pool"


def stated_pools(services: Iterable[Service]) -> dict[str, str]:
    """Return for each claim the pool that its named volume or any of its mounts states.

    Raises InvalidError.
    """
    chosen: dict[str, str] = {}
    for claim, keys in places_of_claims(services):
        # An empty value, as from a variable that is not set, states no pool.
        pool = str(keys.take(_KEY, "") or "")
        if not pool:
            continue
        if not claim:
            keys.note(_KEY, "ignored: only a claim that the stack creates on a node is in a pool")
        elif problem := dns_label_problem(pool):
            raise keys.error(_KEY, f"{pool!r} is not the name of a pool, such as data: {problem}")
        elif chosen.setdefault(claim, pool) != pool:
            raise keys.error(_KEY, f"{claim} cannot be in both the pools {chosen[claim]} and {pool}")
    return chosen


def set_pools(stack: Stack, pools: Mapping[str, str]) -> None:
    """Let these claims of the stack ask for these pools."""
    for claim, pool in pools.items():
        metadata = stack.manifests["PersistentVolumeClaim", claim][0]["metadata"]
        metadata["annotations"] = {**metadata.get("annotations", {}), POOL: pool}
