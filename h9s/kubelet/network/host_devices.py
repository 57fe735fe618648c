"""Creates and removes the host's network devices and routes for pods. The methods block, and each instance is
used by one thread alone.

It reads the kernel's state first and changes only what differs, so a repetition costs little and does not
disturb a second howbelet on the host. It changes only h9s's own devices, and routes with h9s's protocol
number.
"""

from __future__ import annotations

import errno
import os
import socket
import time
from collections.abc import Collection, Iterable
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from pathlib import Path

from h9s.kubelet.network import addresses
from h9s.kubelet.network.nftables_rules import TUNNEL_MARK
from h9s.kubelet.network.peer_routes import OVERLAY_PORT, ROUTE_PROTOCOL, Device, Overlay, PeerRoutes, Route
from h9s.network import pod_device, veth, wireguard
from h9s.network.links import KernelRoute, Link, LinkError, Links
from h9s.network.namespaces import namespace_of, run_inside
from h9s.network.netlink_watch import WatchFilter

#: The pod's end of its veth pair.
POD_DEVICE = "eth0"
#: The name prefixes of the bridge, the overlay (VXLAN), the tunnel (WireGuard), and the pods' veth devices.
_OWN_DEVICES = ("h9s-", "h9v-", "h9w-", "h9p")
#: The routing table for packets with TUNNEL_MARK.
_TUNNEL_TABLE = 8473
#: The priority of that table's rule. It comes after those of howbe-proxy, which end at 4999, and before those
#: of Tailscale, which begin at 5210 and would take the packets for the nodes' addresses.
_TUNNEL_PRIORITY = 5100
#: How many times, and at which interval, to check whether the kernel has noticed that both ends of a veth
#: pair are up. That usually takes a millisecond.
_LOOKS = 2000
_LOOK_SECONDS = 0.001


class HostDevices:
    """The devices in the network namespace of the thread that creates this."""

    def __init__(self, *, cluster: str, tunnel: str) -> None:
        """Connect to the kernel. `tunnel` is the name of the WireGuard device."""
        self._cluster = cluster
        self._tunnel = tunnel
        self._kernel = Links()

    def close(self) -> None:
        """Close the connection to the kernel; nothing else changes."""
        self._kernel.close()

    # -- looking

    def devices(self) -> list[Device]:
        """Return the host's devices without h9s's own."""
        links = {link.index: link for link in self._kernel.links()}
        return [
            Device(link.name, address, link.mtu)
            for index, address in self._kernel.addresses()
            if (link := links.get(index)) is not None and not link.name.startswith(_OWN_DEVICES)
        ]

    def local_addresses(self) -> set[str]:
        """Return all addresses of the host."""
        return {str(address.ip) for _, address in self._kernel.addresses()}

    def watch(self, watch_filter: WatchFilter, connected_sandboxes: set[int]) -> None:
        """Watch for changes to these veth devices, the bridge, the overlay and the tunnel."""
        bridge = self._kernel.link(addresses.bridge_name(self._cluster))
        overlay = self._kernel.link(addresses.overlay_name(self._cluster))
        watch_filter.links = connected_sandboxes | {
            link.index for link in (bridge, overlay, self._kernel.link(self._tunnel)) if link is not None
        }
        watch_filter.static_neighbours = {overlay.index} if overlay is not None else set()

    # -- the bridge and the veth pairs

    def bridge(self) -> int:
        """Return the bridge's index, or 0 if there is no bridge."""
        try:
            return socket.if_nametoindex(addresses.bridge_name(self._cluster))
        except OSError:
            return 0

    def ensure_bridge(self, gateways: Iterable[IPv4Interface], *, mtu: int) -> int:
        """Create the bridge if needed, with at least these addresses. Return its index. Raises LinkError,
        OSError."""
        name = addresses.bridge_name(self._cluster)
        hardware_address = addresses.bridge_hardware_address(self._cluster)
        bridge = self._kernel.link(name)
        if bridge is None:
            self._kernel.add_bridge(name, hardware_address)
            _set(f"net/ipv6/conf/{name}/disable_ipv6", "1")
            bridge = self._must_have(name)
        if bridge.hardware_address != hardware_address:
            self._kernel.set_link(bridge.index, address=hardware_address)
        if bridge.mtu != mtu:
            self._kernel.set_link(bridge.index, mtu=mtu)
        if not bridge.is_up:
            self._kernel.set_up(bridge.index)
        bridge_addresses = {address for index, address in self._kernel.addresses() if index == bridge.index}
        for gateway in set(gateways) - bridge_addresses:
            self._kernel.add_address(bridge.index, gateway)
        _set("net/ipv4/ip_forward", "1")
        # Ports on the host's loopback address may be forwarded to a pod.
        _set(f"net/ipv4/conf/{name}/route_localnet", "1")
        return bridge.index

    def remove_gateway(self, gateway: IPv4Interface) -> None:
        """Remove an address from the bridge."""
        bridge = self._kernel.link(addresses.bridge_name(self._cluster))
        if bridge is not None:
            self._kernel.remove_address(bridge.index, gateway)

    def connected_sandboxes(self, bridge: int) -> dict[IPv4Address, Link]:
        """Return the veth devices that are in the bridge and up, by the address of their pod."""
        links = (link for link in self._kernel.links(master=bridge) if link.is_up)
        return {address: link for link in links if (address := addresses.address_of_device(link.name))}

    def resize_sandbox(self, process_id: int, link: Link, mtu: int) -> None:
        """Change the MTU of both ends of a sandbox's veth pair. Its connections adapt. Raises OSError."""
        run_inside(namespace_of(process_id), lambda: veth.set_mtu(POD_DEVICE, mtu))
        veth.set_mtu(link.name, mtu)

    def connect_sandbox(self, process_id: int, address: IPv4Interface, *, bridge: int, mtu: int) -> int:
        """Connect a sandbox, whose first process this is, to the bridge by a veth pair; an existing pair is
        corrected. Return the index of the host's end. Raises LinkError, OSError (FileNotFoundError: the
        process has ended)."""
        namespace = namespace_of(process_id)
        name = addresses.pod_device(address.ip)
        with namespace.open("rb") as there:
            if os.fstat(there.fileno()).st_ino == namespace_of(os.getpid()).stat().st_ino:
                raise LinkError(f"process {process_id} is in the machine's own network", 0)
            try:
                self._add_veth(name, address.ip, there.fileno(), bridge=bridge, mtu=mtu)
            except LinkError as error:
                if error.number != errno.EEXIST:
                    raise
                if run_inside(namespace, _has_pod_device):
                    self._kernel.attach_to_bridge(name, bridge)
                else:
                    # The device belongs to a sandbox that has just ended.
                    self._kernel.remove_link(name)
                    self._add_veth(name, address.ip, there.fileno(), bridge=bridge, mtu=mtu)
        gateway = addresses.gateway(address.network).ip
        gateway_hardware_address = addresses.bridge_hardware_address(self._cluster)
        run_inside(namespace, lambda: _configure_pod(address.ip, gateway, gateway_hardware_address))
        # With this entry, the first packet needs no ARP request.
        hardware_address = addresses.hardware_address(address.ip)
        self._kernel.set_neighbour(bridge, address.ip, hardware_address, for_good=False)
        return self._await_running(name)

    def _await_running(self, name: str) -> int:
        """Wait until the kernel has noticed that both ends are up: before that, the bridge sends nothing.
        Return the index."""
        for _ in range(_LOOKS):
            if (index := self._kernel.running_veth_index(name)) is not None:
                return index
            time.sleep(_LOOK_SECONDS)
        raise LinkError(f"{name} does not come up", 0)

    def _add_veth(self, name: str, address: IPv4Address, namespace: int, *, bridge: int, mtu: int) -> None:
        self._kernel.add_veth(
            name,
            bridge=bridge,
            mtu=mtu,
            namespace=namespace,
            inner_name=POD_DEVICE,
            inner_address=addresses.hardware_address(address),
        )
        _set(f"net/ipv6/conf/{name}/disable_ipv6", "1")

    # -- the ways to other machines

    def apply(self, peer_routes: PeerRoutes, *, pods: IPv4Network) -> None:
        """Make these the only routes in the cluster's pod range, and create the overlay if one is needed.

        Raises LinkError if that fails. All nodes of a host share the overlay, which has one local address, so
        it is also an error if another of them uses the overlay with a different address.
        """
        self._refuse_shared_overlay(peer_routes.local_peers)
        overlay = self._ensure_overlay(peer_routes.overlay) if peer_routes.overlay is not None else None
        if peer_routes.overlay is None:
            self._kernel.remove_link(addresses.overlay_name(self._cluster))
        elif overlay is not None:
            machines, gateways = peer_routes.overlay.machines, peer_routes.overlay.gateways
            self._kernel.set_overlay_entries(overlay.index, machines=machines, gateways=gateways)
        wanted = {route for one in peer_routes.routes if (route := self._kernel_route(one)) is not None}
        existing = self._routes_within(pods)
        for route in wanted - existing:
            self._kernel.replace_route(route, protocol=ROUTE_PROTOCOL)
        destinations = {route.destination for route in wanted}
        for route in existing - wanted:
            if route.destination not in destinations:
                self._kernel.remove_route(route, protocol=ROUTE_PROTOCOL)

    def _refuse_shared_overlay(self, local_peers: Iterable[tuple[str, IPv4Address]]) -> None:
        link = self._kernel.link(addresses.overlay_name(self._cluster))
        for name, address in local_peers:
            if link is not None and link.local == str(address):
                raise LinkError(
                    f"the overlay of this machine is that of node {name}, which has another address, "
                    f"{address}: howbelets of one machine need the same --address (delete that node if it no "
                    "longer exists)",
                    errno.EADDRINUSE,
                )

    def _routes_within(self, pods: IPv4Network) -> set[KernelRoute]:
        found = self._kernel.routes(protocol=ROUTE_PROTOCOL)
        return {route for route in found if route.destination.subnet_of(pods)}

    def _kernel_route(self, route: Route) -> KernelRoute | None:
        link = self._kernel.link(route.device)
        if link is None:
            # The device has just been removed; that causes another check.
            return None
        return KernelRoute(route.pods, route.via, link.index, route.on_link)

    def _ensure_overlay(self, overlay: Overlay) -> Link:
        link = self._kernel.link(overlay.name)
        if link is not None and not _matches_fixed_settings(link, overlay):
            self._kernel.remove_link(overlay.name)
            link = None
        if link is None:
            self._kernel.add_overlay(
                overlay.name,
                number=overlay.number,
                port=OVERLAY_PORT,
                local=overlay.local,
                hardware_address=overlay.hardware_address,
                mtu=overlay.mtu,
            )
            link = self._must_have(overlay.name)
        self._bring_up(link, overlay.address, overlay.mtu)
        return link

    def ensure_tunnel(self, address: IPv4Address, *, mtu: int) -> wireguard.WireGuardDevice:
        """Create the WireGuard device if needed, and route marked packets to it. Raises LinkError."""
        link = self._kernel.link(self._tunnel)
        if link is None:
            wireguard.create(self._kernel, self._tunnel)
            link = self._must_have(self._tunnel)
        self._bring_up(link, address, mtu)
        self._kernel.divert(
            link.index,
            mark=TUNNEL_MARK,
            table=_TUNNEL_TABLE,
            priority=_TUNNEL_PRIORITY,
            protocol=ROUTE_PROTOCOL,
        )
        return wireguard.device(link)

    def remove_tunnel(self) -> None:
        """Remove the WireGuard device, if there is one."""
        if self._kernel.link(self._tunnel) is not None:
            self._kernel.end_diversion(mark=TUNNEL_MARK, table=_TUNNEL_TABLE)
            self._kernel.remove_link(self._tunnel)

    def _bring_up(self, link: Link, address: IPv4Address, mtu: int) -> None:
        """Configure the overlay or the tunnel, and bring it up. `address` is the source of what the host
        itself sends through it."""
        _set(f"net/ipv6/conf/{link.name}/disable_ipv6", "1")
        # The reverse path filter must be loose, because packets may arrive on another path than the answers
        # take.
        _set(f"net/ipv4/conf/{link.name}/rp_filter", "2")
        if link.mtu != mtu:
            self._kernel.set_link(link.index, mtu=mtu)
        if not link.is_up:
            self._kernel.set_up(link.index)
        own = IPv4Interface((address, 32))
        if (link.index, own) not in self._kernel.addresses():
            self._kernel.add_address(link.index, own)

    # -- taking it all away

    def clear(self, own: Collection[IPv4Network], *, pods: IPv4Network) -> bool:
        """Remove the devices and addresses of the howbelet whose pod ranges are `own`.

        Return whether it was the host's last howbelet. If so, the bridge, the overlay and the routes within
        `pods`, the cluster's pod range, are removed too.
        """
        bridge = self._kernel.link(addresses.bridge_name(self._cluster))
        overlay = self._kernel.link(addresses.overlay_name(self._cluster))
        gateways = {addresses.gateway(one) for one in own}
        self.remove_tunnel()
        if bridge is not None:
            for address in self.connected_sandboxes(bridge.index):
                if any(address in one for one in own):
                    self._kernel.remove_link(addresses.pod_device(address))
            for gateway in gateways:
                self._kernel.remove_address(bridge.index, gateway)
            # An address that is left on the bridge belongs to another howbelet of this host.
            if any(index == bridge.index for index, _ in self._kernel.addresses()):
                if overlay is not None:
                    for gateway in gateways:
                        self._kernel.remove_address(overlay.index, IPv4Interface((gateway.ip, 32)))
                return False
            self._kernel.remove_link(bridge.name)
        for route in self._routes_within(pods):
            self._kernel.remove_route(route, protocol=ROUTE_PROTOCOL)
        self._kernel.remove_link(addresses.overlay_name(self._cluster))
        return True

    def _must_have(self, name: str) -> Link:
        link = self._kernel.link(name)
        if link is None:
            raise LinkError(f"{name} was removed again immediately", 0)
        return link


def _has_pod_device() -> bool:
    return any(name == POD_DEVICE for _, name in socket.if_nameindex())


def _configure_pod(address: IPv4Address, gateway: IPv4Address, gateway_hardware_address: str) -> None:
    _set(f"net/ipv6/conf/{POD_DEVICE}/disable_ipv6", "1")
    pod_device.configure(
        POD_DEVICE,
        address=IPv4Interface((address, 32)),
        gateway=gateway,
        gateway_hardware_address=gateway_hardware_address,
    )


def _matches_fixed_settings(link: Link, overlay: Overlay) -> bool:
    """Return whether the device agrees with the overlay in the settings that cannot be changed later."""
    return (link.kind, link.number, link.local, link.port, link.hardware_address) == (
        "vxlan",
        overlay.number,
        str(overlay.local),
        OVERLAY_PORT,
        overlay.hardware_address,
    )


def _set(name: str, value: str) -> None:
    """Set a sysctl of this thread's network namespace. It does nothing if the kernel does not have it."""
    path = Path("/proc/sys") / name
    try:
        if path.read_text(encoding="ascii").strip() != value:
            path.write_text(value, encoding="ascii")
    except FileNotFoundError:
        return
