"""Makes this machine a server: of a new cluster, or of one that it joins.

The public functions write the machine's identity last. One that is interrupted earlier can be called again.
"""

from __future__ import annotations

import asyncio
import logging
import random
from dataclasses import replace
from functools import partial

from h9s import pki
from h9s._pb import apiserver_pb2, cluster_pb2, network_pb2
from h9s.api.network.cluster_network import DIRECT
from h9s.apiserver.data.data_dir import new_incarnation
from h9s.apiserver.rpc.join_token_file import format_tokens
from h9s.apiserver.secret_encryption import format_keys, new_key
from h9s.client.client import Client
from h9s.client.cluster.releases import require_supported_server
from h9s.client.joining import JoinClient
from h9s.client.machines.join_tokens import SERVER, JoinTokens, require_valid_pair
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.diagnosis.verdict import fault
from h9s.errors import AlreadyExistsError, RefusedError
from h9s.machine.checks.clocks import refuse_wrong_clock
from h9s.machine.checks.cluster_network import (
    first_transport,
    ignored_settings,
    read_network,
    wireguard_findings,
)
from h9s.machine.checks.finding import refuse
from h9s.machine.identity import MachineIdentity, require_valid_name
from h9s.machine.ingress_ports import proxy_findings
from h9s.machine.joining.addresses import find_address
from h9s.machine.joining.defaults import await_defaults, take_defaults
from h9s.machine.joining.first_server import founds_cluster, other_servers
from h9s.machine.joining.server_files import Cluster, ServerFiles, new_cluster_id, save_identity
from h9s.machine.joining.timeout import NAME_IS_FREE_SECONDS, UNLIMITED, retry_on
from h9s.machine.joining.tokens import require_token, with_random_ones
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings

logger = logging.getLogger(__name__)


async def set_up_server(
    settings: MachineSettings, layout: Layout, tokens: JoinTokens, *, clock: Clock, rng: random.Random
) -> MachineIdentity:
    """Found a cluster, or join the one at `settings.join`, for as long as it takes. Raises what `found` and
    `join_as_server` raise."""
    if layout.apiserver_config.exists():
        # The last attempt was interrupted just before its end.
        return save_identity(layout)
    others = await other_servers(settings)
    if not settings.join or await founds_cluster(settings, others, clock=clock):
        return await found(settings, layout, tokens, clock=clock, rng=rng)
    return await join_as_server(replace(settings, join=others), layout, tokens.server, clock=clock, rng=rng)


async def found(
    settings: MachineSettings, layout: Layout, tokens: JoinTokens, *, clock: Clock, rng: random.Random
) -> MachineIdentity:
    """Found a cluster. It gets these tokens, and random ones for those that are empty.

    Raises UsageError if a token or this machine's name is unsuitable, or its address cannot be found;
    RefusedError if it cannot use the cluster's transport.
    """
    require_valid_name(settings.node_name)
    # In a thread, because it asks the kernel with an event loop of its own.
    address = await asyncio.to_thread(find_address, settings)
    settings = _with_transport(settings, address)
    tokens = with_random_ones(tokens, rng=rng)
    require_valid_pair(tokens)
    cluster = Cluster(
        id=new_cluster_id(rng),
        ca=pki.create_ca("h9s", clock=clock),
        secret_keys=format_keys([new_key(clock=clock, rng=rng)]),
        join_tokens=format_tokens(tokens),
    )
    ServerFiles.of(cluster, settings, layout, address, clock=clock).write()
    logger.info("founded cluster %s", cluster.id)
    return save_identity(layout)


def _with_transport(settings: MachineSettings, address: str) -> MachineSettings:
    """Return the settings with the new cluster's transport. Raises RefusedError if this machine cannot use
    it."""
    transport = first_transport(settings, address)
    findings = list(wireguard_findings(transport, settings, is_worker=settings.worker))
    # The user has named no transport, so the message has to say why WireGuard was chosen.
    if not settings.network.transport:
        what = "its address is public, so pod traffic between machines will be encrypted"
        findings = [
            fault(what, f"{one.next_step}; or go without encryption, with --transport vxlan")
            for one in findings
        ]
    refuse(findings, role="server")
    if transport == DIRECT:
        return settings
    network = network_pb2.ClusterNetworkSpec()
    network.CopyFrom(settings.network)
    network.transport = transport
    return replace(settings, network=network)


async def join_as_server(
    settings: MachineSettings, layout: Layout, token: str, *, clock: Clock, rng: random.Random
) -> MachineIdentity:
    """Join a cluster as a replica, which becomes a voter by itself once it runs and has caught up. If the
    cluster has a replica of this name that is gone, this machine takes its place.

    Raises UsageError without a token or with an unsuitable name, UnauthenticatedError for a wrong token,
    AlreadyExistsError if another machine has this name or address, RefusedError if the clocks differ
    too much, or the cluster's network does not fit this machine or its settings.
    """
    require_valid_name(settings.node_name)
    require_token(token)
    check_clock = partial(refuse_wrong_clock, role="server")
    client = JoinClient(settings.join, clock=clock, rng=rng, retry=UNLIMITED, check_clock=check_clock)
    # Get the cluster's CA, and use the token to verify it.
    pinned = await client.pin_ca(token, role=SERVER)
    join = partial(client.join_server, pinned, name=settings.node_name)
    # The name may still be held by this very machine, from before it lost its disk. The retries give the
    # cluster time to notice that the holder is gone.
    answer = await retry_on(AlreadyExistsError, join, clock=clock, seconds=NAME_IS_FREE_SECONDS)
    cluster = _cluster(answer)
    address = await asyncio.to_thread(find_address, settings)
    files = ServerFiles.of(cluster, settings, layout, address, clock=clock)
    own = files.machine.replica
    async with _administrator(cluster, own.id, clock=clock, rng=rng) as admin:
        await require_supported_server(admin)
        if (network := await read_network(admin)) is not None:
            ignored = ignored_settings(settings.network, network, is_warning=False)
            unusable = wireguard_findings(network.transport, settings, is_worker=settings.worker)
            refuse([*ignored, *unusable], role="server")
        # A stack's own proxy may already use the ports that the Ingress needs.
        rivals = await proxy_findings(admin, layout)
        if settings.ingress and settings.worker:
            refuse(rivals, role="server")
        defaults = await await_defaults(admin) if settings.cluster_defaults else None
        if not any(replica.id == own.id for replica in cluster.replicas):
            await _add_replica(admin, own)
    if defaults is not None:
        await asyncio.to_thread(take_defaults, defaults, settings, layout, role="server", rivals=rivals)
    # The incarnation tells this replica's data from any that an earlier replica of this name had.
    files.write(incarnation=new_incarnation(rng))
    logger.info("joined cluster %s", cluster.id)
    return save_identity(layout)


def _cluster(answer: cluster_pb2.JoinServerResponse) -> Cluster:
    return Cluster(
        id=answer.cluster_id,
        ca=pki.Credential(certificate=answer.trusted_ca_pem, key=answer.ca_key_pem),
        secret_keys=answer.secret_keys,
        join_tokens=answer.join_tokens,
        replicas=[
            apiserver_pb2.ReplicaConfiguration(
                id=replica.id, api_address=replica.api_address, peer_address=replica.peer_address
            )
            for replica in answer.replicas
        ],
    )


def _administrator(cluster: Cluster, name: str, *, clock: Clock, rng: random.Random) -> Client:
    """Return a client with a short-lived administrator's certificate, which this server issues itself with
    the CA's key."""
    credential = pki.issue(cluster.ca, common_name=name, organization=pki.ROLE_ADMIN, days=1, clock=clock)
    config = ClientConfig(
        servers=tuple(replica.api_address for replica in cluster.replicas),
        ca=cluster.ca.certificate,
        certificate=credential.certificate,
        key=credential.key,
    )
    return Client(config, clock=clock, rng=rng, retry=UNLIMITED, name="join")


async def _add_replica(client: Client, own: apiserver_pb2.ReplicaConfiguration) -> None:
    add = partial(
        client.members.add, own.id, api_address=own.api_address, peer_address=own.peer_address, promote=True
    )
    try:
        # Refused while too few replicas are connected, for example because another one has just joined.
        await retry_on(RefusedError, add, clock=client.clock)
    except AlreadyExistsError as error:
        raise AlreadyExistsError(
            f"{error.message}: if that was this machine, run `howbectl cluster remove` for it"
        ) from error
