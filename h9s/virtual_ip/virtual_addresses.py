"""Holds virtual addresses on this machine: one for the control plane, and those of LoadBalancer Services.

One healthy machine holds each address; `leases` decides which. A machine that cannot renew its Lease removes
its addresses before another one may take them. If this process is dead or frozen, the kernel removes them.

There are two kinds of Lease: each address has one that names its holder, and each machine has one that it
renews. In the kernel, an address has a short lifetime, which is extended after each renewal.

The writes are padded (`api.cluster.full_size`). So a machine whose large packets are dropped loses its
addresses as if it were dead, and cannot take them again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from typing import NoReturn

from h9s._pb import coordination_pb2, core_pb2, meta_pb2
from h9s.api.cluster.full_size import PADDING
from h9s.api.kinds import ApiObject
from h9s.api.network.virtual_ips import VIRTUAL_IP_LABEL
from h9s.client.client import Client
from h9s.client.election import NAMESPACE
from h9s.client.events import EventRecorder
from h9s.client.informer import Informer
from h9s.client.operations import Operation
from h9s.client.results import decode_object
from h9s.client.retry import is_retriable
from h9s.clock import Clock
from h9s.concurrency.periods import until_beat
from h9s.concurrency.time_limit import is_set_within, time_limit
from h9s.errors import AlreadyExistsError, ConflictError, H9sError, NotFoundError, TimeoutExpiredError
from h9s.virtual_ip.address_command import AddressCommand
from h9s.virtual_ip.interface import AddressInterface
from h9s.virtual_ip.leases import HOLD_SECONDS, AddressLeases
from h9s.virtual_ip.load_balancers import LoadBalancers, turns

logger = logging.getLogger(__name__)

#: The time between two renewals of this machine's Lease.
_RENEW_SECONDS = 1.0
#: How long a free address waits for the node whose turn it is, before the next one takes it.
_TURN_SECONDS = 1.0
#: The pause after another machine was faster, or after an error of the API that a retry may fix.
_CONFLICT_SECONDS = 0.1
#: The pause after an error of the kernel, and while this server may not hold the control plane's address.
_RETRY_SECONDS = 1.0
#: The pause after a refusal.
_REFUSED_SECONDS = 10.0
#: When to look again whether an address is still in use by a machine outside the cluster.
_IN_USE_SECONDS = 5.0
#: How long the last commit may take when this process stops.
_STOP_SECONDS = 1.0
#: How often to look whether the interface is connected again.
_LINK_SECONDS = 0.2
#: How long this machine's apiserver may take to answer.
_API_SECONDS = 1.0
#: After this many failures of its apiserver in a row, the machine gives the control plane's address up.
_API_FAILURES = 2
#: This limit applies instead if one of the failures was a timeout. It is reached in about five seconds.
#: Moving the address breaks every open connection, also those to Ingresses. So a busy apiserver gets about as
#: long as a machine that stops renewing its Lease.
_SLOW_API_FAILURES = 3
#: How long a server leaves the control plane's address to others that would serve it better. If none has
#: taken it by then, for example because they were installed without it, this server is better than none.
_YIELD_SECONDS = 4.0
#: A new address is announced by ARP at each of this many renewals.
_FIRST_ANNOUNCEMENTS = 5
#: After that, it is announced once in this many renewals.
_ANNOUNCEMENT_INTERVAL = 30
_ALL_ADDRESSES = IPv4Network("0.0.0.0/0")


class VirtualAddresses:
    """The virtual addresses of one machine."""

    def __init__(
        self,
        client: Client,
        *,
        node_name: str,
        interface: AddressInterface,
        recorder: EventRecorder,
        clock: Clock,
        vip: str = "",
        api_server: str = "",
        why_prefer_others: Callable[[], str] = lambda: "",
        command: AddressCommand | None = None,
    ) -> None:
        """Prepare to hold addresses.

        `vip` is the address of the control plane, and "" on workers. This machine may hold it while its own
        apiserver, at `api_server` ("host:port"), answers and knows a leader. `why_prefer_others` returns why
        another server would serve that address better, or "". `recorder` has to be running.

        With a `command`, a provider routes the addresses to this machine, so they may be in any subnet.
        """
        self._client = client
        self._node_name = node_name
        self._interface = interface
        self._recorder = recorder
        self._clock = clock
        self._vip = vip
        self._api_server = api_server
        self._why_prefer_others = why_prefer_others
        self._command = command
        self._changed = asyncio.Event()
        self._leases = AddressLeases(node_name)
        self._informer = Informer(
            client, coordination_pb2.Lease, namespace=NAMESPACE, label_selector=VIRTUAL_IP_LABEL
        )
        self._load_balancers = LoadBalancers(client, node_name=node_name, on_change=self._changed.set)
        #: The addresses that this machine holds, and how often it has renewed them.
        self._held: dict[str, int] = {}
        #: When the last successful renewal began, and when the next one is due (monotonic).
        self._renewed_at = self._renew_at = 0.0
        self._is_connected = True
        #: Why this machine may not hold the control plane's address, or any address at all; otherwise "".
        self._obstacle = ""
        #: How often in a row the apiserver has failed, and whether it was too slow at any of these times.
        self._api_failures, self._api_was_slow = 0, False
        #: Why other servers would serve the control plane's address better, if they would, and since when.
        self._preference, self._preference_since = "", 0.0
        #: Whether all addresses are left to others, because this machine is about to reboot or shut down.
        self._stands_aside = False
        #: Addresses that a machine outside the cluster uses, and when to look again.
        self._in_use: dict[str, float] = {}
        #: Why the last step failed; "": it did not.
        self._problem = ""
        #: Since when the free addresses of Services are free.
        self._free_since: dict[str, float] = {}

    @property
    def held(self) -> frozenset[str]:
        """The addresses that this machine holds now."""
        return frozenset(self._held)

    def stand_aside(self, *, aside: bool) -> None:
        """Leave all addresses to other machines, or take part again."""
        self._stands_aside = aside
        self._changed.set()

    async def run(self) -> NoReturn:
        """Hold addresses until cancelled, then leave them to other machines at once."""
        self._informer.add_handler(self._lease_changed)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._informer.run(), name="leases")
            group.create_task(self._load_balancers.run(), name="load-balancers")
            group.create_task(self._keep_holding(), name="addresses")
            if self._command is not None:
                group.create_task(self._command.run(), name="address-command")
        raise AssertionError("these tasks do not end")

    def _lease_changed(self, old: coordination_pb2.Lease | None, new: coordination_pb2.Lease | None) -> None:
        now = self._clock.monotonic()
        if new is None:
            assert old is not None
            self._leases.observe_deletion(old, now=now)
            self._changed.set()
        elif self._leases.observe(new, now=now):
            self._changed.set()

    async def _keep_holding(self) -> NoReturn:
        await self._informer.synced.wait()
        await self._load_balancers.wait_for_sync()
        try:
            while True:
                self._changed.clear()
                pause = await self._try_step()
                await is_set_within(self._changed, pause)
        finally:
            await self._stop()

    async def _try_step(self) -> float | None:
        """Do one step. Return the seconds until the next one is due, or None if it is due after the next
        change."""
        try:
            pause = await self._step()
            self._problem = ""
            return pause
        except (AlreadyExistsError, ConflictError, NotFoundError) as error:
            logger.debug("another machine was faster: %s", error.message)
            await self._read_leases()
            pause = _CONFLICT_SECONDS
        except H9sError as error:
            self._report(f"cannot renew the lease of virtual addresses: {error.message}")
            pause = _CONFLICT_SECONDS if is_retriable(error) else _REFUSED_SECONDS
        except OSError as error:
            self._report(f"cannot change virtual addresses: {error}")
            pause = _RETRY_SECONDS
        self._drop_expired()
        return pause

    async def _read_leases(self) -> None:
        """Read the current Leases after a conflict, if they can be had quickly. The watch may be far behind,
        and every write would fail until it has caught up."""
        try:
            async with time_limit(_API_SECONDS):
                listed = await self._client.list(
                    coordination_pb2.Lease, NAMESPACE, label_selector=VIRTUAL_IP_LABEL
                )
        except (H9sError, TimeoutError) as error:
            logger.debug("cannot read the leases: %r", error)
            return
        for lease in listed.items:
            self._leases.observe(lease, now=self._clock.monotonic())

    def _report(self, problem: str) -> None:
        """Log a problem, once while it lasts: steps follow each other quickly."""
        if problem != self._problem:
            logger.warning("%s", problem)
            self._problem = problem

    async def _step(self) -> float | None:
        """Give up, take and renew what is due."""
        due = await self._due()
        self._drop([address for address in self._held if not self._leases.is_mine(address)], "lost")
        for address in [address for address in self._held if address not in due]:
            is_hindered = address == self._vip or self._stands_aside or not self._is_connected
            self._drop([address], "gave up", why=self._obstacle if is_hindered else "")
        now = self._clock.monotonic()
        taken = [address for address, at in due.items() if at <= now and address not in self._held]
        given_up = self._leases.assigned() - self._held.keys() - set(taken)
        # These addresses may still be in the kernel from an earlier process.
        self._remove(given_up)
        if not taken and not self._held:
            if operations := self._leases.stop(wall=self._clock.wall()):
                await self._commit(operations)
            return self._pause(due)
        if taken or given_up or now >= self._renew_at:
            operations = self._leases.renew(wall=self._clock.wall(), take=taken, give_up=given_up)
            # If the only server's port dropped the padding, that machine would get all addresses.
            if len(self._client.servers) > 1:
                operations[0].padding = PADDING
            await self._commit(operations)
            if taken:
                await self._add(taken)
            self._extend()
        return self._pause(due)

    # -- which addresses

    async def _due(self) -> dict[str, float]:
        """Return the addresses that this machine may hold, each with the monotonic time from which it may be
        taken. Also update `_is_connected` and `_obstacle`."""
        # If the interface's first address is a virtual one, the machine has lost its own address. That counts
        # as disconnected, or the virtual address would stay in its place.
        own = self._interface.own_address()
        self._is_connected = (
            self._interface.is_connected() and own is not None and str(own.ip) not in self._held
        )
        if not self._is_connected or self._stands_aside:
            self._obstacle = (
                "this machine shuts down" if self._is_connected else "the interface is disconnected"
            )
            return {}
        due = self._due_of_services()
        self._obstacle = await self._why_not_vip() if self._vip else ""
        if self._vip and not self._obstacle:
            due[self._vip] = self._leases.free_at(self._vip) + (_YIELD_SECONDS if self._preference else 0.0)
        return {address: max(at, self._in_use.get(address, 0.0)) for address, at in due.items()}

    def _due_of_services(self) -> dict[str, float]:
        """Return the addresses of LoadBalancer Services that this machine may hold, and from when on
        (monotonic). Free addresses are spread over the nodes."""
        own = self._interface.own_address()
        if own is None:
            return {}
        now = self._clock.monotonic()
        candidates = {
            address: self._load_balancers.candidates(service, self._reach(own))
            for address, service in self._load_balancers.services(self._reach(own)).items()
        }
        due = {address: self._leases.free_at(address) for address in candidates}
        free = {address for address, at in due.items() if at <= now} - self._leases.assigned()
        self._free_since = {address: self._free_since.get(address, now) for address in free}
        nodes_ahead = turns(
            # The machine that has stopped renewing gets no turn, although its Node may still look ready.
            {address: candidates[address] - {self._leases.former_holder(address)} for address in free},
            self._leases.counts(),
            self._node_name,
        )
        for address, count in nodes_ahead.items():
            due[address] = self._free_since[address] + count * _TURN_SECONDS
        return {address: at for address, at in due.items() if self._node_name in candidates[address]}

    def _reach(self, own: IPv4Interface) -> IPv4Network:
        """Return the range in which this machine can hold the addresses of Services."""
        return own.network if self._command is None else _ALL_ADDRESSES

    async def _why_not_vip(self) -> str:
        """Return why this server may not hold the control plane's address, or "". The apiserver is asked only
        when that matters."""
        preference = self._why_prefer_others()
        now = self._clock.monotonic()
        if preference != self._preference:
            self._preference, self._preference_since = preference, now
        if preference and now < self._preference_since + _YIELD_SECONDS:
            return preference
        is_held = self._vip in self._held
        # While all is well, the holder asks its apiserver only at every second renewal.
        if is_held and not self._api_failures and self._held[self._vip] % 2:
            return ""
        if not is_held and self._leases.free_at(self._vip) > self._clock.monotonic():
            return ""
        try:
            status = await self._client.cluster_status(self._api_server, timeout=_API_SECONDS)
            problem = "" if status.leader_id else "this server's apiserver knows no leader"
        except H9sError as error:
            problem = f"this server's apiserver is not responding: {error.message}"
            self._api_was_slow |= isinstance(error, TimeoutExpiredError)
        if not problem:
            self._api_failures, self._api_was_slow = 0, False
            return ""
        self._api_failures += 1
        limit = _SLOW_API_FAILURES if self._api_was_slow else _API_FAILURES
        return "" if is_held and self._api_failures < limit else problem

    async def _add(self, addresses: Collection[str]) -> None:
        """Hold addresses that the Leases have just assigned to this machine, unless a machine outside the
        cluster uses them. The next step gives up the addresses that are in use."""
        users: dict[IPv4Address, str] = {}
        # A provider that routes an address may answer ARP for it, which says nothing about other users.
        if self._command is None:
            users = await self._interface.find_users({IPv4Address(address) for address in addresses})
        for address in addresses:
            if hardware_address := users.get(IPv4Address(address)):
                if address not in self._in_use:
                    self._report_in_use(address, hardware_address)
                self._in_use[address] = self._clock.monotonic() + _IN_USE_SECONDS
                self._changed.set()
            else:
                logger.info("holding %s", address)
                self._held[address] = 0
                self._in_use.pop(address, None)

    def _report_in_use(self, address: str, hardware_address: str) -> None:
        message = (
            f"{address} is already in use by a machine with the MAC address {hardware_address}: remove the "
            "address there, or choose another one for the cluster"
        )
        logger.error("%s", message)
        about: ApiObject = core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=self._node_name))
        own = self._interface.own_address()
        if address != self._vip and own is not None:
            about = self._load_balancers.services(self._reach(own)).get(address, about)
        self._recorder.record(about, "Warning", "AddressInUse", message)

    # -- holding them

    async def _commit(self, operations: Sequence[Operation]) -> None:
        """Write Leases. Raises TimeoutExpiredError if that is not done before the held addresses expire."""
        started = self._clock.monotonic()
        # All machines renew at the same moments of the wall clock, so that the leader can store their
        # renewals with one write to disk.
        pause = until_beat(_RENEW_SECONDS, now=self._clock.wall())
        limit = self._renewed_at + HOLD_SECONDS - started if self._held else HOLD_SECONDS
        response = await self._client.commit(operations, timeout=max(limit, 0.0))
        now = self._clock.monotonic()
        for stored in response.objects:
            if stored.HasField("value"):
                self._leases.observe(decode_object(coordination_pb2.Lease, stored), now=now)
        self._renewed_at, self._renew_at = started, started + pause

    def _extend(self) -> None:
        """Extend the lifetimes in the kernel, and announce the addresses if that is due."""
        seconds = int(self._renewed_at + HOLD_SECONDS - self._clock.monotonic())
        if seconds < 1:
            # The renewal took long; the next one follows at once.
            return
        self._interface.hold([IPv4Address(address) for address in self._held], seconds=seconds)
        # If this process was frozen until now, the addresses may be another machine's.
        self._drop_expired()
        if self._command is not None:
            self._command.follow(self._held)
        announced = [
            IPv4Address(address)
            for address, count in self._held.items()
            if count < _FIRST_ANNOUNCEMENTS or count % _ANNOUNCEMENT_INTERVAL == 0
        ]
        if announced:
            self._interface.announce(announced)
        self._held = {address: count + 1 for address, count in self._held.items()}

    def _drop_expired(self) -> None:
        if self._held and self._clock.monotonic() >= self._renewed_at + HOLD_SECONDS:
            self._drop(list(self._held), "could not renew the lease and lost")

    def _drop(self, addresses: Collection[str], what: str, *, why: str = "") -> None:
        """Stop holding the addresses. `what` and `why` are the words for the log."""
        for address in addresses:
            logger.info("%s %s%s", what, address, f": {why}" if why else "")
            del self._held[address]
        if addresses and self._command is not None:
            self._command.follow(self._held)
        self._remove(addresses)

    def _remove(self, addresses: Collection[str]) -> None:
        try:
            self._interface.drop([IPv4Address(address) for address in addresses])
        except OSError as error:
            logger.error("cannot remove an address, the kernel will do it in %g s: %s", HOLD_SECONDS, error)

    def _pause(self, due: Mapping[str, float]) -> float | None:
        """Return the seconds until the next step, or None if it is due only after the next change."""
        now = self._clock.monotonic()
        times = [at for address, at in due.items() if address not in self._held]
        if self._held:
            times.append(self._renew_at)
        if self._obstacle:
            times.append(now + (_RETRY_SECONDS if self._is_connected else _LINK_SECONDS))
        return max(min(times) - now, 0.0) if times else None

    async def _stop(self) -> None:
        """Leave all addresses to other machines."""
        self._drop(list(self._held), "gave up")
        self._remove(self._leases.assigned())
        try:
            try:
                await self._end_own_lease()
            except ConflictError:
                # A renewal that was cancelled has been committed all the same.
                await self._read_leases()
                await self._end_own_lease()
        except H9sError as error:
            logger.warning("other machines take over some seconds later: %s", error.message)

    async def _end_own_lease(self) -> None:
        if operations := self._leases.stop(wall=self._clock.wall()):
            await self._client.commit(operations, timeout=_STOP_SECONDS)
