"""Refuses work with servers that are too old for it. See `h9s.api.cluster.releases`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from h9s.api.cluster.releases import HOW_TO_GO_ON, PREVIOUS_LEVEL, PREVIOUS_VERSION, is_too_old
from h9s.errors import RefusedError

if TYPE_CHECKING:
    from h9s.client.client import Client


async def require_supported_server(client: Client) -> None:
    """Raise RefusedError if the server that answers is too old. It would ignore fields that it does not know,
    and so do something other than what it was asked to."""
    status = await client.cluster_status()
    if is_too_old(status.version):
        raise RefusedError(
            f"server {status.replica_id} runs h9s {status.version}, which is too old for this version. "
            f"{HOW_TO_GO_ON}"
        )


async def require_upgraded_servers(client: Client, option: str) -> None:
    """Raise RefusedError while a server may run the previous release, which would ignore this option."""
    status = await client.cluster_status()
    if status.feature_level <= PREVIOUS_LEVEL:
        raise RefusedError(f"{option} needs a newer h9s than {PREVIOUS_VERSION} on all servers: upgrade them")
