"""Makes this machine a worker of a cluster."""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace
from functools import partial

from h9s.api.network.cluster_network import WIREGUARD
from h9s.client.client import Client
from h9s.client.cluster.control_plane import load_members, store_members
from h9s.client.cluster.releases import require_supported_server
from h9s.client.joining import JoinClient
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import AlreadyExistsError, usage_error_from_os
from h9s.machine.checks.clocks import refuse_wrong_clock
from h9s.machine.checks.cluster_network import read_network, wireguard_findings
from h9s.machine.checks.finding import refuse
from h9s.machine.identity import WORKER, MachineIdentity, require_valid_name
from h9s.machine.ingress_ports import proxy_findings
from h9s.machine.joining.addresses import joined_apis
from h9s.machine.joining.defaults import await_defaults, take_defaults
from h9s.machine.joining.timeout import NAME_IS_FREE_SECONDS, UNLIMITED, retry_on
from h9s.machine.joining.tokens import require_token
from h9s.machine_parts.layout import HOWBELET, Layout
from h9s.machine_parts.settings import MachineSettings


async def join_as_worker(
    settings: MachineSettings, layout: Layout, token: str, *, clock: Clock, rng: random.Random
) -> MachineIdentity:
    """Get the node's certificate, from whichever server of `settings.join` answers first.

    `token` is the cluster's join token for workers or for servers, or a token from `howbectl worker join`.

    Raises UsageError without a token or with an unsuitable name, UnauthenticatedError for a wrong token, and
    AlreadyExistsError if another node has this name. Raises RefusedError if the clocks differ too much, or if
    this machine cannot use the cluster's transport.
    """
    require_valid_name(settings.node_name)
    require_token(token)
    check_clock = partial(refuse_wrong_clock, role=WORKER)
    client = JoinClient(settings.join, clock=clock, rng=rng, retry=UNLIMITED, check_clock=check_clock)
    join = partial(client.join_node, token, node_name=settings.node_name)
    joined = await retry_on(AlreadyExistsError, join, clock=clock, seconds=NAME_IS_FREE_SECONDS)
    async with Client(joined.config, clock=clock, rng=rng, retry=UNLIMITED, name="join") as node:
        await require_supported_server(node)
        # The cluster's transport is read only if this machine could not use WireGuard.
        if findings := list(wireguard_findings(WIREGUARD, settings, is_worker=True)):
            network = await read_network(node)
            if network is not None and network.transport == WIREGUARD:
                refuse(findings, role=WORKER)
        if settings.ingress:
            refuse(await proxy_findings(node, layout), role=WORKER)
            if settings.cluster_defaults:
                defaults = await await_defaults(node)
                await asyncio.to_thread(take_defaults, defaults, settings, layout, role=WORKER)
    joined.config.save(layout.client_config(HOWBELET))
    identity = MachineIdentity(role=WORKER, node_name=settings.node_name, cluster_id=joined.cluster_id)
    identity.save(layout.identity)
    return identity


def point_at_servers(layout: Layout, settings: MachineSettings, *, before: MachineSettings) -> bool:
    """Let a worker that has joined try the servers of `--join` first from its next start on. It still knows
    the others, in case these are wrong. Returns whether any is new to it. Raises UsageError."""
    path = layout.client_config(HOWBELET)
    new = joined_apis(settings)
    stored = ClientConfig.load(path)
    if set(new) <= set(stored.servers):
        return False
    # The new servers replace those of the earlier `--join`, which `before` has. The others stay.
    kept = [server for server in stored.servers if server not in (*new, *joined_apis(before))]
    config = replace(stored, servers=(*new, *kept))
    # The list of learned apiservers is valid only for the servers that the configuration names, so store it
    # again for the new ones.
    store_members(config, [*dict.fromkeys((*new, *(load_members(stored) or stored.servers)))])
    with usage_error_from_os(f"cannot write {path}"):
        config.save(path)
    return True
