"""Asks the apiservers that this machine's own files name, all at once."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from h9s._pb import cluster_pb2
from h9s.api.details import Fault
from h9s.client.client import Client
from h9s.client.cluster.cluster_view import ClusterView
from h9s.client.cluster.control_plane import load_members
from h9s.client.connection.grpc_transport import UNHURRIED_OPTIONS, GrpcTransport
from h9s.client.daemons.configuration import with_generation
from h9s.client.retry import DEFAULT_POLICY, RetryPolicy
from h9s.clock import Clock, system_random
from h9s.config import ClientConfig
from h9s.diagnosis.servers import RECENT_SECONDS
from h9s.errors import H9sError, TimeoutExpiredError, UsageError
from h9s.machine.checks.connections import is_listening
from h9s.machine.pace import slowness
from h9s.machine_parts.layout import (
    BACKUPS,
    CONTROLLER_MANAGER,
    GATEWAY,
    HOWBELET,
    MACHINE_CONTROLLER,
    NOTIFIER,
    SCHEDULER,
    Layout,
)
from h9s.machine_parts.probes import leader_of

#: How long to wait for a server's answer, in seconds, if this machine runs at a usual speed.
ANSWER_SECONDS = 1.5
#: A server that accepts connections but does not answer in time is asked again, with this multiple of the
#: timeout.
_SECOND_TRY = 4


@dataclass(frozen=True)
class ServerAnswer:
    """The answer of the apiserver at one address. If it did not answer, `status` is None and `error` says
    why.

    `clock_ahead` is this machine's time minus the server's, in seconds, or None if that is unknown.
    """

    address: str
    status: cluster_pb2.ClusterStatusResponse | None = None
    error: str = ""
    clock_ahead: float | None = None
    has_timed_out: bool = False
    #: The code of the error, if it has one.
    fault: str = ""


def client_configs(layout: Layout) -> list[Path]:
    """Return the client configurations that this machine may have; those that may read the most come
    first."""
    components = (MACHINE_CONTROLLER, SCHEDULER, CONTROLLER_MANAGER, HOWBELET, GATEWAY, NOTIFIER, BACKUPS)
    return [layout.admin_config, *(layout.client_config(component) for component in components)]


def load_client_config(paths: Iterable[Path]) -> ClientConfig | None:
    """Return the first configuration that exists, with the servers of all of them. None if there is none.

    Components store the addresses of servers that came later beside their configurations. Raises UsageError
    if no file can be read.
    """
    configs: list[ClientConfig] = []
    errors: list[UsageError] = []
    for path in paths:
        try:
            if path.exists():
                configs.append(ClientConfig.load(path))
        except UsageError as error:
            errors.append(error)
        except PermissionError as error:
            errors.append(UsageError(f"{path} cannot be read: {error.strerror}"))
    if not configs:
        if errors:
            raise errors[0]
        return None
    servers = dict.fromkeys(one for config in configs for one in (*config.servers, *load_members(config)))
    # The result has no path, so a client that uses it stores no addresses beside any of the files.
    return ClientConfig(tuple(servers), configs[0].ca, configs[0].certificate, configs[0].key)


def open_client(
    config: ClientConfig,
    *,
    clock: Clock,
    name: str,
    retry: RetryPolicy = DEFAULT_POLICY,
    upgrades: bool = False,
) -> Client:
    """Return a client for the commands of this machine. It does not give up slow connections.

    The client talks only to servers of the cluster's generation in its certificate. With `upgrades`, a
    certificate without a generation accepts all servers. That is for upgrading a machine of an older version,
    which has no generation even if it works in a restored cluster.
    """
    bound = with_generation(config)
    config = replace(bound, generation=None) if upgrades and not bound.generation else bound
    transport = GrpcTransport(config, changed_options=UNHURRIED_OPTIONS)
    return Client(config, clock=clock, rng=system_random(), retry=retry, name=name, transport=transport)


async def find_leader(client: Client, servers: Collection[str]) -> cluster_pb2.ClusterStatusResponse | None:
    """Return the status of the leader among these servers, even if it or this machine is slow."""
    if leader := await leader_of(client, servers):
        return leader
    # No leader has answered quickly. Ask again, with more time on a slow machine or for a slow server.
    timeout = ANSWER_SECONDS * slowness()
    return cluster_view(await asyncio.gather(*(_ask(client, server, timeout) for server in servers))).leader


async def ask_servers(client: Client, *, timeout: float) -> list[ServerAnswer]:
    """Return the answers of all servers of the client's configuration."""
    return await asyncio.gather(*(_ask(client, server, timeout) for server in client.config.servers))


async def _ask(client: Client, server: str, timeout: float) -> ServerAnswer:
    before = client.clock.wall()
    try:
        status = await _status(client, server, timeout)
    except H9sError as error:
        has_timed_out = isinstance(error, TimeoutExpiredError)
        return ServerAnswer(server, error=error.message, has_timed_out=has_timed_out, fault=error.fault)
    told = status.wall_time_ms / 1000
    # Older versions do not tell their time.
    ahead = least_ahead(told, before=before, after=client.clock.wall()) if told else None
    return ServerAnswer(server, status, clock_ahead=ahead)


async def _status(client: Client, server: str, timeout: float) -> cluster_pb2.ClusterStatusResponse:
    try:
        return await client.cluster_status(server, timeout=timeout, recent_seconds=RECENT_SECONDS)
    except TimeoutExpiredError:
        if not await is_listening(server, timeout=ANSWER_SECONDS / 3):
            raise
    return await client.cluster_status(server, timeout=_SECOND_TRY * timeout, recent_seconds=RECENT_SECONDS)


def replacement(answers: Collection[ServerAnswer]) -> str:
    """Return the error that says that a restore has replaced the servers, or has outdated this machine.
    Return "" if there is no such error, or if any server has answered."""
    if any(one.status for one in answers):
        return ""
    for fault in (Fault.SERVER_REPLACED, Fault.CALLER_OUTDATED):
        for one in answers:
            if one.fault == fault:
                return one.error
    return ""


def least_ahead(told: float, *, before: float, after: float) -> float:
    """Return how far this machine's clock is certainly ahead of a server's, or behind it if negative. The
    server's clock showed `told` at some moment between this machine's times `before` and `after`."""
    return min(max(told, before), after) - told


def cluster_view(answers: Iterable[ServerAnswer]) -> ClusterView:
    """Return what the answers say together."""
    return ClusterView({answer.address: answer.status for answer in answers}).without_duplicates()
