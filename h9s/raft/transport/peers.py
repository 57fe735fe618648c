"""Which replicas are connected, and at which addresses to reach the others.

A replica is identified by the id in its certificate, not by its address. Its address is the one in the
configuration, or the one that it announced last.
"""

from __future__ import annotations

from collections.abc import Mapping

from h9s.raft.members.feature_levels import PeerHello
from h9s.raft.members.membership import Membership
from h9s.raft.transport.protocol import PeerConnections


class Peers:
    """The other replicas. `seeds` are the addresses from this replica's settings."""

    def __init__(
        self, *, membership: Membership, connections: PeerConnections, seeds: Mapping[str, str]
    ) -> None:
        self._membership = membership
        self._connections = connections
        self._seeds = dict(seeds)
        #: What each connected replica said about itself.
        self.hellos: dict[str, PeerHello] = {}
        #: By replica: the address that it announced, and the one that the configuration had then.
        self._announced: dict[str, tuple[str, str]] = {}
        #: The members' incarnations at the last call of `take_new_incarnations`.
        self._incarnations: dict[str, int] = {}

    def duplicate(self, name: str, hello: PeerHello) -> str:
        """Return why a new connection is refused because a replica of this name is connected at another
        address; empty if it is not refused.

        Two kinds of connection are accepted anyway. One comes from the address in the configuration, so that
        all replicas choose the same machine. The other comes from a removed replica, which has to be told to
        stop.
        """
        first = self.hellos.get(name)
        if first is None or hello.peer_address in ("", first.peer_address, self._configured(name)):
            return ""
        if not first.peer_address or (name, hello.incarnation) in self._membership.effective.retired:
            return ""
        return f"{name} is still connected at {first.peer_address}, so {hello.peer_address} may be a clone"

    def connected(self, name: str, hello: PeerHello) -> None:
        """Record that a replica has connected, and the address that it announces."""
        self.hellos[name] = hello
        if hello.peer_address:
            self.announce(name, hello.peer_address)

    def announce(self, name: str, address: str) -> None:
        """Try this address of a replica first, until the configuration has a new one."""
        self._announced[name] = (address, self._configured(name))
        self.update()

    def announced(self, name: str) -> str:
        """Return a replica's announced address if it is newer than the one in the configuration, or else
        ""."""
        announced, configured_then = self._announced.get(name, ("", ""))
        is_newer = announced != configured_then and configured_then == self._configured(name)
        return announced if is_newer else ""

    def disconnected(self, name: str) -> None:
        """Record that a replica has disconnected."""
        self.hellos.pop(name, None)

    def take_new_incarnations(self) -> set[str]:
        """Return the members whose incarnation has changed since the last call."""
        current = {member.id: member.incarnation for member in self._membership.effective.members}
        before, self._incarnations = self._incarnations, current
        return {name for name, incarnation in current.items() if before.get(name, incarnation) != incarnation}

    def update(self) -> None:
        """Set the addresses to try: the announced one, the one in the configuration, and the one in the
        settings. The last one helps if all replicas have got new addresses while none of them ran."""
        names = [member.id for member in self._membership.effective.members]
        # A replica that is not a member yet also dials the replicas from its settings.
        if self._membership.self_member is None:
            names += [name for name in self._seeds if name not in names]
        others = {name: self._addresses_to_try(name) for name in names if name != self._membership.replica_id}
        self._connections.set_peers(others)

    def _addresses_to_try(self, name: str) -> tuple[str, ...]:
        addresses = (self.announced(name), self._configured(name), self._seeds.get(name, ""))
        return tuple(dict.fromkeys(address for address in addresses if address))

    def _configured(self, name: str) -> str:
        member = self._membership.effective.get(name)
        return "" if member is None else member.peer_address
