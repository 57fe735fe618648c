"""Asks the apiservers that this machine's own files name, all at once."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from h9s._pb import cluster_pb2
from h9s.cli.cluster_status import ClusterView
from h9s.client.client import Client
from h9s.client.control_plane import load_members
from h9s.config import ClientConfig
from h9s.errors import H9sError, UsageError
from h9s.machine.layout import CONTROLLER_MANAGER, GATEWAY, HOWBELET, MACHINE_CONTROLLER, SCHEDULER, Layout


@dataclass(frozen=True)
class ServerAnswer:
    """What an apiserver has answered at its API's address; `status` None: nothing, because of `error`.

    `clock_ahead`: this machine's time minus the server's, in seconds; None: unknown.
    """

    address: str
    status: cluster_pb2.ClusterStatusResponse | None = None
    error: str = ""
    clock_ahead: float | None = None


def client_configs(layout: Layout) -> list[Path]:
    """The client configurations that this machine may have; those that may read the most come first."""
    components = (MACHINE_CONTROLLER, SCHEDULER, CONTROLLER_MANAGER, HOWBELET, GATEWAY)
    return [layout.admin_config, *(layout.client_config(component) for component in components)]


def load_client_config(paths: Iterable[Path]) -> ClientConfig | None:
    """The first configuration that exists, with the servers of all of them. None if there is none.

    Components store the addresses of servers that came later beside their configurations. Raises UsageError
    if no file can be read.
    """
    found: list[ClientConfig] = []
    errors: list[UsageError] = []
    for path in paths:
        try:
            if path.exists():
                found.append(ClientConfig.load(path))
        except UsageError as error:
            errors.append(error)
        except PermissionError as error:
            errors.append(UsageError(f"{path} cannot be read: {error.strerror}"))
    if not found:
        if errors:
            raise errors[0]
        return None
    servers = dict.fromkeys(one for config in found for one in (*config.servers, *load_members(config)))
    # Without a path, nothing is stored beside the file.
    return ClientConfig(tuple(servers), found[0].ca, found[0].certificate, found[0].key)


async def ask_servers(client: Client, *, timeout: float) -> list[ServerAnswer]:
    """The answers of all servers of the client's configuration."""
    return await asyncio.gather(*(_ask(client, server, timeout) for server in client.config.servers))


async def _ask(client: Client, server: str, timeout: float) -> ServerAnswer:
    before = client.clock.wall()
    try:
        status = await client.cluster_status(server, timeout=timeout)
    except H9sError as error:
        return ServerAnswer(server, error=error.message)
    now = (before + client.clock.wall()) / 2
    # Older versions do not tell their time.
    ahead = now - status.wall_time_ms / 1000 if status.wall_time_ms else None
    return ServerAnswer(server, status, clock_ahead=ahead)


def cluster_view(answers: Iterable[ServerAnswer]) -> ClusterView:
    """What the answers say together."""
    return ClusterView({answer.address: answer.status for answer in answers}).without_duplicates()
