"""How a machine without a certificate joins the cluster: it trades a join token for a certificate, or for
what a new server needs."""

from __future__ import annotations

import asyncio
import hmac
import logging
import os
import random
import socket
import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from h9s._pb import cluster_pb2
from h9s.api.details import Details, Fault
from h9s.client.connection import connection_faults
from h9s.client.connection.calls import Calls
from h9s.client.connection.grpc_transport import UNHURRIED_OPTIONS, GrpcTransport, Metadata
from h9s.client.connection.servers import Servers
from h9s.client.connection.transport import (
    INTRODUCE,
    JOIN,
    JOIN_SERVER,
    Method,
    NotConnectedError,
    Q,
    R,
    UntrustedServerError,
)
from h9s.client.machines import join_tokens
from h9s.client.machines.join_tokens import SERVER, WORKER
from h9s.client.machines.worker_join_token import JoinToken
from h9s.client.retry import DEFAULT_POLICY, RetryPolicy
from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.config import ClientConfig, is_address
from h9s.errors import TimeoutExpiredError, UnauthenticatedError, UnsupportedError, UsageError
from h9s.monitoring.certificates import CertificateInfo, infos
from h9s.pki import BACKDATE_SECONDS, make_csr

logger = logging.getLogger(__name__)

#: A port that requires client certificates closes the connections of a machine that has none. After this
#: many closed connections in a row, the client concludes that the address is not a join address. A server
#: that is stopping closes connections too, but not that often.
_CLOSED_IN_A_ROW = 10
#: The timeout for testing an address with a TCP connection. It allows for one lost packet.
_CONNECT_SECONDS = 2.0


async def join(
    address: str,
    token: JoinToken,
    *,
    node_name: str,
    certificate_signing_request: bytes,
    clock: Clock,
    rng: random.Random,
    retry: RetryPolicy = DEFAULT_POLICY,
) -> cluster_pb2.JoinResponse:
    """Get a node's certificate for the token, from one join address: see `JoinClient.join`."""
    client = JoinClient([address], clock=clock, rng=rng, retry=retry)
    return await client.join(
        token, node_name=node_name, certificate_signing_request=certificate_signing_request
    )


#: A function that gets this machine's time minus the cluster's, in seconds, and may raise to stop the join.
CheckClock = Callable[[float], None]


@dataclass(frozen=True)
class JoinedNode:
    """The result of a join. The node uses the certificate in `config` both as a client and as a server."""

    config: ClientConfig
    #: Empty if an older apiserver has answered.
    cluster_id: str


class JoinClient:
    """A client that joins a cluster at any of some addresses ("host:port").

    All methods raise UsageError if an address is clearly no join address, and TimeoutExpiredError if none
    answers within the deadline of `retry`; the reason is logged at the first attempt.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        *,
        clock: Clock,
        rng: random.Random,
        retry: RetryPolicy = DEFAULT_POLICY,
        check_clock: CheckClock = lambda _: None,
    ) -> None:
        """Check the form of the addresses, without connecting.

        `check_clock` gets this machine's time minus the cluster's, in seconds, before anything is asked for.
        What it raises ends the attempt. It is not called for tokens of `howbectl worker join`.
        """
        for address in addresses:
            if not is_address(address):
                raise UsageError(
                    f"cannot join at {address!r}: expected HOST:PORT, as `howbectl worker join` prints it"
                )
        self._addresses = tuple(addresses)
        self._names = ", ".join(addresses)
        self._clock = clock
        self._rng = rng
        self._retry = retry
        self._check_clock = check_clock

    async def pin_ca(self, token: str, *, role: str) -> JoinToken:
        """Return the user's token together with the CA of its cluster.

        A token of `howbectl worker join` contains the CA, but the cluster's own token for this role does not.
        Raises UnauthenticatedError if the cluster has another token.
        """
        if token.startswith(join_tokens.WITH_CA_PREFIX):
            if role == SERVER:
                raise UsageError("the tokens of `howbectl worker join` are for workers only")
            return JoinToken.parse(token)
        join_tokens.require_valid(token)
        nonce = self._rng.randbytes(join_tokens.NONCE_BYTES)
        # No CA is known yet, so any server is accepted. The proofs below show that it knows the token.
        answer = await self._call(INTRODUCE, cluster_pb2.IntroduceRequest(nonce=nonce), ca=b"")
        self._check_clock(self._clock.wall() - answer.wall_time_ms / 1000)
        key = await asyncio.to_thread(join_tokens.derive_key, token, cluster_id=answer.cluster_id)
        for proven, proof in ((SERVER, answer.server_proof), (WORKER, answer.worker_proof)):
            expected = join_tokens.prove(
                key, role=proven, nonce=nonce, cluster_id=answer.cluster_id, ca=answer.trusted_ca_pem
            )
            if hmac.compare_digest(proof, expected):
                if (role, proven) == (SERVER, WORKER):
                    raise UnauthenticatedError("this join token is the one for workers, not for servers")
                return JoinToken(id=proven, secret=token, ca=answer.trusted_ca_pem)
        raise UnauthenticatedError(f"the cluster at {self._names} has another join token for {role}s")

    async def join_node(self, token: str, *, node_name: str) -> JoinedNode:
        """Make this machine a node.

        It accepts the same tokens as `pin_ca`, and raises the errors of `pin_ca` and `join`.
        """
        pinned = await self.pin_ca(token, role=WORKER)
        key, request = make_csr(node_name)
        answer = await self.join(pinned, node_name=node_name, certificate_signing_request=request)
        trusted = answer.trusted_ca_pem or answer.ca_pem
        # The first CA of a list is the one that signs. The cluster that answered must trust the token's.
        if infos(pinned.ca)[0] not in infos(trusted):
            raise UnauthenticatedError(f"{self._names} belongs to another cluster than the token")
        servers = await self._reachable_addresses(answer.api_addresses)
        config = ClientConfig(servers=servers, ca=trusted, certificate=answer.certificate_pem, key=key)
        return JoinedNode(config=config, cluster_id=answer.cluster_id)

    async def _reachable_addresses(self, members: Sequence[str]) -> tuple[str, ...]:
        """Return the addresses at which this machine reaches the apiservers.

        `members` are the addresses that the apiservers report for themselves, and normally the result. If the
        apiservers are behind a NAT, these are unreachable. Then the result combines the hosts of the join
        addresses with the members' ports.
        """
        hosts = [address.rpartition(":")[0] for address in self._addresses]
        joins_at_member = any(member.rpartition(":")[0] in hosts for member in members)
        if joins_at_member:
            return tuple(members)
        accepted = await asyncio.gather(*(asyncio.to_thread(_accepts, member) for member in members))
        if any(accepted):
            return tuple(members)
        ports = sorted({member.rpartition(":")[2] for member in members})
        return tuple(f"{host}:{port}" for host in dict.fromkeys(hosts) for port in ports)

    async def join(
        self, token: JoinToken, *, node_name: str, certificate_signing_request: bytes
    ) -> cluster_pb2.JoinResponse:
        """Get a node's certificate, trusting only the CA in the token.

        Raises UnauthenticatedError if the token is unknown or expired, AlreadyExistsError if there is another
        ready node of this name.
        """
        request = cluster_pb2.JoinRequest(
            token_id=token.id,
            token_secret=token.secret,
            node_name=node_name,
            certificate_signing_request_pem=certificate_signing_request,
        )
        return await self._call(JOIN, request, ca=token.ca)

    async def join_server(self, token: JoinToken, *, name: str) -> cluster_pb2.JoinServerResponse:
        """Get what a new replica needs, trusting only the CA in the token.

        Raises UnauthenticatedError if the token is not the one for servers, AlreadyExistsError if there is
        another replica or node of this name.
        """
        request = cluster_pb2.JoinServerRequest(token=token.secret, name=name)
        return await self._call(JOIN_SERVER, request, ca=token.ca)

    async def _call(self, method: Method[Q, R], request: Q, *, ca: bytes) -> R:
        transport = _JoinTransport(ca, clock=self._clock, check_clock=self._check_clock)
        servers = Servers(self._addresses, clock=self._clock, rng=self._rng)
        calls = Calls(transport, servers, policy=self._retry, clock=self._clock, rng=self._rng, name="join")
        try:
            return await calls.call_any(method, request)
        except UntrustedServerError as error:
            if not ca:
                raise
            raise UntrustedServerError(f"{error.message}; is the token another cluster's?") from error
        except UnsupportedError as error:
            raise _not_a_join_address(self._names) from error
        finally:
            await transport.close()


class _JoinTransport(GrpcTransport):
    """A transport that logs the reason when it cannot connect, once for each server."""

    def __init__(self, ca: bytes, *, clock: Clock, check_clock: CheckClock) -> None:
        """Make a transport that trusts the CAs in `ca`, or any certificate if that is empty."""
        super().__init__(_config(ca), clock=clock, changed_options=UNHURRIED_OPTIONS)
        self._wall, self._check_clock = clock.wall, check_clock
        self._verifies = bool(ca)
        self._logged: dict[str, str] = {}
        self._closed_in_a_row = 0

    async def unary(
        self, server: str, method: Method[Q, R], request: Q, *, timeout: float, metadata: Metadata = ()
    ) -> R:
        try:
            if not self._verifies:
                # gRPC always verifies the server. So fetch its certificate first, and trust exactly that.
                certificate = await fetch_certificate(server, timeout=timeout)
                begin = CertificateInfo.of(certificate).not_before
                if self._wall() < begin:
                    # gRPC would refuse the certificate as not valid yet, so check the clock now. Certificates
                    # are backdated, so the cluster's time is at least `begin` plus `BACKDATE_SECONDS`.
                    self._check_clock(self._wall() - begin - BACKDATE_SECONDS)
                # Keep the channel if the certificate is the same. It may just have finished a slow handshake.
                if certificate != self._config.ca:
                    self.use(_config(certificate))
            return await super().unary(server, method, request, timeout=timeout, metadata=metadata)
        except UntrustedServerError:
            raise
        except (NotConnectedError, TimeoutExpiredError) as error:
            self._closed_in_a_row = self._closed_in_a_row + 1 if error.fault == Fault.CONNECTION_CLOSED else 0
            if error.fault == Fault.OTHER_PROTOCOL or self._closed_in_a_row >= _CLOSED_IN_A_ROW:
                raise _not_a_join_address(server) from error
            if error.message != self._logged.get(server):
                self._logged[server] = error.message
                logger.warning("cannot join yet, trying again: %s", error.message)
            raise


async def fetch_certificate(server: str, *, timeout: float) -> bytes:
    """Return the certificate (PEM) that a server shows. Nothing is verified.

    Raises NotConnectedError if there is none, TimeoutExpiredError if nothing answers.
    """
    host, _, port = server.rpartition(":")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    try:
        async with time_limit(timeout):
            _, writer = await asyncio.open_connection(host.strip("[]"), int(port), ssl=context)
    except TimeoutError as error:
        raise TimeoutExpiredError(f"{server}: nothing answers") from error
    except OSError as error:
        reason = _reason(error)
        failure = NotConnectedError(f"{server}: {reason}")
        raise Details(connection_faults.classify(reason)).attach_to(failure) from error
    certificate: bytes = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.transport.abort()
    return ssl.DER_cert_to_PEM_cert(certificate).encode()


def _accepts(address: str) -> bool:
    """Return whether a TCP connection can be made to the address. The call blocks."""
    host, _, port = address.rpartition(":")
    try:
        socket.create_connection((host.strip("[]"), int(port)), _CONNECT_SECONDS).close()
    except OSError:
        return False
    return True


def _reason(error: OSError) -> str:
    """Return the cause of an error in the system's words, because asyncio's message repeats the address."""
    if isinstance(error, ConnectionError) and error.errno:
        return os.strerror(error.errno)
    return error.strerror or str(error)


def _config(ca: bytes) -> ClientConfig:
    return ClientConfig(servers=(), ca=ca, certificate=b"", key=b"")


def _not_a_join_address(address: str) -> UsageError:
    return UsageError(
        f"something else answers at {address}: give --join the address that `howbectl worker join` prints "
        "(the apiservers' joinAddress)"
    )
