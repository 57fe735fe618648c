"""Keeps a restored cluster and the one that it replaces apart.

Both have the same authority, but a restore gives the cluster a later generation, which is in the certificates
of its machines (see `api.backups.generations`). A replica refuses the daemons of other generations. It also
looks now and then at the certificates of the machines that it knows, its witnesses. A witness of a later
generation has moved to the restored cluster. While the witnesses show that its own cluster was replaced, the
replica serves nobody. It stores nothing of that, so it judges anew after a restart.
"""

from __future__ import annotations

import asyncio
import logging
import random
import ssl
from collections.abc import Collection
from contextlib import suppress
from typing import Any, NamedTuple, NoReturn

import grpc.aio

from h9s import pki
from h9s._pb import coordination_pb2, core_pb2
from h9s.api.backups import generations
from h9s.api.details import Fault
from h9s.api.kinds import kind_of
from h9s.api.network.virtual_ips import address_lease
from h9s.api.nodes.node_addresses import addresses_of
from h9s.apiserver.auth.authentication import certificate_of
from h9s.apiserver.auth.component_permissions import permissions_of
from h9s.apiserver.peer_certificates import certificate_at, client_context
from h9s.apiserver.settings import Settings
from h9s.apiserver.stored_objects import find, require
from h9s.client.connection.grpc_transport import DAEMON_AGENT
from h9s.client.election import NAMESPACE
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, UnavailableError
from h9s.store.protocol import Store

logger = logging.getLogger(__name__)

#: The pause between two looks, in seconds. It doubles from the first value up to the longest.
_FIRST_PAUSE = 2.0
_LONGEST_PAUSE = 60.0
#: How many nodes one look asks beside the servers.
_SAMPLE = 16
_NODES = f"{kind_of(core_pb2.Node).key_prefix}/"
#: The name of the witness at the control plane's virtual address. No machine can have this name.
VIRTUAL = "the virtual address"


class Witness(NamedTuple):
    """What answers at the address of another machine. `has_moved` says that it is of a later generation."""

    name: str
    has_moved: bool
    is_server: bool


def evidence(witnesses: Collection[Witness], *, has_leader: bool) -> list[str]:
    """Return the names of the witnesses that show that this cluster was replaced, or none if it may be in
    use. This does no I/O.

    The witnesses that have moved show it if they outnumber those that have stayed, if the virtual address is
    among them, or if this cluster has no leader.
    """
    moved = {one.name: one for one in witnesses if one.has_moved}
    stayed = {one.name for one in witnesses} - {VIRTUAL, *moved}
    # A single server that has moved outvotes nobody. Somebody may be trying a restore on a machine that the
    # cluster no longer uses, but still lists.
    may_be_trial = [one.is_server for one in moved.values()] == [True]
    is_outvoted = len(moved) > len(stayed) and not may_be_trial
    return sorted(moved) if is_outvoted or VIRTUAL in moved or not has_leader else []


class Succession:
    """What one replica knows of other generations."""

    def __init__(self, store: Store, settings: Settings, *, rng: random.Random) -> None:
        self._store = store
        self._settings = settings
        self._rng = rng
        self._generation = generations.of_cluster(settings.cluster_id)
        #: The last answer of each witness. It still counts while the machine is silent, because that may only
        #: be a restart.
        self._witnesses: dict[str, Witness] = {}
        #: The `evidence` of the last look: one list applies while the cluster has a leader, and the other
        #: while it has none. If the second is empty, so is the first.
        self._evidence_with_leader: list[str] = []
        self._evidence_without_leader: list[str] = []
        #: True from the start of `run` until one look has ended for which this replica's state was current.
        self.is_looking = False

    def moved(self) -> list[str]:
        """Return the present `evidence`. This runs for every gRPC call, so it asks for the leadership only if
        there is any evidence."""
        if self._evidence_without_leader and self._store.leadership().leader_id:
            return self._evidence_with_leader
        return self._evidence_without_leader

    def require_in_use(self) -> None:
        """Raise UnavailableError if the cluster was replaced."""
        if names := self.moved():
            raise UnavailableError(
                f"{generations.REPLACED}, which now has {', '.join(names[:5])}. To continue with the old "
                "cluster, stop h9s on the restored one's machines and restart it here. If the restored one "
                "is to stay, copy what you need out of /var/lib/h9s, run `h9s uninstall --force "
                "--keep-copies`, which deletes this machine's local volumes, and join it"
            ).with_details(fault=Fault.SERVER_REPLACED)

    def admit(self, caller: pki.Identity, context: grpc.aio.ServicerContext[Any, Any]) -> None:
        """Raise UnavailableError if this replica must not serve the call, so that it goes to another one."""
        self.require_in_use()
        # A cluster that was never restored has the generation 0. A joining machine has no certificate yet.
        if not self._generation or not context.auth_context().get("x509_pem_cert"):
            return
        if generations.of_certificate(certificate_of(context)) == self._generation:
            return
        # The caller's certificate is of another generation. Only the components of servers, and programs that
        # name themselves as daemons, are refused for that. People and other programs keep their certificates.
        agent = dict(context.invocation_metadata() or ()).get("user-agent", "")
        is_of_server = (
            caller.role in (pki.ROLE_GATEWAY, pki.ROLE_REPLICA)
            or permissions_of(caller) is not None
            or caller.is_machine_controller
            or caller.gateway
        )
        if is_of_server or str(agent).startswith(DAEMON_AGENT):
            raise UnavailableError(
                f"{generations.OUTDATED}: a worker gets a new one when its old servers have stopped, "
                "and a server has to join again"
            ).with_details(fault=Fault.CALLER_OUTDATED)

    async def run(self) -> NoReturn:
        """Look at the other machines, until cancelled."""
        self.is_looking = True
        pause, logged_message = _FIRST_PAUSE, ""
        while True:
            is_current = not self.is_looking or await self._catch_up()
            try:
                await self._look()
                self.require_in_use()
            except OSError as error:
                logger.warning("cannot ask other machines for their certificates: %s", error)
            except UnavailableError as error:
                if error.message != logged_message:
                    logged_message = error.message
                    logger.error("%s", logged_message)
            if is_current:
                self.is_looking = False
                await asyncio.sleep(pause)
                pause = min(2 * pause, _LONGEST_PAUSE)

    async def _catch_up(self) -> bool:
        """Wait at most `_FIRST_PAUSE` for this replica's state to become current, and return whether it has.
        An older state may lack nodes that should be asked."""
        with suppress(TimeoutError):
            async with time_limit(_FIRST_PAUSE):
                while True:
                    with suppress(H9sError):
                        await self._store.read_barrier(timeout=_FIRST_PAUSE)
                        return True
                    await asyncio.sleep(0.05)
        return False

    async def _look(self) -> None:
        """Ask the other servers, some nodes and the virtual address for their generations, and update the
        evidence."""
        view, files = self._store.view(), self._settings.pki
        api_port = self._settings.api_address.rpartition(":")[2]
        apiservers = {one.id: one.api_address for one in self._store.status().replicas}
        howbelets: dict[str, str] = {}
        nodes = [key.removeprefix(_NODES) for key in view.group(_NODES)]
        for name in {*self._rng.sample(nodes, min(len(nodes), _SAMPLE)), *(apiservers.keys() & nodes)}:
            node = require(view, core_pb2.Node, "", name)
            # It may not have reported its address yet.
            with suppress(UnavailableError):
                howbelets[name] = addresses_of(node)[-1]
                apiservers.setdefault(name, f"{howbelets[name].rpartition(':')[0]}:{api_port}")
            for one in node.status.addresses:
                if find(view, coordination_pb2.Lease, NAMESPACE, address_lease(one.address)):
                    apiservers[VIRTUAL] = f"{one.address}:{api_port}"
        apiservers.pop(self._settings.replica_id, None)
        tls = client_context(files)

        async def ask(name: str) -> None:
            server, node = await asyncio.gather(
                _generation_at(apiservers[name], pki.APISERVER_NAME, tls),
                _generation_at(howbelets.get(name, ""), pki.HOWBELET_NAME, tls),
            )
            # No answer, or one of an earlier generation, leaves the witness as it was.
            if (newest := max(server, node)) >= self._generation:
                # A moved server stays a server while its apiserver is silent, because that may only be a
                # restart. Otherwise `evidence` would no longer see that it may be a trial of a restore.
                was_server = name in self._witnesses and self._witnesses[name].is_server
                has_moved = newest > self._generation
                self._witnesses[name] = Witness(
                    name, has_moved, has_moved and (server == newest or was_server)
                )

        await asyncio.gather(*map(ask, apiservers))
        listed = [self._witnesses[name] for name in self._witnesses.keys() & {*nodes, *apiservers}]
        # The lack of a leader counts only if there was none at this look either. Otherwise an ordinary
        # election between two looks would make the cluster seem replaced.
        had_leader = bool(self._store.leadership().leader_id)
        self._evidence_with_leader = evidence(listed, has_leader=True)
        self._evidence_without_leader = evidence(listed, has_leader=had_leader)


async def _generation_at(address: str, name: str, tls: ssl.SSLContext) -> int:
    """Return the generation of the server at "host:port", or -1 if none answers with a certificate for
    `name`."""
    certificate = await certificate_at(address, name, tls)
    return generations.of_certificate(certificate) if certificate else -1
