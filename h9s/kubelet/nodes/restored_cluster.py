"""Moves a worker into a cluster that was restored from a backup, once the worker's original cluster has
stopped.

Each restore gives a cluster a later *generation* (`api.backups.generations`). The worker gets a certificate
of the new generation, and there is no way back. Its other daemons find that certificate in the file that they
share.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from typing import NoReturn

from h9s.api.backups import generations
from h9s.client.access.certificate_renewal import CertificateRenewal
from h9s.client.client import Client
from h9s.client.connection.grpc_transport import UNHURRIED_OPTIONS, GrpcTransport
from h9s.client.connection.transport import RENEW_CERTIFICATE, STATUS
from h9s.errors import H9sError
from h9s.pki import Identity, make_csr

logger = logging.getLogger(__name__)

_ANSWER_SECONDS = 2.0
#: The pause between two looks. Servers that have just started can need several rounds to elect a leader.
_ELECTION_SECONDS = 6.0


async def follow_restores(
    client: Client, renewal: CertificateRenewal, *, suspicion: asyncio.Event
) -> NoReturn:
    """Follow the cluster into its restored successor, until cancelled. `suspicion` is set when the client
    meets a server of another cluster."""
    while True:
        await suspicion.wait()
        suspicion.clear()
        # Without a generation, this transport also accepts the servers of a restored cluster.
        transport = GrpcTransport(replace(client.config, generation=None), changed_options=UNHURRIED_OPTIONS)
        try:
            # There is no way back, so look twice: the original cluster may only be electing a leader.
            found = await _successor(client, transport)
            await asyncio.sleep(_ELECTION_SECONDS if found else _ANSWER_SECONDS)
            if found and (server := await _successor(client, transport)):
                key, signing = make_csr(Identity.of_certificate(client.config.certificate).name)
                request = RENEW_CERTIFICATE.request(certificate_signing_request_pem=signing)
                answer = await transport.unary(server, RENEW_CERTIFICATE, request, timeout=_ANSWER_SECONDS)
                renewal.save(replace(client.config, certificate=answer.certificate_pem, key=key))
                logger.warning("this node now belongs to the restored cluster at %s", server)
                # This finds its servers, and stores them for the other daemons.
                await client.cluster_status()
        except H9sError as error:
            logger.warning("cannot move to the restored cluster yet: %s", error.message)
        finally:
            await transport.close()


async def _successor(client: Client, transport: GrpcTransport) -> str:
    """Return a server of the latest generation among those that have a leader. Return "" if that generation
    is not later than the node's, or if the node's own generation still has a leader."""
    # For each generation that has a leader, this holds one of its servers.
    working: dict[int, str] = {}

    async def ask(server: str) -> None:
        try:
            status = await transport.unary(server, STATUS, STATUS.request(), timeout=_ANSWER_SECONDS)
            if status.leader_id:
                working[generations.of_cluster(status.cluster_id)] = server
        except H9sError as error:
            logger.debug("%s does not answer: %s", server, error.message)

    await asyncio.gather(*map(ask, {*client.servers, *client.config.servers}))
    own = generations.of_certificate(client.config.certificate)
    latest = max(working, default=0)
    return working[latest] if latest > own and own not in working else ""
