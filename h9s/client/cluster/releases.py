"""Refuses work with servers that are older than the previous release. See `h9s.api.cluster.releases`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from h9s.api.cluster.releases import HOW_TO_GO_ON, is_too_old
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
