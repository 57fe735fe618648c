"""The hosts of a laboratory, their names and addresses. Pure.

Each laboratory has two subnets of 198.18.0.0/15, the range for testing networks: the first for the hosts at
the switch, the second for those behind the router.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property

from h9s.errors import UsageError

#: The number is in the names of links and control groups.
MAX_LABORATORIES = 100
MAX_HOSTS = 50
CONTROL_PLANE_SIZE = 3
SWITCH = "switch"
ROUTER = "router"
NEIGHBOUR = "neighbour"
_PREFIX_LENGTH = 24


@dataclass(frozen=True)
class Host:
    """One host. `replica_id` is the id of its apiserver, or "". A `guest` has a kernel of its own."""

    name: str
    address: str
    gateway: str
    replica_id: str
    far: bool
    guest: bool = False

    @property
    def interface(self) -> str:
        """The address with the prefix length."""
        return f"{self.address}/{_PREFIX_LENGTH}"


@dataclass(frozen=True)
class Topology:
    """The hosts of a laboratory: `near` ones at the switch, `far` ones behind the router. `bare`: none has a
    control plane by itself. `nat`: the router hides the far ones behind its own address. `guests` are at the
    switch too."""

    number: int
    near: int = 3
    far: int = 0
    bare: bool = False
    nat: bool = False
    guests: int = 0

    def __post_init__(self) -> None:
        if not 0 <= self.number < MAX_LABORATORIES:
            raise UsageError(
                f"a laboratory's number is between 0 and {MAX_LABORATORIES - 1}, not {self.number}"
            )
        fewest = 1 if self.bare else CONTROL_PLANE_SIZE
        if not fewest <= self.near <= MAX_HOSTS or not 0 <= self.far <= MAX_HOSTS:
            raise UsageError(
                f"a laboratory has {fewest} to {MAX_HOSTS} hosts, and up to {MAX_HOSTS} behind the router"
            )
        if not 0 <= self.guests <= MAX_HOSTS:
            raise UsageError(f"a laboratory has up to {MAX_HOSTS} guests")
        if (self.nat or self.guests) and not self.bare:
            raise UsageError("only a laboratory of bare hosts has NAT or guests")

    @cached_property
    def hosts(self) -> dict[str, Host]:
        """The hosts by name: h1, h2, ...; those behind the router follow, then the guests g1, g2, ..."""
        near = [self._host(index, index, far=False) for index in range(1, self.near + 1)]
        far = [self._host(self.near + index, index, far=True) for index in range(1, self.far + 1)]
        guests = [self._near(f"g{index}", 100 + index, guest=True) for index in range(1, self.guests + 1)]
        return {host.name: host for host in near + far + guests}

    @property
    def neighbour(self) -> Host:
        """A machine at the switch that never gets h9s. It is not one of `hosts`."""
        return self._near(NEIGHBOUR, 200)

    @property
    def neighbour_address(self) -> str:
        """The address of the neighbour."""
        return self.neighbour.address

    @property
    def control_plane(self) -> tuple[Host, ...]:
        """The hosts with an apiserver, a scheduler and a controller manager."""
        return tuple(host for host in self.hosts.values() if host.replica_id)

    def host(self, name: str) -> Host:
        """Return a host by name. Raises UsageError."""
        try:
            return self.hosts[name]
        except KeyError:
            raise UsageError(f"there is no host {name!r}: there are {', '.join(self.hosts)}") from None

    def router(self, *, far: bool) -> str:
        """Return the address of the router in a subnet."""
        return f"{self._subnet(far=far)}.1"

    @property
    def host_link(self) -> str:
        """The name of this machine's link to the first subnet."""
        return f"h9s-lab{self.number}"

    @property
    def host_link_address(self) -> str:
        """The address of this machine in the first subnet."""
        return f"{self._subnet(far=False)}.254"

    @property
    def free_address(self) -> str:
        """An address of the first subnet that no host has."""
        return f"{self._subnet(far=False)}.240"

    @property
    def near_subnet(self) -> str:
        """The subnet at the switch."""
        return f"{self._subnet(far=False)}.0/{_PREFIX_LENGTH}"

    @property
    def far_subnet(self) -> str:
        """The subnet behind the router."""
        return f"{self._subnet(far=True)}.0/{_PREFIX_LENGTH}"

    @property
    def cgroup(self) -> str:
        """The parent of the engines' control groups."""
        return f"h9s-lab{self.number}"

    def interface(self, address: str) -> str:
        """Return an address with the prefix length."""
        return f"{address}/{_PREFIX_LENGTH}"

    def _subnet(self, *, far: bool) -> str:
        return f"198.{18 + self.number // 50}.{self.number % 50 * 2 + far}"

    def _near(self, name: str, last: int, *, guest: bool = False) -> Host:
        address = f"{self._subnet(far=False)}.{last}"
        return Host(name, address, self.router(far=False), replica_id="", far=False, guest=guest)

    def _host(self, number: int, index: int, *, far: bool) -> Host:
        has_replica = number <= CONTROL_PLANE_SIZE and not far and not self.bare
        return Host(
            name=f"h{number}",
            address=f"{self._subnet(far=far)}.{10 + index}",
            gateway=self.router(far=far),
            replica_id=f"h{number}" if has_replica else "",
            far=far,
        )
