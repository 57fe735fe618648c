"""Connects the pods of one node: assigns addresses, connects sandboxes, and keeps the host's network in
order.

Blocking work runs in two threads, so that connecting a pod does not wait for a check of the whole network.
Everything stays when the howbelet ends: pods keep their connections, and the next howbelet takes them over.

The *probe* is a network namespace of the howbelet that is connected like a pod, to test the paths to the pods
of other nodes.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from pathlib import Path
from typing import NoReturn, TypeVar

from h9s.api.network.path_probe import probe_address
from h9s.clock import Clock
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import H9sError
from h9s.kubelet.network import addresses
from h9s.kubelet.network.host_network import (
    ConnectedSandbox,
    DesiredNetwork,
    HostNetwork,
    namespace_number,
)
from h9s.kubelet.network.host_ports import HostPorts
from h9s.kubelet.network.nftables_rules import HostPort
from h9s.kubelet.network.peer_routes import NodeRange, Peer
from h9s.kubelet.runtime.interface import RuntimeFailureError
from h9s.network import namespaces
from h9s.network.links import LinkError
from h9s.network.netlink_watch import NetlinkWatch

logger = logging.getLogger(__name__)

T = TypeVar("T")

#: The interval between checks without events.
_LOOK_SECONDS = 30.0
#: The interval after a failure, and while a peer of the tunnel is silent.
_RETRY_SECONDS = 2.0
#: A check waits this long after an event, so that it handles concurrent changes together.
_SETTLE_SECONDS = 0.05
#: The shortest time between two checks, once the network is ready.
_DISTANCE_SECONDS = 1.0
#: While pods change, the pause between checks is this many times as long as the last check: a host with many
#: links takes long to check.
_PAUSE_FACTOR = 5
#: How long a new pod waits for the node's pod range before it fails.
_RANGE_SECONDS = 10.0
#: After this time, an address that no sandbox uses is free again.
_RESERVATION_SECONDS = 300.0
#: The probe is connected under this name, in place of a sandbox's id.
_PROBE = "path probe"


class PodNetworkError(RuntimeFailureError):
    """A pod cannot be connected."""


class PodNetwork:
    """The pod network of one howbelet. It belongs to one event loop. `namespace` is another network namespace
    than the host's, for tests."""

    def __init__(self, *, cluster: str, node: str, clock: Clock, namespace: Path | None = None) -> None:
        self._clock = clock
        self._connecting_thread = _thread("pods-veth", namespace)
        self._reconciling_thread = _thread("pods-network", namespace)
        self._host = HostNetwork(cluster=cluster, node=node, clock=clock)
        self._own: NodeRange | None = None
        #: This is None until the other nodes are known, and no routes are removed until then.
        self._peers: tuple[Peer, ...] | None = None
        #: The connected sandboxes, by id.
        self._connected: dict[str, ConnectedSandbox] = {}
        #: When the reservation of each address ends.
        self._reserved: dict[IPv4Address, float] = {}
        self._last_assigned = IPv4Address(0)
        self._host_ports = HostPorts()
        self._connecting = asyncio.Lock()
        self._wake = asyncio.Event()
        #: This is set by the first check that succeeds, and stays set.
        self._ready = asyncio.Event()
        self._is_held = False
        #: Why pods cannot be connected now; "" when they can. `on_problem` is called when it changes.
        self.problem = "the node has no range of addresses for pods yet"
        self.on_problem: Callable[[], None] = lambda: None

    # -- what the cluster says

    def set_former_ranges(self, networks: Iterable[IPv4Network]) -> None:
        """Note the pod ranges that this node had in earlier runs."""
        self._host.set_former_ranges(networks)

    def set_range(self, own: NodeRange) -> None:
        """Set the node's pod range. If it changes, new pods get addresses of the new one."""
        if own != self._own:
            if self._own is None or own.pods != self._own.pods:
                logger.info("pods of this node get addresses of %s", own.pods)
            self._own = own
            self._wake.set()

    def set_peers(self, peers: Collection[Peer]) -> None:
        """Set all other nodes of the cluster."""
        if tuple(peers) != self._peers:
            self._peers = tuple(peers)
            self._wake.set()

    async def wait_until_ready(self, seconds: float) -> None:
        """Wait until pods can be connected, for `seconds` at most."""
        await is_set_within(self._ready, seconds)

    # -- sandboxes

    def hold(self) -> None:
        """Leave the network as the last howbelet has left it, until `resume`. The sandboxes of that howbelet
        are not known yet, so a check would take away their host ports and addresses."""
        self._is_held = True
        self._set_problem("")

    def resume(self) -> None:
        """End a `hold`, now that all running sandboxes have been connected."""
        self._is_held = False
        self._wake.set()

    async def reserve_address(self) -> IPv4Interface:
        """Reserve an address for a new sandbox; it becomes free again if no sandbox uses it. Waits a
        little for the node's pod range. Raises PodNetworkError."""
        if not await is_set_within(self._ready, _RANGE_SECONDS):
            raise PodNetworkError(self.problem or "the network of pods is not ready")
        own = self._own
        assert own is not None
        self._drop_old_reservations()
        used = {sandbox.address.ip for sandbox in self._connected.values()} | self._reserved.keys()
        if (of_probe := probe_address(own.pods)) is not None:
            used.add(of_probe)
        address = addresses.choose(own.pods, used, after=self._last_assigned)
        if address is None:
            raise PodNetworkError(f"all addresses of this node's range {own.pods} are in use")
        self._last_assigned = address
        self._reserved[address] = self._clock.monotonic() + _RESERVATION_SECONDS
        return IPv4Interface((address, own.pods.prefixlen))

    def release_address(self, address: IPv4Interface) -> None:
        """Free the reserved address of a sandbox that will not be created."""
        self._reserved.pop(address.ip, None)

    async def connect(
        self, sandbox_id: str, process_id: int, address: IPv4Interface, ports: tuple[HostPort, ...] = ()
    ) -> None:
        """Connect a running sandbox, if it is not connected yet. Do nothing if the sandbox has ended.

        Raises PodNetworkError if another pod has the address. Other failures are raised for new sandboxes
        only; older ones are retried with the next check.
        """
        async with self._connecting:
            known = self._connected.get(sandbox_id)
            if known is None or known.process_id != process_id:
                await self._connect(sandbox_id, process_id, address, ports)

    async def _connect(
        self, sandbox_id: str, process_id: int, address: IPv4Interface, ports: tuple[HostPort, ...]
    ) -> None:
        holder = next(
            (held for held, sandbox in self._connected.items() if sandbox.address.ip == address.ip), ""
        )
        if holder not in ("", sandbox_id) and self._connected[holder].is_alive():
            raise PodNetworkError(f"address {address.ip} is in use by another pod")
        if holder not in ("", sandbox_id):
            # The sandbox has ended; its address and host ports are free.
            self.disconnect(holder)
        if (namespace := namespace_number(process_id)) is None:
            # The sandbox's process has ended, so there is nothing to connect.
            return
        # Only a new sandbox has a reserved address. An older one runs already, so a failure must not end it.
        is_new = address.ip in self._reserved
        try:
            await self._in(self._connecting_thread, lambda: self._host_ports.hold(sandbox_id, ports))
        except OSError as error:
            if is_new:
                raise PodNetworkError(str(error.strerror)) from error
            # Another program took the port while no howbelet ran. The rules still forward it to the pod.
            logger.warning("%s, although it belongs to pod %s", error.strerror, address.ip)
        sandbox = ConnectedSandbox(address, process_id, namespace, ports)
        try:
            self._host.watch_filter.links.add(
                await self._in(self._connecting_thread, lambda: self._host.connect(sandbox))
            )
        except FileNotFoundError:
            # The sandbox has ended meanwhile.
            self._host_ports.release(sandbox_id)
            return
        except (LinkError, OSError) as error:
            if is_new:
                self._host_ports.release(sandbox_id)
                raise PodNetworkError(f"cannot connect the pod: {error}") from error
            self._look_again(f"cannot check the veth pair of {address.ip}: {error}")
        self._connected[sandbox_id] = sandbox
        self._reserved.pop(address.ip, None)
        if ports:
            try:
                await self._sync_rules()
            except (H9sError, OSError) as error:
                if is_new:
                    raise PodNetworkError(f"cannot forward host ports to the pod: {error}") from error
                self._look_again(f"cannot check the host ports of {address.ip}: {error}")

    def _look_again(self, problem: str) -> None:
        logger.warning("%s; trying again", problem)
        self._wake.set()

    def disconnect(self, sandbox_id: str) -> None:
        """Forget a sandbox that has ended, and release its host ports. The kernel has removed its veth
        pair."""
        sandbox = self._connected.pop(sandbox_id, None)
        self._host_ports.release(sandbox_id)
        if sandbox is not None and sandbox.ports:
            self._wake.set()

    # -- the probe of the paths

    async def ready_range(self) -> NodeRange:
        """Return the node's range, as soon as pods can be connected."""
        await self._ready.wait()
        assert self._own is not None
        return self._own

    async def connect_probe(self, pods: IPv4Network, thread_id: int) -> None:
        """Connect a thread's network namespace like a sandbox, at the probe's address of this range. Raises
        PodNetworkError; also while a pod has that address, which an older howbelet may have given it."""
        address = probe_address(pods)
        if address is None:
            raise PodNetworkError(f"the range {pods} has no address to spare")
        if addresses.pod_device(address) in dict(await self.on_host(socket.if_nameindex)).values():
            raise PodNetworkError(f"address {address} is in use by a pod")
        self._reserved[address] = self._clock.monotonic() + _RESERVATION_SECONDS
        await self.connect(_PROBE, thread_id, IPv4Interface((address, pods.prefixlen)))

    def disconnect_probe(self) -> None:
        """Forget the probe, whose namespace has ended."""
        self.disconnect(_PROBE)

    async def on_host(self, work: Callable[[], T]) -> T:
        """Run something that blocks for a moment in the host's network namespace."""
        return await self._in(self._reconciling_thread, work)

    # -- keeping it so

    async def work(self) -> NoReturn:
        """Keep the host's network in order until cancelled."""
        watch = await self._in(self._reconciling_thread, lambda: NetlinkWatch(self._host.watch_filter))
        try:
            link_is_up = asyncio.Event()
            watch.start(self._wake.set, link_is_up.set)
            while True:
                link_is_up.clear()
                self._wake.clear()
                began = self._clock.monotonic()
                pause = await self._check()
                looked_at = self._clock.monotonic()
                if not await is_set_within(self._wake, pause):
                    continue
                min_pause = (
                    max(_DISTANCE_SECONDS, _PAUSE_FACTOR * (looked_at - began))
                    if self._ready.is_set()
                    else 0.0
                )
                await asyncio.sleep(_SETTLE_SECONDS)
                # A link that comes up cuts the pause short, because no other node is reached until the check
                # has restored the routes.
                await is_set_within(link_is_up, max(looked_at + min_pause - self._clock.monotonic(), 0.0))
        finally:
            watch.close()

    async def _check(self) -> float:
        """Check and correct everything. Return the seconds until the next check."""
        self._drop_dead()
        if (wanted := self._wanted()) is None:
            return _LOOK_SECONDS
        try:
            await self._in(self._reconciling_thread, lambda: self._host.reconcile(wanted))
            await self._sync_rules(check=True)
        except (H9sError, OSError) as error:
            self._set_problem(str(error))
            return _RETRY_SECONDS
        self._set_problem("")
        self._ready.set()
        return _RETRY_SECONDS if self._host.awaits_handshake() else _LOOK_SECONDS

    def _set_problem(self, problem: str) -> None:
        if problem != self.problem:
            if problem:
                logger.warning("pod network: %s", problem)
            self.problem = problem
            self.on_problem()

    def _drop_dead(self) -> None:
        for sandbox_id, sandbox in list(self._connected.items()):
            if not sandbox.is_alive():
                self.disconnect(sandbox_id)

    def _drop_old_reservations(self) -> None:
        now = self._clock.monotonic()
        for address in [address for address, until in self._reserved.items() if until < now]:
            del self._reserved[address]

    def _wanted(self) -> DesiredNetwork | None:
        """Return the desired state, or None while the node has no range or the network is on `hold`."""
        if self._own is None or self._is_held:
            return None
        return DesiredNetwork(self._own, self._peers, tuple(self._connected.values()))

    async def _sync_rules(self, *, check: bool = False) -> None:
        if (wanted := self._wanted()) is not None:
            await self._in(self._reconciling_thread, lambda: self._host.apply_rules(wanted, check=check))

    # -- ending

    async def close(self) -> None:
        """Close everything; the network stays."""
        self._host_ports.close()
        for thread in (self._connecting_thread, self._reconciling_thread):
            await self._in(thread, self._host.close)
        self._connecting_thread.shutdown(wait=False)
        self._reconciling_thread.shutdown(wait=False)

    async def clear(self, own: Collection[IPv4Network], *, pods: IPv4Network) -> bool:
        """Remove everything of this howbelet, which had the ranges `own` out of the cluster's range `pods`.
        Return whether nothing of the cluster is left on the host. Raises LinkError, NftablesError."""
        return await self._in(self._reconciling_thread, lambda: self._host.clear(own, pods=pods))

    async def _in(self, thread: ThreadPoolExecutor, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(thread, work)


def _thread(name: str, namespace: Path | None) -> ThreadPoolExecutor:
    if namespace is None:
        return ThreadPoolExecutor(1, thread_name_prefix=name)
    return ThreadPoolExecutor(1, name, namespaces.enter, (namespace,))
